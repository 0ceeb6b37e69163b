//! Finds the first framework that is eligible for an agent's remaining resources.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::candidate::CandidateAgent;
use super::free_resources::FreeResources;
use super::headroom::{Bound, Headroom};
use super::siblings::{PartitionMask, ResourceFlags};
use super::trace::{Obstacle, Trace};
use super::tree::{Client, ClientIndex, Kind, ROOT, Tree};
use crate::model::allocation::rotation::{ResourceClass, Turn};
use crate::model::quota::Amounts;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::{Resource, Resources, Scalar};

/// A pass over the agents.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Allocates to roles with unmet guarantees.
    Guarantees,
    /// Allocates to all roles by share.
    Shares,
}

/// The chosen client and the resources that it is offered.
pub(super) type Choice = (ClientIndex, FreeResources);

pub(super) struct Search<'a, 's, T> {
    pub(super) tree: &'a Tree<'s>,
    pub(super) headroom: &'a Headroom<'s>,
    /// No framework accepts less than this.
    pub(super) lowest_minimums: &'a [Amounts],
    /// The roles in which the frameworks of a namespace are passed over.
    pub(super) skipped: Option<&'a BTreeSet<&'s Role>>,
    pub(super) pass: Pass,
    pub(super) trace: &'a mut T,
    pub(super) candidate: &'a CandidateAgent<'s>,
    pub(super) left: &'a FreeResources,
    /// The pattern matching effort so far.
    pub(super) effort: &'a mut usize,
    /// Groups that have reached a quota limit, with the exhausted resources.
    pub(super) exhausted: &'a mut Vec<(usize, ResourceFlags)>,
    /// The partitions to search.
    pub(super) mask: PartitionMask,
    /// Clients deferred by the offer rotation, each with its position in it.
    pub(super) deferred: Vec<(usize, ClientIndex)>,
}

/// Which clients the offer rotation defers.
#[derive(Clone, Copy)]
enum Deferral<'a> {
    Disabled,
    /// The clients in this rotation, and those that would get only reserved resources and are in that reservation's
    /// rotation.
    Rotation(Option<&'a Turn>),
}

impl<T: Trace> Search<'_, '_, T> {
    /// Returns the first eligible client and its offer. If the unreserved resources are below the minimum, only roles
    /// with reservations are searched.
    pub(super) fn choose(mut self) -> Option<Choice> {
        if self.trace.is_deaf() && !self.left.meets(self.lowest_minimums) {
            return None;
        }
        self.mask = self.mask();
        if self.pass == Pass::Guarantees {
            return self.due();
        }
        if self.left.unreserved_meets(self.lowest_minimums) {
            return self.of(ROOT, self.open());
        }
        let mut roles = topmost_roles(self.left.resources()).into_iter();
        roles.find_map(|role| self.of(self.tree.role(role)?, ResourceClass::Reserved(role.clone())))
    }

    /// Returns the rotation of the unreserved resources, which are either all revocable or all non-revocable.
    fn open(&self) -> ResourceClass {
        if self.left.has_revocable() { ResourceClass::Revocable } else { ResourceClass::Free }
    }

    /// Returns the partitions whose quota allows an offer of the remaining resources. Resources that do not count
    /// against quota can satisfy any role.
    fn mask(&self) -> PartitionMask {
        let minimums = self.candidate.minimums();
        let bounds_all = self.tree.has_exhausted() && !self.tree.has_minimums();
        if !bounds_all || minimums.is_empty() || !self.trace.is_deaf() {
            return PartitionMask::ALL;
        }
        let (all, counted) = (self.left.quantities(), self.left.counted());
        let required = |minimum: &Amounts| {
            let required = minimum.iter().filter(|(name, lowest_minimums)| {
                **lowest_minimums > Scalar(0) && all.get(name) == counted.get(name)
            });
            ResourceFlags::of(required.map(|it| it.0))
        };
        let possible = minimums.iter().filter(|it| self.left.meets(std::slice::from_ref(it)));
        PartitionMask::any_of(possible.map(required))
    }

    /// Returns the first client with an unmet guarantee. Clients in the rotation wait for the second pass.
    fn due(&mut self) -> Option<Choice> {
        let rotation = self.candidate.rotation(self.open());
        let is_many = rotation.is_some_and(|rotation| rotation.last_of_many().is_some());
        if is_many || !self.headroom.requires(self.left.resources()) {
            return None;
        }
        let tree = self.tree;
        tree.due().find_map(|node| self.below(node, Deferral::Rotation(rotation)))
    }

