//! SUPPRESS: stops offers for some of a framework's roles.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::subscription::RolesSuppressed;
use crate::model::state::State;
use crate::types::id::{FrameworkId, Role};
use crate::types::rejection::Rejection;

/// SUPPRESS.
#[derive(Clone, Debug, PartialEq)]
pub struct Suppress {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The roles to suppress; empty for all.
    pub roles: Vec<Role>,
}

impl Decide for Suppress {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let roles = subscribed(draft.state(), self.framework, &self.roles)?;
        if !roles.is_empty() {
            draft.record(RolesSuppressed { framework: self.framework, roles });
        }
        Ok(Reply::Done)
    }
}

/// Returns the roles that a SUPPRESS or REVIVE applies to: the named roles, or all. As in Mesos, the whole call is
/// ignored if it names a role that the framework is not subscribed to.
pub(super) fn subscribed(
    state: &State,
    framework: FrameworkId,
    named: &[Role],
) -> Result<Vec<Role>, Rejection> {
    let framework = state.frameworks.get(&framework).ok_or(Rejection::FrameworkUnknown)?;
    let all = &framework.description.roles;
    if named.is_empty() {
        return Ok(all.to_vec());
    }
    let known = named.iter().all(|role| all.contains(role));
    Ok(if known { named.to_vec() } else { Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::Revive;
    use crate::testing::World;

    fn check(named: &[&str], expected: &[&str]) {
        let mut world = World::new();
        let framework = world.framework(&["a", "b"]);
        let roles = named.iter().map(|role| Role::from(*role)).collect();
        world.must(Suppress { framework, roles });
        let suppressed = &world.state.frameworks[&framework].suppressed;
        assert!(suppressed.iter().map(|role| &**role).eq(expected.iter().copied()), "{named:?}");
        world.must(Revive { framework, roles: Vec::new() });
        assert!(world.state.frameworks[&framework].suppressed.is_empty());
    }

    #[test]
    fn named_roles_are_suppressed_or_all() {
        check(&["a"], &["a"]);
        check(&[], &["a", "b"]);
    }

    #[test]
    fn a_call_with_an_unsubscribed_role_is_ignored() {
        for named in [["a", "c"], ["a", "not//valid"]] {
            check(&named, &[]);
            let mut world = World::new();
            let framework = world.framework(&["a", "b"]);
            world.must(Suppress { framework, roles: Vec::new() });
            world.must(Revive { framework, roles: named.map(Role::from).to_vec() });
            assert_eq!(world.state.frameworks[&framework].suppressed.len(), 2, "{named:?}");
        }
    }

    #[test]
    fn suppression_lasts_until_the_next_subscription() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a", "b"]);
        world.must(Suppress { framework, roles: vec!["a".into()] });
        let session = world.state.frameworks[&framework].session().expect("connected");
        world.must(crate::framework::Disconnect { framework, session });
        world.lead(2);
        assert!(world.state.frameworks[&framework].suppressed.contains(&Role::from("a")));
        let mut again = world.subscription(Some("c-0000"), &["a", "b"]);
        again.suppressed = vec!["b".into()];
        world.subscribe(again);
        world.must(crate::allocator::Allocate::default());
        let roles: Vec<_> = world.state.offers.values().map(|offer| offer.role.clone()).collect();
        assert_eq!(roles, [Role::from("a")]);
    }
}
