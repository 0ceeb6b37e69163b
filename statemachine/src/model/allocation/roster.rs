//! An index of the frameworks that accept offers for each role, so that a cycle does not scan all frameworks.

use std::sync::Arc;

use imbl::OrdMap;

use crate::model::framework::Framework;
use crate::types::id::{FrameworkId, Role};

/// The frameworks that accept offers for one role, by wire id.
pub(crate) type Members = OrdMap<Arc<str>, FrameworkId>;

/// All frameworks that currently accept offers. Derived from the frameworks, and not stored in snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    roles: OrdMap<Role, Members>,
    /// The number of entries whose framework sets its own minimum allocatable resources.
    with_minimums: usize,
}

impl<'a> FromIterator<&'a Framework> for Roster {
    fn from_iter<I: IntoIterator<Item = &'a Framework>>(frameworks: I) -> Self {
        let mut roster = Self::default();
        frameworks.into_iter().for_each(|framework| roster.insert(framework));
        roster
    }
}

impl Roster {
    /// Returns each role that has an active framework, without its ancestors.
    pub(crate) fn roles(&self) -> impl Iterator<Item = (&Role, &Members)> {
        self.roles.iter()
    }

    /// Returns whether any framework sets its own minimum allocatable resources.
    pub(crate) fn has_minimums(&self) -> bool {
        self.with_minimums > 0
    }

    /// Updates the index for an added, changed or removed framework.
    pub(crate) fn replace(
        &mut self,
        before: Option<&Arc<Framework>>,
        after: Option<&Arc<Framework>>,
    ) {
        let indexed_fields = |framework: &Arc<Framework>| {
            let Framework { wire_id, description, connection, suppressed, .. } = &**framework;
            (wire_id.clone(), description.clone(), *connection, suppressed.clone())
        };
        if before.map(indexed_fields) != after.map(indexed_fields) {
            if let Some(framework) = before {
                self.remove(framework);
            }
            if let Some(framework) = after {
                self.insert(framework);
            }
        }
    }

    /// Adds a framework's entries.
    pub(crate) fn insert(&mut self, framework: &Framework) {
        for role in active_roles(framework) {
            let members = self.roles.entry(role.clone()).or_default();
            members.insert(framework.wire_id.clone(), framework.id);
            self.with_minimums += minimums_count(framework);
        }
    }

    /// Removes a framework's entries.
    pub(crate) fn remove(&mut self, framework: &Framework) {
        for role in active_roles(framework) {
            let Some(members) = self.roles.get_mut(role) else { continue };
            members.remove(&framework.wire_id);
            self.with_minimums -= minimums_count(framework);
            if members.is_empty() {
                self.roles.remove(role);
            }
        }
    }
}

/// Returns the roles for which a framework currently accepts offers.
fn active_roles(framework: &Framework) -> impl Iterator<Item = &Role> {
    let roles = framework.description.roles.iter();
    let is_connected = framework.connection.is_connected();
    roles.filter(move |role| is_connected && !framework.suppressed.contains(*role))
}

fn minimums_count(framework: &Framework) -> usize {
    usize::from(!framework.description.minimums.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::State;
    use crate::framework::{Disconnect, Revive, Suppress, Teardown};
    use crate::testing::World;

    /// Checks the index, both in the state and after a snapshot round trip.
    fn check(world: &World, expected: &[(&str, &[&str])]) {
        let read = State::decode(&world.state.encode()).expect("a state");
        assert_eq!(read, world.state);
        let names = |members: &Members| members.keys().map(ToString::to_string).collect();
        let roles = read.book.roster.roles();
        let found: Vec<(String, Vec<String>)> =
            roles.map(|(role, members)| (role.to_string(), names(members))).collect();
        let text = |names: &&[&str]| names.iter().map(ToString::to_string).collect();
        let expected: Vec<_> =
            expected.iter().map(|(role, names)| (role.to_string(), text(names))).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn the_index_lists_connected_unsuppressed_frameworks() {
        let mut world = World::new();
        world.agent("cpus:4;mem:64;cpus(a):1");
        check(&world, &[]);
        let first = world.framework(&["a", "b"]);
        let second = world.framework(&["a"]);
        check(&world, &[("a", &["c-0000", "c-0001"]), ("b", &["c-0000"])]);
        world.must(Suppress { framework: first, roles: vec!["b".into()] });
        check(&world, &[("a", &["c-0000", "c-0001"])]);
        world.must(Suppress { framework: first, roles: Vec::new() });
        check(&world, &[("a", &["c-0001"])]);
        world.must(Revive { framework: first, roles: Vec::new() });
        world.must(Teardown { framework: second });
        check(&world, &[("a", &["c-0000"]), ("b", &["c-0000"])]);
        let session = world.state.frameworks[&first].session().expect("connected");
        world.must(Disconnect { framework: first, session });
        check(&world, &[]);
        let mut again = world.subscription(Some("c-0000"), &["b"]);
        again.description.minimums = [("b".into(), Vec::new())].into();
        world.subscribe(again);
        check(&world, &[("b", &["c-0000"])]);
        assert!(world.state.book.roster.has_minimums());
    }
}
