//! Keeps evictions consistent with quota guarantees and limits.
//!
//! Guarantees are compared for the resources that are short. No eviction takes a role below its guarantee of those, and
//! a role reclaims them only up to its own. So two roles cannot evict each other in turn.
//!
//! As in the allocator, the resources of borrowers count as free for guarantees, and as consumed for limits.

use std::collections::BTreeMap;

use statemachine::Role;
use statemachine::quota::counts;
use statemachine::resources::{Name, Quantities, Resource, Resources};

use super::candidates::Candidate;
use super::recall::borrowers;
use crate::host::View;
use crate::model::{Needs, State};
use crate::placement::{available, consumption, usable};

pub(super) struct Quotas<'a> {
    view: View<'a>,
    needs: &'a Needs,
    /// The consumption of each role with a quota, in thousandths, once all decided evictions are complete.
    consumed: BTreeMap<(&'a Role, &'a Name), i64>,
    /// What the borrowers of each such role use besides.
    borrowed: BTreeMap<(&'a Role, &'a Name), i64>,
    /// The cluster's unused resources at that time, in thousandths.
    free: BTreeMap<Name, i64>,
}

impl<'a> Quotas<'a> {
    pub(super) fn new(state: &State, view: View<'a>, needs: &'a Needs) -> Self {
        let (consumed, borrowed, free) = Default::default();
        let mut quotas = Self { view, needs, consumed, borrowed, free };
        if view.cluster.quotas.is_empty() {
            return quotas;
        }
        let consumption = consumption(state, view);
        for (role, quota) in &view.cluster.quotas {
            for name in quota.guarantees.keys().chain(quota.limits.keys()) {
                let amount = consumption.get(&**role).map_or(0, |it| it.get(name).0);
                quotas.consumed.insert((role, name), amount);
            }
        }
        // An offer protects no guarantee, because it can be rescinded.
        let foreign =
            view.cluster.offers.values().filter(|it| Some(it.framework) != state.framework);
        for offer in foreign {
            let amounts = Quantities::of(offer.resources.iter().filter(|it| counts(it)));
            let is_other = |role: &Role| offer.role.is_within(role) && !needs.role.is_within(role);
            for (key, consumed) in quotas.consumed.iter_mut().filter(|(key, _)| is_other(key.0)) {
                *consumed -= amounts.get(key.1).0;
            }
        }
        let mut unused =
            Quantities::of(view.cluster.offers.values().flat_map(|it| it.resources.iter()));
        for free in view.cluster.book.free.values() {
            unused.add_all(free);
        }
        let lenders = view
            .cluster
            .agents
            .values()
            .filter(|agent| !agent.estimate.is_empty() && agent.is_reachable());
        for agent in lenders {
            unused.remove_all(&Quantities::of(
                available(agent).iter().filter(|resource| resource.revocable),
            ));
        }
        quotas.free = unused.amounts().map(|(name, it)| (name, it.0)).collect();
        for task in borrowers(state, view) {
            quotas.release(&task.role, task.resources.iter().filter(|resource| counts(resource)));
            quotas.count_borrowed(&task.role, &task.resources, 1);
        }
        for claim in state.claims.values() {
            let victims = claim.victims.iter().filter_map(|it| view.cluster.tasks.get(&it.task));
            for task in victims.filter(|it| !it.state.is_terminal()) {
                if state.is_borrower(&task.key) {
                    quotas.count_borrowed(&task.role, &task.resources, -1);
                } else {
                    quotas.release(&task.role, task.resources.iter());
                }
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
        self.needs.total().get(name).0
    }

    /// Lists the resources that one more instance lacks: in `pool`, or because of a guarantee or limit.
    pub(super) fn shortages(&self, pool: &Resources) -> Vec<Name> {
        if self.consumed.is_empty() {
            return Vec::new();
        }
        let unused = usable(&self.needs.role, pool.iter());
        let short = self.needs.total().named().filter(|(name, needed)| {
            unused.get(name) < *needed
                || self.withholding(name, &[]).is_some()
                || !self.is_within_limit(name, &[])
        });
        short.map(|(name, _)| name).collect()
    }

    /// Returns whether the claimant's role, or an ancestor that the victim is outside of, is guaranteed each short
    /// resource, and stays within those guarantees with one more instance.
    pub(super) fn may_reclaim(&self, victim: &Role, short: &[Name]) -> bool {
        let is_own = |role: &Role| self.needs.role.is_within(role) && !victim.is_within(role);
        let is_guaranteed = |name: &Name| {
            let own = self.consumed.iter().filter(|(key, _)| key.1 == name && is_own(key.0));
            let mut own = own.filter(|(key, _)| self.guarantee(**key) > 0).peekable();
            own.peek().is_some()
                && own.all(|(key, consumed)| consumed + self.needed(name) <= self.guarantee(*key))
        };
        !short.is_empty() && short.iter().all(is_guaranteed)
    }

    /// Returns whether every role that loses resources to another keeps its guarantee of the short ones. If only ports
    /// or volumes are short, it must keep all its guarantees.
    pub(super) fn can_spare(&self, victims: &[Candidate<'_>], short: &[Name]) -> bool {
        let mut others = self.consumed.iter().filter(|(key, _)| {
            !self.needs.role.is_within(key.0) && (short.is_empty() || short.contains(key.1))
        });
        others.all(|(key, consumed)| {
            let lost = freed(
                victims.iter().filter(|it| !it.is_borrower() && it.role.is_within(key.0)),
                key.1,
            );
            lost == 0 || consumed - lost >= self.guarantee(*key)
        })
    }

    /// Returns whether the allocator would offer the freed resources, instead of keeping them for unmet guarantees.
    pub(super) fn leaves_headroom(&self, victims: &[Candidate<'_>]) -> bool {
        self.withholding_role(victims).is_none()
    }

    /// Returns a role for whose unmet guarantee the allocator would keep the unused and the freed resources.
    pub(super) fn withholding_role(&self, victims: &[Candidate<'_>]) -> Option<&'a Role> {
        self.needs.total().named().find_map(|(name, _)| self.withholding(&name, victims))
    }

    fn withholding(&self, name: &Name, victims: &[Candidate<'_>]) -> Option<&'a Role> {
        let top = self
            .consumed
            .iter()
            .filter(|(key, _)| key.1 == name && key.0.ancestors().next().is_none());
        let (mut own, mut others, mut role) = (0, 0, None);
        for (key, consumed) in top {
            let unmet = (self.guarantee(*key) - consumed).max(0);
            if self.needs.role.is_within(key.0) {
                own += unmet;
            } else if unmet > 0 {
                (others, role) = (others + unmet, role.or(Some(key.0)));
            }
        }
        let (needed, free) = (self.needed(name), self.free.get(name).unwrap_or(&0));
        let freed = freed(victims.iter().filter(|victim| !victim.is_borrower()), name);
        role.filter(|_| needed > own && free + freed - needed < others)
    }

    /// Returns whether one more instance stays within the limits of its role, once the victims are gone.
    pub(super) fn is_within_limits(&self, victims: &[Candidate<'_>]) -> bool {
        self.needs.total().named().all(|(name, _)| self.is_within_limit(&name, victims))
    }

    fn is_within_limit(&self, name: &Name, victims: &[Candidate<'_>]) -> bool {
        let mut own = self
            .consumed
            .iter()
            .filter(|(key, _)| key.1 == name && self.needs.role.is_within(key.0));
        own.all(|(key @ (role, _), consumed)| {
            let consumed = consumed + self.borrowed.get(key).unwrap_or(&0);
            let lost = freed(victims.iter().filter(|it| it.role.is_within(role)), name);
            let limit = self.view.cluster.quotas.get(*role).and_then(|it| it.limits.get(name));
            limit.is_none_or(|limit| consumed - lost + self.needed(name) <= limit.0)
        })
    }

    pub(super) fn release_all(&mut self, victims: &[Candidate<'_>]) {
        for victim in victims {
            if victim.is_borrower() {
                self.count_borrowed(victim.role, &victim.resources, -1);
            } else {
                self.release(victim.role, victim.resources.iter());
            }
        }
    }

    fn count_borrowed(&mut self, role: &Role, resources: &Resources, sign: i64) {
        let amounts = Quantities::of(resources.iter().filter(|resource| counts(resource)));
        for key in self.consumed.keys().filter(|key| role.is_within(key.0)) {
            *self.borrowed.entry(*key).or_default() += sign * amounts.get(key.1).0;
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
