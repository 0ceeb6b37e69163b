//! Averages the shares of the roles that compete, and records which offers were passed to rivals in vain.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, FrameworkId, Role, Time};

use crate::model::Amounts;
use crate::queue::{Shares, Side};

/// The time that a mean covers at most.
const WINDOW_MS: u64 = 60_000;
/// The factor from which a mean counts as the larger one.
const LEAD: f64 = 1.05;

/// The recent shares of roles. A new leader starts without them.
#[derive(Debug, Default)]
pub(super) struct MeanShares {
    roles: BTreeMap<Role, BTreeMap<Side, Mean>>,
    sampled_at: Time,
    /// The agents whose offer was passed on, and that have had no launch since. The job uses their next offer.
    pub(super) passed_agents: BTreeSet<AgentId>,
    /// The other frameworks that were passed an offer, and have launched nothing since. They may have no work.
    pub(super) served_frameworks: BTreeSet<FrameworkId>,
}

#[derive(Debug)]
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
    /// Adds the current shares of these roles, and drops the means of all others.
    pub(super) fn sample(&mut self, shares: &Shares<'_>, roles: &BTreeSet<Role>, now: Time) {
        let elapsed_ms = now.since_ms(std::mem::replace(&mut self.sampled_at, now));
        self.roles.retain(|role, _| roles.contains(role));
        for role in roles {
            let sides = self.roles.entry(role.clone()).or_default();
            for side in Side::all(role) {
                let share = shares.of(role, side, Amounts::default());
                let known = sides.entry(side).and_modify(|mean| mean.add(elapsed_ms, share));
                known.or_insert_with(|| Mean::of(share));
            }
        }
    }

    pub(super) fn note_launch(&mut self, framework: FrameworkId, agent: AgentId) {
        self.passed_agents.remove(&agent);
        self.served_frameworks.remove(&framework);
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.keys()
    }

    /// Returns whether a role of the built-in scheduler has had a larger share than a rival.
    pub(super) fn leads(&self, role: &Role, rival: &Role) -> bool {
        self.pair(role, rival).is_some_and(|(own, theirs)| own.value > theirs.value * LEAD)
            && !crate::planted("LargeTasksRoundUp")
    }

    /// Returns whether a rival's share has reached a role's mean. Any lead then ends within the window.
    pub(super) fn is_catching_up(&self, shares: &Shares<'_>, role: &Role, rival: &Role) -> bool {
        let share = shares.of(rival, Side::of_pair(role, rival)[1], Amounts::default());
        self.pair(role, rival).is_some_and(|(own, _)| share >= own.value)
    }

    fn pair(&self, role: &Role, rival: &Role) -> Option<(&Mean, &Mean)> {
        let [own, theirs] = Side::of_pair(role, rival);
        Some((self.roles.get(role)?.get(&own)?, self.roles.get(rival)?.get(&theirs)?))
    }
}
