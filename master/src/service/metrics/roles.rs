//! Per-role share, offer filter and quota metrics.

use std::collections::{BTreeMap, BTreeSet};

use protocol_server::metrics::{Kind, Labelled, Metrics};
use statemachine::resources::{Name, Quantities};
use statemachine::{LeaderSettings, Role, State};

/// Adds the metrics of all roles that have a subscriber, an allocation or a quota.
pub(super) fn add(metrics: &mut Metrics, state: &State, settings: &LeaderSettings) {
    let held = held(state);
    let filters = state.book.filters.by_role(state.cluster.now);
    let shares = state.shares().excluding(&settings.unshared);
    for role in held.keys() {
        let weight = state.weights.get(role).map_or(1.0, |weight| *weight as f64 / 1000.0);
        let share = shares.of_role(role) / weight;
        gauge(metrics, ("roles", role, "shares/dominant"), share);
        let filters = filters.get(role).copied().unwrap_or(0);
        gauge(metrics, ("offer_filters/roles", role, "active"), filters as f64);
    }
    let consumption = state.consumption();
    for (role, quota) in &state.quotas {
        let names: BTreeSet<&Name> = quota.guarantees.keys().chain(quota.limits.keys()).collect();
        for name in names {
            let consumed = consumption.get(&**role).map(|consumed| consumed.get(name));
            let amounts = [
                ("guarantee", quota.guarantees.get(name).copied()),
                ("limit", quota.limits.get(name).copied()),
                ("consumed", consumed),
                ("offered_or_allocated", held.get(role).map(|held| held.get(name))),
            ];
            for (kind, amount) in amounts {
                let Some(amount) = amount else { continue };
                let after = format!("resources/{name}/{kind}");
                gauge(metrics, ("quota/roles", role, &after), amount.to_f64());
            }
        }
    }
}

fn gauge(metrics: &mut Metrics, (kind, role, after): (&str, &Role, &str), value: f64) {
    let before = format!("allocator/mesos/{kind}");
    let labels = [("role", &**role)];
    metrics.labelled(Kind::Gauge, Labelled { before: &before, labels: &labels, after }, value);
}

/// Returns the used and offered resources of each role, including its descendants.
fn held(state: &State) -> BTreeMap<Role, Quantities> {
    let mut held: BTreeMap<Role, Quantities> = BTreeMap::new();
    for (role, holding) in state.book.held.by_role() {
        for role in role.ancestors().chain([role.clone()]) {
            held.entry(role).or_default().add_all(&holding.quantities);
        }
    }
    let subscribed = state.frameworks.values().flat_map(|it| it.description.roles.iter());
    for role in subscribed.chain(state.quotas.keys()) {
        for role in role.ancestors().chain([role.clone()]) {
            held.entry(role).or_default();
        }
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use statemachine::cluster::Weigh;
    use statemachine::offer::Decline;
    use statemachine::quota::{Before, Quota, SetQuotas};
    use statemachine::resources::Scalar;
    use statemachine::testing::World;

    fn check(world: &World, expected: &[(&str, f64)]) {
        let mut metrics = Metrics::default();
        add(&mut metrics, &world.state, &world.settings);
        let values: BTreeMap<_, _> = metrics.values().collect();
        for (name, value) in expected {
            let found = values.get(format!("allocator/mesos/{name}").as_str());
            assert_eq!(found, Some(value), "{name}");
        }
    }

    #[test]
    fn roles_have_shares_filters_and_quotas() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a/b"]);
        let limits = [(Name::Cpus, Scalar(3000))].into();
        let quota = Quota { guarantees: [(Name::Cpus, Scalar(2000))].into(), limits };
        let quotas = vec![("a".into(), quota)];
        world.must(SetQuotas { quotas, force: true, before: Before::Any });
        world.must(Weigh { weights: vec![("a".into(), 2000)] });
        world.launch(framework, "t", "cpus:1;mem:2048");
        check(
            &world,
            &[
                ("roles/a/shares/dominant", 0.25),
                ("roles/a/b/shares/dominant", 0.5),
                ("offer_filters/roles/a/b/active", 0.0),
                ("quota/roles/a/resources/cpus/guarantee", 2.0),
                ("quota/roles/a/resources/cpus/limit", 3.0),
                ("quota/roles/a/resources/cpus/consumed", 1.0),
                ("quota/roles/a/resources/cpus/offered_or_allocated", 1.0),
            ],
        );
        world.allocate();
        check(&world, &[("quota/roles/a/resources/cpus/offered_or_allocated", 3.0)]);
        check(&world, &[("roles/a/b/shares/dominant", 0.5)]);
        let offers = world.offers(framework);
        world.must(Decline { framework, offers, refuse_seconds: Some(60.0) });
        check(&world, &[("offer_filters/roles/a/b/active", 1.0)]);
    }
}
