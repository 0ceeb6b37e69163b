//! Keeps evictions consistent with quota guarantees and limits.
//!
//! No eviction takes a role below its guarantee, and a role reclaims only up to its own. So two roles cannot evict each
//! other in turn.

use std::collections::BTreeMap;

use statemachine::Role;
use statemachine::resources::{Name, Quantities, Resource};

use super::candidates::Candidate;
use crate::host::View;
use crate::model::{Needs, State};

pub(super) struct Quotas<'a> {
    view: View<'a>,
    needs: &'a Needs,
    /// The consumption of each role with a quota, in thousandths, once all decided evictions are complete.
    consumed: BTreeMap<(&'a Role, &'a Name), i64>,
    /// The cluster's unused resources at that time, in thousandths.
    free: BTreeMap<Name, i64>,
}

impl<'a> Quotas<'a> {
    pub(super) fn new(state: &State, view: View<'a>, needs: &'a Needs) -> Self {
        let (consumed, free) = Default::default();
        let mut quotas = Self { view, needs, consumed, free };
        if view.cluster.quotas.is_empty() {
            return quotas;
        }
        let consumption = view.cluster.consumption();
        for (role, quota) in &view.cluster.quotas {
            for name in quota.guarantees.keys().chain(quota.limits.keys()) {
                let amount = consumption.get(&**role).map_or(0, |it| it.get(name).0);
                quotas.consumed.insert((role, name), amount);
            }
        }
        let mut unused =
            Quantities::of(view.cluster.offers.values().flat_map(|it| it.resources.iter()));
        for free in view.cluster.book.free.values() {
            unused.add_all(free);
        }
        quotas.free = unused.amounts().map(|(name, it)| (name, it.0)).collect();
        for claim in state.claims.values() {
            let victims = claim.victims.iter().filter_map(|it| view.cluster.tasks.get(&it.task));
            for task in victims.filter(|it| !it.state.is_terminal()) {
                quotas.release(&task.role, task.resources.iter());
            }
            if let Some(spec) = state.spec_of(&claim.claimant) {
                (0..claim.instances).for_each(|_| quotas.charge(&spec.needs));
            }
        }
        quotas
    }

    fn guarantee(&self, (role, name): (&Role, &Name)) -> i64 {
        self.view
            .cluster
            .quotas
            .get(role)
            .and_then(|it| it.guarantees.get(name))
            .map_or(0, |it| it.0)
    }

    fn needed(&self, name: &Name) -> i64 {
        self.needs.total().named().find(|(it, _)| it == name).map_or(0, |(_, amount)| amount.0)
    }

    /// Returns whether the claimant's role, or an ancestor that the victim is outside of, stays within its guarantee
    /// with one more instance.
    pub(super) fn may_reclaim(&self, victim: &Role) -> bool {
        let is_own = |role: &Role| self.needs.role.is_within(role) && !victim.is_within(role);
        let own = || {
            self.consumed.iter().filter(|((role, name), _)| {
                is_own(role) && self.needed(name) > 0 && self.guarantee((role, name)) > 0
            })
        };
        own().next().is_some()
            && own().all(|(key, consumed)| consumed + self.needed(key.1) <= self.guarantee(*key))
    }

    /// Returns whether every role that loses resources to another keeps its guarantee.
    pub(super) fn can_spare(&self, victims: &[Candidate<'_>]) -> bool {
        self.consumed.iter().filter(|((role, _), _)| !self.needs.role.is_within(role)).all(
            |(key, consumed)| {
                let lost = freed(victims.iter().filter(|it| it.role.is_within(key.0)), key.1);
                lost == 0 || consumed - lost >= self.guarantee(*key)
            },
        )
    }

    /// Returns whether the allocator would offer the freed resources, instead of keeping them for unmet guarantees.
    pub(super) fn leaves_headroom(&self, victims: &[Candidate<'_>]) -> bool {
        self.withholding_role(victims).is_none()
    }

    /// Returns a role for whose unmet guarantee the allocator would keep the unused and the freed resources.
    pub(super) fn withholding_role(&self, victims: &[Candidate<'_>]) -> Option<&'a Role> {
        self.needs.total().named().find_map(|(name, needed)| {
            let top = self
                .consumed
                .iter()
                .filter(|(key, _)| *key.1 == name && key.0.ancestors().next().is_none());
            let (mut own, mut others, mut role) = (0, 0, None);
            for (key, consumed) in top {
                let unmet = (self.guarantee(*key) - consumed).max(0);
                if self.needs.role.is_within(key.0) {
                    own += unmet;
                } else if unmet > 0 {
                    (others, role) = (others + unmet, role.or(Some(key.0)));
                }
            }
            let free = self.free.get(&name).unwrap_or(&0) + freed(victims.iter(), &name);
            role.filter(|_| needed.0 > own && free - needed.0 < others)
        })
    }

    /// Returns whether one more instance stays within the limits of its role, once the victims are gone.
    pub(super) fn is_within_limits(&self, victims: &[Candidate<'_>]) -> bool {
        let mut own = self
            .consumed
            .iter()
            .filter(|((role, name), _)| self.needs.role.is_within(role) && self.needed(name) > 0);
        own.all(|((role, name), consumed)| {
            let lost = freed(victims.iter().filter(|it| it.role.is_within(role)), name);
            let limit = self.view.cluster.quotas.get(*role).and_then(|it| it.limits.get(*name));
            limit.is_none_or(|limit| consumed - lost + self.needed(name) <= limit.0)
        })
    }

    pub(super) fn release_all(&mut self, victims: &[Candidate<'_>]) {
        for victim in victims {
            self.release(victim.role, victim.resources.iter());
        }
    }

    fn release<'r>(&mut self, role: &Role, resources: impl Iterator<Item = &'r Resource>) {
        let amounts = Quantities::of(resources);
        for (name, amount) in amounts.amounts() {
            *self.free.entry(name).or_default() += amount.0;
        }
        for (key, consumed) in self.consumed.iter_mut().filter(|(key, _)| role.is_within(key.0)) {
            *consumed -= amounts.get(key.1).0;
        }
    }

    pub(super) fn charge(&mut self, needs: &Needs) {
        for (name, amount) in needs.total().named() {
            *self.free.entry(name).or_default() -= amount.0;
        }
        for (key, consumed) in
            self.consumed.iter_mut().filter(|(key, _)| needs.role.is_within(key.0))
        {
            *consumed +=
                needs.total().named().find(|(it, _)| it == key.1).map_or(0, |(_, it)| it.0);
        }
    }
}

fn freed<'a, 'c: 'a>(victims: impl Iterator<Item = &'a Candidate<'c>>, name: &Name) -> i64 {
    victims.map(|it| it.resources.scalar(name).0).sum()
}
