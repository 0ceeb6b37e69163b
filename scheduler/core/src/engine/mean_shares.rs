//! Equalizes the shares of roles over time where the size of a job's tasks keeps them apart at every moment.
//!
//! The allocator prefers the smaller share whatever the size of the next task. A job with large tasks would therefore
//! always round its role's share up. It may pass a rival only while its mean share is not the larger one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use statemachine::allocator::Recipient;
use statemachine::offer::Offer;
use statemachine::{AgentId, Role, Time};

use super::Step;
use super::offers::uncapped;
use crate::model::{Amounts, Workload};
use crate::placement::Demand;
use crate::queue::{Shares, Side};

/// The time that a mean covers at most.
const WINDOW_MS: u64 = 60_000;
/// The factor from which a mean counts as the larger one.
const LEAD: f64 = 1.05;
/// The number of rivals that an offer is passed to.
const RECIPIENTS_MAX: usize = 32;

/// The recent shares of the roles that compete. A new leader starts without them.
#[derive(Debug, Default)]
pub(super) struct MeanShares {
    roles: BTreeMap<Role, BTreeMap<Side, Mean>>,
    sampled_at: Time,
    /// The agents whose offer was passed on, and that have had no launch since. The job uses their next offer.
    passed: BTreeSet<AgentId>,
}

#[derive(Debug, Default)]
struct Mean {
    value: f64,
    span_ms: u64,
    /// It counts until the next sample.
    latest: f64,
}

impl Mean {
    fn of(share: f64) -> Self {
        Self { value: share, span_ms: 0, latest: share }
    }

    fn add(&mut self, elapsed_ms: u64, share: f64) {
        let elapsed_ms = elapsed_ms.min(WINDOW_MS);
        self.span_ms = (self.span_ms + elapsed_ms).min(WINDOW_MS);
        self.value += (self.latest - self.value) * elapsed_ms as f64 / self.span_ms.max(1) as f64;
        self.latest = share;
    }
}

impl MeanShares {
    pub(super) fn note_launch(&mut self, agent: AgentId) {
        self.passed.remove(&agent);
    }

    pub(super) fn note_passed(&mut self, agent: AgentId) {
        self.passed.insert(agent);
    }

    /// Returns whether a role of the built-in scheduler has had a larger share than a rival.
    pub(super) fn leads(&self, role: &Role, rival: &Role) -> bool {
        let [own, theirs] = Side::of_pair(role, rival);
        let mean = |role, side| Some(self.roles.get(role)?.get(&side)?.value);
        mean(role, own).zip(mean(rival, theirs)).is_some_and(|(own, theirs)| own > theirs * LEAD)
            && !crate::planted("LargeTasksRoundUp")
    }

    /// Returns whether a job's next task would take its role past a rival that it already leads.
    pub(super) fn defers<'a>(
        &self,
        shares: &impl Deref<Target = Shares<'a>>,
        job: &Demand,
        rival: &Role,
    ) -> bool {
        let own = &job.needs.role;
        may_wait(job)
            && self.leads(own, rival)
            && shares.compare(own, job.needs.total(), rival).is_gt()
            && !shares.is_guaranteed(own, rival)
    }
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
        let means = &mut self.scheduler.agenda.mean_shares;
        let elapsed_ms = view.now.since_ms(std::mem::replace(&mut means.sampled_at, view.now));
        means.roles.retain(|role, _| roles.contains(role));
        for role in &roles {
            let sides = means.roles.entry(role.clone()).or_default();
            for side in Side::all(role) {
                let share = shares.of(role, side, Amounts::default());
                let known = sides.entry(side).and_modify(|mean| mean.add(elapsed_ms, share));
                known.or_insert_with(|| Mean::of(share));
            }
        }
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
        let (means, own, task) =
            (&self.scheduler.agenda.mean_shares, &offer.role, job.needs.total());
        let fits = |it: &Demand| {
            let agent = view.cluster.agents.get(&offer.agent);
            agent.is_some_and(|agent| it.fit(view, agent, &offer.resources, 0).is_ok())
        };
        if means.passed.contains(&offer.agent)
            || state.is_excluded(offer.agent)
            || state.holds.values().any(|hold| hold.agents.contains_key(&offer.agent))
        {
            return Vec::new();
        }
        let is_behind = |role: &&Role| {
            means.defers(shares, job, role) && state.preemptible_priority(role).is_none()
        };
        let mut roles: Vec<&Role> = means.roles.keys().filter(is_behind).collect();
        if roles.is_empty() || !fits(job) {
            return Vec::new();
        }
        let share = |role: &Role| shares.at_depth(role, 0, Amounts::default());
        roles.sort_by(|one, other| share(one).total_cmp(&share(other)));
        let has_smaller = |role: &Role| {
            let mut own = firsts.iter().filter(|it| it.needs.role == *role && !it.is_preemptible);
            own.any(|it| shares.is_larger(task, it.needs.total()) && fits(it))
        };
        let recipients = roles.into_iter().flat_map(|role| {
            let builtin = state.framework.filter(|_| has_smaller(role));
            // A framework that the allocator ranks first has declined the agent.
            let is_next = whole.compare(own, Amounts::default(), role).is_le();
            let others = is_next.then(|| view.cluster.frameworks.values()).into_iter().flatten();
            let others = others.filter(|it| Some(it.id) != state.framework && it.wants(role));
            builtin.into_iter().chain(others.map(|it| it.id)).map(|id| uncapped(id, role))
        });
        recipients.take(RECIPIENTS_MAX).collect()
    }
}

/// Returns whether work may wait for the mean shares. A service would keep its share, and a gang needs several offers.
fn may_wait(demand: &Demand) -> bool {
    matches!(demand.workload, Some(Workload::Job(_))) && !demand.is_gang && !demand.is_preemptible
}
