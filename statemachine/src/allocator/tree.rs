//! The role tree. Each level is sorted by weighted dominant share, then by offer count, then by name. A role's
//! frameworks form one group, which competes with its sub-roles.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::framework_sorter::FrameworkSorter;
use super::headroom::Headroom;
use super::overuse::Overuse;
use super::queue::Position;
use super::role_index::Index;
use super::sampler::Sampler;
use super::siblings::{InOrder, PartitionMask, ResourceFlags, Siblings};
use crate::model::allocation::allocations::Holding;
use crate::model::allocation::roster::Members;
use crate::model::allocation::rotation::ClientKey;
use crate::model::framework::Framework;
use crate::model::quota::Amounts;
use crate::model::state::State;
use crate::types::capability::Capabilities;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::Quantities;

/// The index of the root node.
pub(super) const ROOT: usize = 0;

/// The role tree of one cycle. Nodes are created in name order, so a lower index breaks ties.
pub(super) struct Tree<'a> {
    pub(super) state: &'a State,
    pub(super) overuse: Option<&'a Overuse>,
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) roles: Index<'a>,
    /// The cluster total, which is the denominator of shares.
    pub(super) total: Quantities,
    /// Whether any node has exhausted a quota limit in this cycle.
    pub(super) has_exhausted: bool,
    /// Set if roles are ordered randomly instead of by share.
    pub(super) role_sampler: Option<Sampler>,
    /// Set if a role's frameworks are ordered randomly instead of by share.
    pub(super) framework_sampler: Option<Sampler>,
    /// An index of clients, built on first use.
    pub(super) clients: OnceCell<BTreeMap<(FrameworkId, &'a Role), ClientIndex>>,
}

/// The location of a client: its group's node and its index in the group.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientIndex {
    pub(super) group: usize,
    pub(super) index: usize,
}

pub(super) struct Node<'a> {
    pub(super) kind: Kind<'a>,
    pub(super) parent: usize,
    weight: f64,
    /// The depth of the parent role.
    depth: usize,
    held: Quantities,
    /// The sort key among its siblings.
    pub(super) position: Position,
    /// A role's children, in allocation order.
    pub(super) children: Siblings,
    /// The resources that the whole subtree has exhausted in this cycle. For a top-level role, also whether it has an
    /// unmet guarantee.
    exhausted: ResourceFlags,
    /// The quota account of the node's role.
    account: Option<usize>,
}

/// The kind of a node.
pub(super) enum Kind<'a> {
    /// A role with its descendants. The root's name is empty.
    Role(&'a str),
    /// The frameworks subscribed to the role itself.
    Group(Group<'a>),
}

/// The frameworks of one role.
pub(super) struct Group<'a> {
    pub(super) role: &'a Role,
    pub(super) members: &'a Members,
    /// Built on first use.
    pub(super) sorter: OnceCell<FrameworkSorter<'a>>,
}

/// A framework that accepts offers for a role.
pub(super) struct Client<'a> {
    pub(super) framework: &'a Framework,
    pub(super) role: &'a Role,
    pub(super) capabilities: Capabilities,
    /// The framework's own minimum allocatable resources for the role.
    pub(super) minimums: Option<&'a [Amounts]>,
}

impl<'a> Client<'a> {
    pub(super) fn new(framework: &'a Framework, role: &'a Role) -> Self {
        let description = &*framework.description;
        let minimums = description.minimums.get(role).map(Vec::as_slice);
        Self { framework, role, capabilities: description.capabilities, minimums }
    }

    pub(super) fn key(&self) -> ClientKey {
        (self.framework.id, self.role.clone())
    }
}

impl<'a> Tree<'a> {
    /// Returns whether no framework accepts offers.
    pub(super) fn is_empty(&self) -> bool {
        self.roles.is_empty()
    }

    /// Returns whether any framework sets its own minimum allocatable resources.
    pub(super) fn has_minimums(&self) -> bool {
        self.state.book.roster.has_minimums()
    }

    /// Returns whether any node has exhausted a quota limit in this cycle.
    pub(super) fn has_exhausted(&self) -> bool {
        self.has_exhausted
    }

