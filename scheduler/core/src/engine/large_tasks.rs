//! Equalizes the shares of roles over time where the size of a job's tasks keeps them apart at every moment.
//!
//! The allocator prefers the smaller share whatever the size of the next task. A job with large tasks would therefore
//! always round its role's share up. It may pass a rival only while its mean share is not the larger one.

use std::collections::BTreeSet;
use std::ops::Deref;

use statemachine::allocator::Recipient;
use statemachine::offer::Offer;
use statemachine::{FrameworkId, Role};

use super::Step;
use super::mean_shares::MeanShares;
use super::offers::uncapped;
use crate::model::{Amounts, Workload};
use crate::placement::Demand;
use crate::queue::Shares;

/// The number of rivals that an offer is passed to.
const RECIPIENTS_MAX: usize = 32;

/// Returns whether work can use a single offer, and competes for it. A gang needs several, and a borrower is evicted.
fn takes_turns(demand: &Demand) -> bool {
    !demand.is_gang && !demand.is_preemptible
}

impl Step<'_> {
    /// Adds the current shares to the means, while a waiting role has a rival.
    pub(super) fn sample_shares(&mut self) {
        let (queue, view) = (&self.scheduler.agenda.waiting, self.host.view());
        let mut roles = if queue.is_empty() { BTreeSet::new() } else { self.foreign_roles() };
        if roles.is_empty() && queue.roles().nth(1).is_none() {
            self.scheduler.agenda.mean_shares = MeanShares::default();
            return;
        }
        roles.extend(queue.roles().cloned());
        let shares = Shares::new(&self.scheduler.state, view);
        self.scheduler.agenda.mean_shares.sample(&shares, &roles, view.now);
    }

    /// Returns the rivals that get an offer before its role's first job, lowest share first.
    pub(super) fn rivals_behind<'a>(
        &self,
        offer: &Offer,
        (job, firsts): (&Demand, &[&Demand]),
        shares: &impl Deref<Target = Shares<'a>>,
        whole: &impl Deref<Target = Shares<'a>>,
    ) -> Vec<Recipient> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (means, own) = (&self.scheduler.agenda.mean_shares, &offer.role);
        if means.passed_agents.contains(&offer.agent)
            || state.is_excluded(offer.agent)
            || state.holds.values().any(|hold| hold.agents.contains_key(&offer.agent))
        {
            return Vec::new();
        }
        let fits = |it: &Demand| {
            let agent = view.cluster.agents.get(&offer.agent);
            agent.is_some_and(|agent| it.fit(view, agent, &offer.resources, 0).is_ok())
        };
        let behind = means.roles().filter(|role| self.is_behind(shares, job, role));
        let mut roles: Vec<&Role> =
            behind.filter(|role| state.preemptible_priority(role).is_none()).collect();
        if roles.is_empty() || !fits(job) {
            return Vec::new();
        }
        let share = |role: &Role| shares.at_depth(role, 0, Amounts::default());
        roles.sort_by(|one, other| share(one).total_cmp(&share(other)));
        // Equal tasks divide the cluster evenly without this.
        let has_other_size = |role: &Role| {
            let mut own = firsts.iter().filter(|it| it.needs.role == *role && takes_turns(it));
            own.any(|it| shares.cmp_tasks(job.needs.total(), it.needs.total()).is_ne() && fits(it))
        };
        let may_have_work =
            |id: FrameworkId| Some(id) != state.framework && !means.served_frameworks.contains(&id);
        let recipients = roles.into_iter().flat_map(|role| {
            let builtin = state.framework.filter(|_| has_other_size(role));
            // A framework that the allocator ranks first has declined the agent. One with many offers needs no more.
            let is_next = whole.compare(own, Amounts::default(), role).is_le()
                && whole.compare(own, job.needs.total(), role).is_gt();
            let others = is_next.then(|| view.cluster.frameworks.values()).into_iter().flatten();
            let others = others.filter(|it| may_have_work(it.id) && it.wants(role));
            builtin.into_iter().chain(others.map(|it| it.id)).map(|id| uncapped(id, role))
        });
        recipients.take(RECIPIENTS_MAX).collect()
    }

    /// Returns whether a job starts no hold against a rival yet, because that is behind and uses its turn.
    pub(super) fn has_turn(&self, shares: &Shares<'_>, job: &Demand, rival: &Role) -> bool {
        let agenda = &self.scheduler.agenda;
        let can_launch = || {
            let first = agenda.waiting.first_ready(rival).filter(|_| *rival != job.needs.role);
            let first = first.and_then(|it| agenda.waiting.head(it.class));
            first.is_some_and(|(_, it)| takes_turns(&it.demand) && !self.is_limited(&it.demand))
        };
        self.is_behind(&shares, job, rival)
            && !agenda.offer_ages.keeps_offers(self.host.view(), rival)
            && (agenda.mean_shares.is_catching_up(shares, &job.needs.role, rival) || can_launch())
            && !crate::planted("HoldsIgnoreShares")
    }

    /// Returns whether a job's next task would take its role past a rival that it already leads. A service would keep
    /// its share, so it does not wait for the means.
    fn is_behind<'a>(
        &self,
        shares: &impl Deref<Target = Shares<'a>>,
        job: &Demand,
        rival: &Role,
    ) -> bool {
        let own = &job.needs.role;
        matches!(job.workload, Some(Workload::Job(_)))
            && takes_turns(job)
            && self.scheduler.agenda.mean_shares.leads(own, rival)
            && shares.compare(own, job.needs.total(), rival).is_gt()
            && !shares.is_guaranteed(own, rival)
    }
}
