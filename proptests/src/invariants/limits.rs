//! No decision takes a role above its quota limit. Consumption is recomputed from tasks, executors,
//! offers and agents.

use statemachine::offer::OfferSpec;
use statemachine::resources::{Name, Resource, Resources};
use statemachine::{Role, State};

use super::{Violation, require};

/// Commands that may take a role further above its limit: agents reregister with their tasks, and operators may lower a
/// limit.
const MAY_EXCEED: [&str; 3] = ["RegisterAgent", "Update", "SetQuotas"];

/// Checks the result of one command.
pub(super) fn decided(cause: &str, before: &State, after: &State) -> Result<(), Violation> {
    if MAY_EXCEED.contains(&cause) {
        return Ok(());
    }
    for (role, quota) in &after.quotas {
        for (name, limit) in &quota.limits {
            let [then, now] = [before, after].map(|state| consumed(state, role, name));
            require(now <= limit.0.max(then), "quota limits are never exceeded", || {
                format!(
                    "{cause} gives role {role} {name}:{now} thousandths, and {limit} is the limit"
                )
            })?;
        }
    }
    Ok(())
}

/// Returns whether the limits of a role and its ancestors leave room for any of these scalar resources.
pub(super) fn allow_some(state: &State, role: &Role, resources: &Resources) -> bool {
    let quotas = || state.quotas.iter().filter(|(limited, _)| role.is_within(limited));
    let scalars = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];
    scalars.iter().filter(|name| resources.scalar(name).0 > 0).any(|name| {
        quotas().all(|(limited, quota)| {
            quota.limits.get(name).is_none_or(|limit| consumed(state, limited, name) < limit.0)
        })
    })
}

/// Returns whether a limit leaves a role only the CPUs or only the memory of an offer, in the state after that offer. Frameworks
/// without a use for one of the two are then passed over.
pub(super) fn split(state: &State, role: &Role, offer: &OfferSpec) -> bool {
    let is_limited = |role: &Role| {
        state
            .quotas
            .iter()
            .any(|(limited, quota)| role.is_within(limited) && !quota.limits.is_empty())
    };
    let mut holders = state.offers.values().filter(|it| it.agent == offer.agent);
    let has_both = [Name::Cpus, Name::Mem]
        .iter()
        .all(|name| allow_some(state, role, &offer.resources.filtered(|it| it.name == *name)));
    !has_both && (is_limited(role) || holders.any(|it| is_limited(&it.role)))
}

/// Returns the consumption of a role and its descendants in thousandths: reservations, used or not, and allocated
/// unreserved resources.
pub(super) fn consumed(state: &State, role: &Role, name: &Name) -> i64 {
    let reserved = |it: &&Resource| it.role().is_some_and(|of| of.is_within(role));
    let unreserved = |it: &&Resource| it.reservations.is_empty() && !it.revocable;
    let agents = state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let reservations = agents.map(|agent| sum(&agent.total, name, reserved));
    let tasks = state.tasks.values().filter(|task| task.holds());
    let tasks = tasks.map(|task| (&task.role, &task.resources));
    let executors = state.executors.values().filter(|executor| executor.holds);
    let executors = executors.map(|executor| (&executor.role, &executor.resources));
    let offers = state.offers.values().map(|offer| (&offer.role, &offer.resources));
    let held = tasks.chain(executors).chain(offers).filter(|(of, _)| of.is_within(role));
    reservations.sum::<i64>() + held.map(|(_, it)| sum(it, name, unreserved)).sum::<i64>()
}

fn sum(resources: &Resources, name: &Name, counts: impl Fn(&&Resource) -> bool) -> i64 {
    let counted: Resources = resources.iter().filter(counts).cloned().collect();
    counted.scalar(name).0
}

#[cfg(test)]
mod tests {
    use statemachine::quota::Quota;
    use statemachine::resources::Scalar;
    use statemachine::testing::{World, resources};

    use super::*;

    #[test]
    fn a_role_at_its_limit_is_allowed_no_more() {
        let mut world = World::new();
        world.agent("cpus:4;mem:1024");
        world.framework(&["eng/web"]);
        world.allocate();
        let mut check = |limit, offered, want| {
            let limits = [(Name::Cpus, Scalar(limit))].into();
            world.state.quotas.insert("eng".into(), Quota { limits, ..Quota::default() });
            let [inner, other] = ["eng/batch", "ops"]
                .map(|role| allow_some(&world.state, &role.into(), &resources(offered)));
            assert_eq!((inner, other), (want, true), "{offered}, of cpus:{limit} at most");
        };
        check(4_000, "cpus:1", false);
        check(4_000, "cpus:1;mem:32", true);
        check(4_001, "cpus:1", true);
    }

    #[test]
    fn exceeding_a_limit_is_detected_unless_an_operator_lowered_it() {
        let mut world = World::new();
        world.agent("cpus:4;mem:1024");
        world.framework(&["eng/web"]);
        let before = world.state.clone();
        world.allocate();
        let mut after = world.state.clone();
        let limits = [(Name::Cpus, Scalar(3_999))].into();
        after.quotas.insert("eng".into(), Quota { limits, ..Quota::default() });
        let violation = decided("Allocate", &before, &after).expect_err("above the limit");
        assert!(violation.text.contains("role eng cpus:4000"), "{violation}");
        assert_eq!(decided("SetQuotas", &before, &after), Ok(()));
        assert_eq!(decided("Allocate", &after, &after), Ok(()), "no further");
    }
}