    /// Returns a role's node, if the role or a descendant has an active framework.
    pub(super) fn role(&self, role: &str) -> Option<usize> {
        self.roles.get(role)
    }

    /// Returns all clients in id order, starting after `last` and wrapping around.
    pub(super) fn clients_after<'b>(
        &'b self,
        last: &'b ClientKey,
    ) -> impl Iterator<Item = ClientIndex> + 'b {
        let clients: &BTreeMap<(FrameworkId, &Role), ClientIndex> = self.clients();
        let last = (last.0, &last.1);
        let after = clients.range((Excluded(last), Unbounded));
        after.chain(clients.range(..=last)).map(|(_, location)| *location)
    }

    fn clients(&self) -> &BTreeMap<(FrameworkId, &'a Role), ClientIndex> {
        self.clients.get_or_init(|| {
            let nodes = self.nodes.iter().enumerate();
            let groups = nodes.filter_map(|(node, it)| Some((node, it.kind.group()?)));
            let locations = groups.flat_map(|(group, it)| {
                let members = it.members.values().enumerate();
                members.map(move |(index, id)| ((*id, it.role), ClientIndex { group, index }))
            });
            locations.collect()
        })
    }

    /// Returns a framework by id.
    pub(super) fn framework(&self, id: FrameworkId) -> Option<&'a Framework> {
        self.state.frameworks.get(&id).map(|framework| &**framework)
    }

    /// Returns the sorted frameworks of a group node.
    pub(super) fn sorter(&self, node: usize) -> Option<&FrameworkSorter<'a>> {
        let Node { kind: Kind::Group(group), depth, .. } = &self.nodes[node] else { return None };
        let sampler = self.framework_sampler.map(|sampler| sampler.apart(node));
        let sorter = || {
            FrameworkSorter::new(
                self.state,
                (group.role, *depth),
                group.members,
                &self.total,
                sampler,
                self.overuse,
            )
        };
        Some(group.sorter.get_or_init(sorter))
    }

    /// Returns whether `node` is in the subtree of the other node.
    pub(super) fn is_below(&self, mut node: usize, ancestor: usize) -> bool {
        while node != ROOT && node != ancestor {
            node = self.nodes[node].parent;
        }
        node == ancestor
    }

    /// Returns a node's kind.
    pub(super) fn kind(&self, node: usize) -> &Kind<'a> {
        &self.nodes[node].kind
    }

    /// Returns the selected children in allocation order.
    pub(super) fn children(&self, node: usize, mask: PartitionMask) -> InOrder<'_> {
        self.nodes[node].children.in_order(mask)
    }

    /// Returns a node's top-level role.
    fn top(&self, mut node: usize) -> usize {
        while self.nodes[node].parent != ROOT {
            node = self.nodes[node].parent;
        }
        node
    }

    /// Returns a group's quota account.
    pub(super) fn account(&self, group: usize) -> Option<usize> {
        self.nodes[group].account
    }

    /// Assigns quota accounts to all nodes, and flags the top-level roles with unmet guarantees.
    pub(super) fn open_accounts(&mut self, headroom: &Headroom<'_>) {
        let mut of = headroom.accounts();
        for node in &mut self.nodes {
            node.account = match &node.kind {
                Kind::Role(role) => of(role),
                Kind::Group(group) => of(group.role),
            };
        }
        let is_due = |node: &Node<'_>| node.parent == ROOT && node.may_be_due(headroom);
        for node in self.nodes.iter_mut().skip(1).filter(|node| is_due(node)) {
            node.exhausted = ResourceFlags::DUE;
        }
        let mut siblings = std::mem::take(&mut self.nodes[ROOT].children);
        siblings.part_due(|position| self.nodes[position.2].exhausted == ResourceFlags::DUE);
        self.nodes[ROOT].children = siblings;
    }

    /// Marks resources as exhausted for a group, and for each ancestor whose children have all exhausted them.
    pub(super) fn mark_exhausted(&mut self, mut node: usize, mut names: ResourceFlags) {
        while node != ROOT {
            let Node { exhausted: before, position, parent, .. } = self.nodes[node];
            let after = before.or(names);
            if after == before {
                return;
            }
            self.has_exhausted = true;
            self.nodes[node].exhausted = after;
            let siblings = &mut self.nodes[parent].children;
            siblings.remove(before, &position);
            siblings.insert(after, position);
            names = siblings.exhausted();
            node = parent;
        }
    }

    /// Returns the top-level roles with an unmet guarantee in their subtree, in allocation order.
    pub(super) fn due(&self) -> InOrder<'_> {
        self.children(ROOT, PartitionMask::DUE)
    }

    /// Clears the flag of a group's top-level role if its guarantees are now met.
    pub(super) fn note_met(&mut self, group: usize, headroom: &Headroom<'_>) {
        let top = self.top(group);
        let Node { position, exhausted: before, .. } = self.nodes[top];
        if before.and(ResourceFlags::DUE) != ResourceFlags::DUE
            || self.nodes[top].may_be_due(headroom)
        {
            return;
        }
        let after = before.without(ResourceFlags::DUE);
        self.nodes[top].exhausted = after;
        let siblings = &mut self.nodes[ROOT].children;
        siblings.remove(before, &position);
        siblings.insert(after, position);
    }

    /// Returns a node's unweighted dominant share.
    pub(super) fn share(&self, node: usize) -> f64 {
        self.nodes[node].held.share_of(&self.total)
    }

    /// Returns a client's dominant share.
    pub(super) fn share_of(&self, location: ClientIndex) -> f64 {
        self.sorter(location.group).map_or(0.0, |sorter| sorter.share(location.index, &self.total))
    }

    /// Adds an offer to the allocations of a client and its ancestors, and repositions them.
    pub(super) fn charge(&mut self, location: ClientIndex, charge: &Holding) {
        let Node { kind, depth, .. } = &mut self.nodes[location.group];
        if let Kind::Group(group) = kind
            && let Some(sorter) = group.sorter.get_mut()
        {
            sorter.charge(location.index, charge, (*depth, &self.total));
        }
        let mut node = location.group;
        while node != ROOT {
            let charged = &mut self.nodes[node];
            let (before, parent, exhausted) = (charged.position, charged.parent, charged.exhausted);
            charged.hold(charge);
            charged.update_key(&self.total, self.role_sampler);
            let after = charged.position;
            let siblings = &mut self.nodes[parent].children;
            siblings.remove(exhausted, &before);
            siblings.insert(exhausted, after);
            node = parent;
        }
    }
}

