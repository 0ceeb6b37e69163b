//! Postpones placement while a launch hook has not responded, as a framework's ACCEPT waits for it.
//!
//! Nothing is recorded for a postponed launch. The scheduler keeps its offer, and later decides again with the same
//! random values, so that it arrives at the task that the hook has seen.

use statemachine::AgentId;

use super::Step;
use super::matcher::Match;
use super::postponed::{POLL_MS, Postponed};
use crate::model::{JobName, Workload};
use crate::placement::Allocation;

impl Step<'_> {
    pub(super) fn awaits_hooks(&self) -> bool {
        self.host.view().wire.awaits_hooks()
    }

    pub(super) fn may_launch(&self) -> bool {
        !self.host.is_full() && !self.awaits_hooks()
    }

    /// Returns a random value for the choice of agents and ports.
    pub(super) fn placement_seed(&mut self) -> u64 {
        self.scheduler.agenda.postponed.seed.unwrap_or_else(|| self.host.random())
    }

    /// Starts, extends or ends the wait, at the end of a round.
    pub(super) fn follow_hooks(&mut self) {
        if self.awaits_hooks() {
            let (seed, poll_at) = (self.placement_seed(), self.now().after_ms(POLL_MS));
            let postponed = &mut self.scheduler.agenda.postponed;
            (postponed.seed, postponed.poll_at) = (Some(seed), Some(poll_at));
        } else if self.scheduler.agenda.waiting.is_empty() {
            self.scheduler.agenda.postponed = Postponed::default();
        } else {
            self.scheduler.agenda.postponed.poll_at = None;
        }
    }

    /// Calls the hooks for a job's next task, or for its whole gang.
    pub(super) fn call_hooks<'a>(
        &self,
        name: &JobName,
        tasks: impl Iterator<Item = (AgentId, &'a Allocation)>,
    ) {
        let view = self.host.view();
        for (rank, (agent, allocation)) in (0..).zip(tasks) {
            self.render_attempt(name, (rank, agent), allocation, |launch| {
                view.wire.call_hooks(view.cluster, launch);
            });
        }
    }

    /// Calls the hooks for the gangs that are formed, because those cannot be postponed in part.
    pub(super) fn call_hooks_for_gangs(&self, matches: &[Match]) {
        for name in self.scheduler.agenda.formations.keys() {
            let job = &Workload::Job(name.clone());
            let tasks = matches.iter().flat_map(|matched| {
                let own =
                    matched.placements.iter().filter(move |placement| placement.workload == *job);
                own.map(move |placement| (matched.offer.agent, &placement.allocation))
            });
            self.call_hooks(name, tasks);
        }
    }
}
