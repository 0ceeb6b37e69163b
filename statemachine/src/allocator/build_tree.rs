//! Builds the role tree at the start of an allocation cycle.

use std::cell::OnceCell;

use super::overuse::Overuse;
use super::queue::Position;
use super::role_index::Index;
use super::sampler::Sampler;
use super::siblings::Siblings;
use super::tree::{Group, Kind, Node, ROOT, Tree};
use crate::model::allocation::allocations::Holding;
use crate::model::allocation::roster::{Members, Roster};
use crate::model::quota::self_and_ancestors;
use crate::model::settings::{LeaderSettings, Sorter};
use crate::model::state::State;
use crate::types::id::Role;

/// A role, with its frameworks if any accept offers for the role itself.
type RoleEntry<'a> = (&'a str, Option<(&'a Role, &'a Members)>);

impl<'a> Tree<'a> {
    /// Builds the tree of all roles with active frameworks, and their allocations.
    pub(super) fn new(
        state: &'a State,
        settings: &LeaderSettings,
        seed: u64,
        overuse: Option<&'a Overuse>,
    ) -> Self {
        let sampler = |sorter| (sorter == Sorter::Random).then(|| Sampler::new(seed));
        let role_entries = role_entries(&state.book.roster);
        let mut tree = Self {
            state,
            overuse,
            nodes: Vec::with_capacity(1 + 2 * role_entries.len()),
            roles: Index::with_capacity(role_entries.len()),
            total: state.book.total.clone(),
            has_exhausted: false,
            role_sampler: sampler(settings.role_sorter),
            framework_sampler: sampler(settings.framework_sorter),
            clients: OnceCell::new(),
        };
        // Resources excluded from fair sharing do not contribute to shares.
        settings.unshared.iter().for_each(|name| tree.total.clear(name));
        tree.nodes.push(Node::new(Kind::Role(""), (ROOT, ROOT), 1.0, 0));
        for seed in role_entries {
            tree.add_role(seed);
        }
        tree.add_allocations();
        tree.sort_children();
        tree
    }

    /// Adds a role whose ancestors have already been added.
    fn add_role(&mut self, (role, group): RoleEntry<'a>) {
        let above = self.roles.above(role).unwrap_or(ROOT);
        let depth = self_and_ancestors(role).count();
        let node = self.push(Kind::Role(role), above, weight(self.state, role), depth - 1);
        self.roles.push(role, node);
        if let Some((role, members)) = group {
            let sorter = OnceCell::new();
            self.push(Kind::Group(Group { role, members, sorter }), node, 1.0, depth);
        }
    }

    fn push(&mut self, kind: Kind<'a>, parent: usize, weight: f64, depth: usize) -> usize {
        let index = self.nodes.len();
        self.nodes.push(Node::new(kind, (index, parent), weight, depth));
        index
    }

    /// Adds each role's allocation to its node, its group and its ancestors.
    fn add_allocations(&mut self) {
        let roles = std::mem::take(&mut self.roles);
        let mut find = roles.cursor();
        for (role, holding) in self.state.book.held.by_role() {
            self.add_holding(find.get(role), || roles.above(role), holding);
        }
        for (role, quantities) in self.overuse.into_iter().flat_map(|overuse| &overuse.roles) {
            let holding = Holding { quantities: quantities.clone(), ..Holding::default() };
            self.add_holding(roles.get(role), || roles.above(role), &holding);
        }
        self.roles = roles;
    }

    /// Adds to a role's `own` node and its ancestors. A role without a node starts at the nearest one `above`.
    fn add_holding(
        &mut self,
        own: Option<usize>,
        above: impl FnOnce() -> Option<usize>,
        holding: &Holding,
    ) {
        // A role's group is created directly after the role's node.
        if let Some(group) = own.and_then(|own| self.nodes.get_mut(own + 1))
            && group.kind.group().is_some()
        {
            group.hold(holding);
        }
        let mut node = own.or_else(above).unwrap_or(ROOT);
        while node != ROOT {
            self.nodes[node].hold(holding);
            node = self.nodes[node].parent;
        }
    }

    fn sort_children(&mut self) {
        let mut positions: Vec<(usize, Position)> = Vec::with_capacity(self.nodes.len());
        for node in self.nodes.iter_mut().skip(1) {
            node.update_key(&self.total, self.role_sampler);
            positions.push((node.parent, node.position));
        }
        positions.sort_unstable();
        for siblings in positions.chunk_by(|a, b| a.0 == b.0) {
            let line = Siblings::new(siblings.iter().map(|it| it.1).collect());
            self.nodes[siblings[0].0].children = line;
        }
    }
}

/// Returns all roles with active frameworks and their ancestors, sorted by name.
fn role_entries(roster: &Roster) -> Vec<RoleEntry<'_>> {
    let mut role_entries: Vec<RoleEntry<'_>> = Vec::new();
    let mut has_nested = false;
    for (role, members) in roster.roles() {
        role_entries.push((role, Some((role, members))));
        for above in self_and_ancestors(role).skip(1) {
            has_nested = true;
            role_entries.push((above, None));
        }
    }
    if has_nested {
        // Among duplicates, keep the entry that has frameworks.
        role_entries.sort_unstable_by_key(|(role, group)| (*role, group.is_none()));
        role_entries.dedup_by_key(|seed| seed.0);
    }
    role_entries
}

fn weight(state: &State, role: &str) -> f64 {
    if state.weights.is_empty() {
        return 1.0;
    }
    let thousandths = state.weights.get(&Role::from(role)).copied().unwrap_or(1000).max(1);
    thousandths as f64 / 1000.0
}