impl<'a> Kind<'a> {
    /// Returns the group, if this is one.
    pub(super) fn group(&self) -> Option<&Group<'a>> {
        match self {
            Self::Role(_) => None,
            Self::Group(group) => Some(group),
        }
    }
}

impl<'a> Node<'a> {
    /// Creates a node without an allocation.
    pub(super) fn new(
        kind: Kind<'a>,
        (index, parent): (usize, usize),
        weight: f64,
        depth: usize,
    ) -> Self {
        let (held, children) = (Quantities::default(), Siblings::default());
        let (exhausted, account, position) = (ResourceFlags::default(), None, (0, 0, index));
        Self { kind, parent, weight, depth, held, position, children, exhausted, account }
    }

    /// Returns whether this is a role with an unmet guarantee in its subtree.
    fn may_be_due(&self, headroom: &Headroom<'_>) -> bool {
        matches!(self.kind, Kind::Role(role) if headroom.may_be_due(self.account, role))
    }

    /// Adds to the allocation of the node's subtree.
    pub(super) fn hold(&mut self, holding: &Holding) {
        self.held.add_all(&holding.quantities);
        self.position.1 += holding.offers_below(self.depth);
    }

    /// Recomputes the sort key after the allocation has changed.
    pub(super) fn update_key(&mut self, total: &Quantities, sampler: Option<Sampler>) {
        let (last, _, index) = self.position;
        self.position.0 = match sampler {
            None => (self.held.share_of(total) / self.weight).to_bits(),
            Some(sampler) => sampler.next_arrival(index, last, self.weight),
        };
    }
}
