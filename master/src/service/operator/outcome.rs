//! Tracks whether an agent has applied a committed resource operation.

use std::time::Duration;

use statemachine::{AgentId, EventNumber};
use tokio::time::Instant;

use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

/// Interval at which a wait checks that the agent is still registered.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Identifies an operation by its agent and directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OperationRef {
    pub(crate) agent: AgentId,
    pub(crate) directive: EventNumber,
}

/// The progress of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The agent has not confirmed it yet.
    Pending,
    /// The agent has applied it durably.
    Finished,
    /// The agent is unreachable, and will apply it when it returns.
    Unreachable,
    /// The agent was removed, with its resources.
    Gone,
}

impl Outcome {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Finished => "FINISHED",
            Self::Unreachable => "UNREACHABLE",
            Self::Gone => "GONE",
        }
    }

    fn of(master: &Master, target: OperationRef) -> Self {
        if master.committed.load().state.is_directive_discarded(target.agent, target.directive) {
            return Self::Gone;
        }
        if master.confirmed.has(target.agent, target.directive) {
            return Self::Finished;
        }
        match master.committed.state().agents.get(&target.agent) {
            None => Self::Gone,
            Some(agent) if agent.unreachable_since.is_some() => Self::Unreachable,
            Some(_) => Self::Pending,
        }
    }

    /// Waits until the operation is no longer pending, for at most `wait`.
    pub(crate) async fn wait(master: &Master, target: OperationRef, wait: Duration) -> Self {
        let deadline = Instant::now() + wait;
        loop {
            let outcome = Self::of(master, target);
            let leads = matches!(master.leadership.now(), LeaderStatus::Leading(_));
            if outcome != Self::Pending || !leads || Instant::now() >= deadline {
                return outcome;
            }
            master.confirmed.changed(deadline, POLL_INTERVAL).await;
        }
    }
}

/// Formats an operation's name from the agent id and the directive number, as in `7c0e…-S0/42`.
pub(crate) fn name(master: &Master, target: OperationRef) -> String {
    let agent = master.committed.state().agent_text(target.agent);
    format!("{agent}/{}", target.directive)
}

/// Parses the name of an operation that has been issued.
pub(crate) fn read_name(master: &Master, text: &str) -> Option<OperationRef> {
    let state = master.committed.state();
    let (agent, number) = text.rsplit_once('/')?;
    let agent = state.parse_agent(agent).filter(|agent| agent.0 < state.cluster.agents)?;
    let directive = EventNumber(number.parse().ok()?);
    (directive <= state.cluster.events).then_some(OperationRef { agent, directive })
}