    /// Returns the first client below a node: by share among those not in the rotation, then in rotation order.
    fn of(&mut self, node: usize, class: ResourceClass) -> Option<Choice> {
        let tree = self.tree;
        let rotation = self.candidate.rotation(class);
        if let Some(last) = rotation.and_then(Turn::last_of_many) {
            return tree.clients_after(last).find_map(|client| self.one(node, client));
        }
        let first = self.below(node, Deferral::Rotation(rotation));
        if first.is_some() {
            return first;
        }
        let mut deferred = std::mem::take(&mut self.deferred);
        deferred.sort_by_key(|it| it.0);
        deferred.into_iter().find_map(|(_, client)| self.one(node, client))
    }

    /// Tries one client, if it is below the given node.
    fn one(&mut self, ancestor: usize, location: ClientIndex) -> Option<Choice> {
        let is_below = self.tree.is_below(location.group, ancestor);
        is_below.then(|| {
            self.among(location.group, std::iter::once(location.index), Deferral::Disabled)
        })?
    }

    fn below(&mut self, node: usize, deferral: Deferral<'_>) -> Option<Choice> {
        let tree = self.tree;
        match tree.kind(node) {
            Kind::Role(_) => {
                let mut children = tree.children(node, self.mask);
                children.find_map(|child| self.below(child, deferral))
            }
            Kind::Group(_) => self.among(node, tree.sorter(node)?.in_order(), deferral),
        }
    }

    /// Returns the first eligible client among those of one role.
    fn among(
        &mut self,
        group: usize,
        mut clients: impl Iterator<Item = usize>,
        deferral: Deferral<'_>,
    ) -> Option<Choice> {
        let tree = self.tree;
        let (role, sorter) = (tree.kind(group).group()?.role, tree.sorter(group)?);
        let account = tree.account(group);
        let open = self.left.open_to(role);
        let cut = self.headroom.cut(account, open.resources(), &open.counted());
        let bound = cut.as_ref().map(|(_, obstacle)| *obstacle);
        let open = cut.map_or(open, |(part, _)| Cow::Owned(part.into()));
        if bound.is_some() {
            self.exhausted.push((group, ResourceFlags::of(self.headroom.spent(account))));
        }
        if self.pass == Pass::Guarantees && !self.headroom.is_due(account, open.resources()) {
            return None;
        }
        let insufficient = match bound {
            Some(Bound::Limit) => Obstacle::Limit,
            Some(Bound::Guarantees) => Obstacle::Guarantees,
            None => Obstacle::TooLittle,
        };
        if self.trace.is_deaf() && !open.meets(self.lowest_minimums) {
            return None; // Below every client's minimum.
        }
        let skips_tenants = self.skipped.is_some_and(|roles| roles.contains(role));
        clients.find_map(|index| {
            let (id, location) = (sorter.framework(index), ClientIndex { group, index });
            if skips_tenants && tree.framework(id)?.tenant().is_some() {
                self.trace.passed_over(self.candidate.agent.id, (id, role), Obstacle::Turn);
                return None;
            }
            if self.trace.is_deaf() && self.defer((id, role), location, None, deferral) {
                return None; // Reconsidered only if no other client is eligible.
            }
            let client = Client::new(tree.framework(id)?, role);
            *self.effort += client.framework.constraints.effort(role);
            let fit = self.candidate.fit(&client, &open, insufficient);
            let fit = fit.and_then(|fit| {
                let is_deferred = self.defer((id, role), location, Some(&fit), deferral);
                if is_deferred { Err(Obstacle::Turn) } else { Ok((location, fit)) }
            });
            fit.map_err(|obstacle| {
                self.trace.passed_over(self.candidate.agent.id, (id, role), obstacle);
            })
            .ok()
        })
    }

    /// Returns whether the rotation defers a client, and queues it if so. If `fit` is known, the rotation of its
    /// reserved resources applies too.
    fn defer(
        &mut self,
        client: (FrameworkId, &Role),
        location: ClientIndex,
        fit: Option<&FreeResources>,
        deferral: Deferral<'_>,
    ) -> bool {
        let Deferral::Rotation(rotation) = deferral else { return false };
        let position =
            |rotation: Option<&Turn>| rotation.and_then(|rotation| rotation.position(client));
        let of_reserved = || {
            let role = fit.and_then(FreeResources::reserved_for)?;
            position(self.candidate.rotation(ResourceClass::Reserved(role.clone())))
        };
        let position = position(rotation).or_else(of_reserved);
        self.deferred.extend(position.map(|position| (position, location)));
        position.is_some()
    }
}

/// Returns the reservation roles of the resources, without those that descend from another.
fn topmost_roles(resources: &Resources) -> Vec<&Role> {
    let roles: BTreeSet<&Role> = resources.iter().filter_map(Resource::role).collect();
    let mut topmost_roles: Vec<&Role> = Vec::new();
    for role in roles {
        if !topmost_roles.iter().any(|ancestor| role.is_below(ancestor)) {
            topmost_roles.push(role);
        }
    }
    topmost_roles
}
