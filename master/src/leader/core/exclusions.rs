//! Journals the faults that agents report, and passes faults and claims to the allocator.

use scheduler_core::HEALTH_CAUSE;
use statemachine::allocator::{Exclusion, Exclusions};
use statemachine::{Command, Context, Decision, Time};

use super::{Caller, Core, Iteration};

impl<T> Core<T> {
    /// Reads the agents' reports when one has changed or an agent has registered, and before each full cycle.
    pub(super) fn follow_health(&mut self, turn: &mut Iteration<T>) {
        let has_registration = || turn.records.iter().any(|it| it.cause == "RegisterAgent");
        if !(self.faults.take_change() || self.next_allocation <= turn.now || has_registration()) {
            return;
        }
        let reported = self.faults.by_agent(&self.state, turn.now);
        if !reported.is_empty() || !self.scheduler.state().faults.is_empty() {
            self.with_scheduler(turn, |scheduler, host| {
                host.begin(HEALTH_CAUSE, Caller::default());
                scheduler.record_health(host, &reported);
            });
        }
        self.reported = reported;
    }

    /// Returns the journaled exclusions and the reported faults. While the scheduler runs, its claims are absent, so
    /// that it can take the offer of an agent that it has claimed.
    pub(super) fn exclusions(&self) -> Exclusions {
        let mut exclusions =
            self.step_exclusions.clone().unwrap_or_else(|| self.scheduler.state().exclusions());
        exclusions.extend(self.reported.iter().map(|(agent, fault)| (*agent, fault.exclusion())));
        if self.is_undiscoverable {
            let exclusion = Exclusion::unhealthy("it cannot discover the leader".into());
            let agents = self.state.agents.values().filter(|it| it.description.is_apache_mesos());
            exclusions.extend(agents.map(|it| (it.id, exclusion.clone())));
        }
        exclusions
    }

    /// Decides a command that makes offers. Returns `None` for any other command.
    pub(super) fn decide_cycle(
        &mut self,
        now: Time,
        seed: u64,
        command: &Command,
    ) -> Option<Decision> {
        let is_cycle = matches!(command, Command::Allocate(_) | Command::ProposeOffers(_));
        let exclusions = is_cycle.then(|| self.exclusions())?;
        let context = Context { now, seed, principal: None, settings: self.settings.clone() };
        exclusions.decide(&mut self.state, &context, command)
    }
}
