//! Tracks when the running operations must be reconsidered.

use statemachine::Time;

use crate::event::Event;
use crate::model::State;

/// The interval at which running operations are reconsidered without an event.
const INTERVAL_MS: u64 = 1000;

/// When the running operations are reconsidered next.
#[derive(Debug, Default)]
pub(super) struct Review {
    /// Whether the state has changed since the last review.
    is_needed: bool,
    /// The time of the last review that has left operations running.
    at: Option<Time>,
}

impl Review {
    pub(super) fn of(state: &State) -> Self {
        Self { is_needed: !state.operations.running.is_empty(), at: None }
    }

    /// Starts the interval after a review, which at `at` has found running operations.
    pub(super) fn after(at: Option<Time>) -> Self {
        Self { is_needed: false, at }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.is_needed || self.at.is_some_and(|at| at.0.abs_diff(now.0) >= INTERVAL_MS)
    }

    pub(super) fn next_timer(&self) -> Option<Time> {
        self.at.map(|at| at.after_ms(INTERVAL_MS))
    }

    /// Notes a scheduler event. Those of a job's single tasks are too frequent, and conclude no stage.
    pub(super) fn note(&mut self, event: &Event) {
        self.is_needed |= match event {
            Event::OperationStarted { .. } => true,
            Event::AttemptLaunched { .. }
            | Event::AttemptEnded { .. }
            | Event::TaskSlotAdvanced { .. } => false,
            _ => self.at.is_some(),
        };
    }

    /// Notes the events that change which agents exist, are connected or drain.
    pub(super) fn note_cluster_event(&mut self, event: &statemachine::Event) {
        use statemachine::Event as E;
        self.is_needed |= self.at.is_some()
            && matches!(
                event,
                E::AgentRegistered(_)
                    | E::AgentReregistered(_)
                    | E::AgentDisconnected(_)
                    | E::AgentUnreachable(_)
                    | E::AgentUnregistered(_)
                    | E::AgentGone(_)
                    | E::AgentForgotten(_)
                    | E::AgentReactivated(_)
                    | E::AgentDrained(_)
            );
    }
}
