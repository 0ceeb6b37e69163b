//! Messages that the leader sends after an event commits. Followers apply the same events and discard the
//! effects.

use std::sync::Arc;

use bytes::Bytes;

use super::agent::Destroyed;
use super::maintenance::InverseOffer;
use super::offer::Offer;
use super::operation::OperationUpdate;
use super::task::{Executor, Task};
use crate::model::agent::lifecycle::Drain;
use crate::types::id::{
    AgentId, EventNumber, ExecutorId, FrameworkId, NamedAgent, OfferId, Session, TaskId,
};
use crate::types::rejection::Rejection;
use crate::types::resources::Resources;
use crate::types::status::{Status, TaskState, UpdateId};

/// A message to send. It is self-contained, except that framework and agent descriptions are read from the state after
/// the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A message to a scheduler; dropped if the session has ended.
    Framework {
        /// The recipient.
        to: FrameworkId,
        /// The recipient's session.
        session: Session,
        /// The message.
        message: FrameworkMessage,
    },
    /// A directive to an agent; dropped if the session has ended.
    Agent {
        /// The recipient.
        to: AgentId,
        /// The recipient's session.
        session: Session,
        /// The directive.
        directive: Directive,
    },
    /// An event for all subscribed operators.
    Operators(OperatorMessage),
}

/// A message to a scheduler (v1 `scheduler::Event`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameworkMessage {
    /// OFFERS.
    Offers(Vec<Arc<Offer>>),
    /// RESCIND.
    Rescinded(OfferId),
    /// `INVERSE_OFFERS`.
    InverseOffers(Vec<InverseOffer>),
    /// `RESCIND_INVERSE_OFFER`.
    InverseRescinded(OfferId),
    /// UPDATE.
    Updated(TaskUpdate),
    /// `UPDATE_OPERATION_STATUS`.
    OperationUpdated(OperationUpdate),
    /// FAILURE of an agent, or of one of its executors with its raw wait status.
    Failed {
        /// The agent.
        agent: AgentId,
        /// The executor and its raw wait status, if only that failed.
        executor: Option<(ExecutorId, i32)>,
    },
    /// MESSAGE from an executor.
    Message {
        /// The executor's agent.
        agent: AgentId,
        /// The executor.
        executor: ExecutorId,
        /// The message body.
        data: Bytes,
    },
    /// ERROR with this text; the stream is closed after it.
    Failure(Arc<str>),
    /// Closes the stream without an event.
    Closed,
}

/// A task status update for a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskUpdate {
    /// The task.
    pub task: TaskId,
    /// The task's agent, if it has one. In a reconciliation response, the agent that the framework named.
    pub agent: Option<NamedAgent>,
    /// The task's custom executor.
    pub executor: Option<ExecutorId>,
    /// The status.
    pub status: Arc<Status>,
}

/// A message to an agent (`agents.proto`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directive {
    /// Launches a task, with its executor if it has one. Numbered by [`Task::launched`].
    Launch(Arc<Task>, Option<Arc<Executor>>),
    /// Launches a non-empty task group. Numbered by the [`Task::launched`] that its tasks share.
    LaunchGroup(Vec<Arc<Task>>, Option<Arc<Executor>>),
    /// Kills a task.
    Kill {
        /// The framework.
        framework: FrameworkId,
        /// The task.
        task: TaskId,
        /// An encoded v1 `KillPolicy`; empty for the task's own.
        policy: Bytes,
        /// The upper bound on the grace period if the agent is draining, in nanoseconds.
        max_grace_ns: Option<u64>,
    },
    /// Acknowledges an update, so that the agent stops retrying it.
    Acknowledge {
        /// The framework's wire id. The framework may have been removed.
        framework: Arc<str>,
        /// The task.
        task: TaskId,
        /// The update.
        update: UpdateId,
    },
    /// A framework's message to an executor.
    Message {
        /// The framework.
        framework: FrameworkId,
        /// The executor.
        executor: ExecutorId,
        /// The message body.
        data: Bytes,
    },
    /// Shuts down an executor.
    ShutdownExecutor {
        /// The framework.
        framework: FrameworkId,
        /// The executor.
        executor: ExecutorId,
        /// The number of the causing event.
        number: EventNumber,
    },
    /// Kills a framework's tasks and executors, and removes it from the agent.
    ShutdownFramework {
        /// The framework's wire id.
        framework: Arc<str>,
        /// The number of the causing event.
        number: EventNumber,
    },
    /// Lists tasks that the master has on the agent. The agent reports those that it lacks as dropped.
    Reconcile {
        /// The framework.
        framework: FrameworkId,
        /// Tasks with the state that the master has.
        tasks: Vec<(TaskId, TaskState)>,
    },
    /// Sends the new `FrameworkInfo` of a framework with tasks on the agent.
    FrameworkChanged(FrameworkId),
    /// Directs a removed agent to kill its tasks and exit.
    Leave {
        /// The reason, for the agent's log.
        reason: Rejection,
    },
    /// Sends the drain state, which the agent only displays. Kills are sent separately.
    Draining(Option<Drain>),
    /// Sends the agent's total resources. The agent creates and removes volumes to match.
    Resources {
        /// The new total.
        total: Resources,
        /// Destroyed volumes that the agent may still have.
        destroyed: Destroyed,
        /// The number of the causing event.
        number: EventNumber,
    },
}

/// An event for operator streams (v1 `master::Event`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorMessage {
    /// `TASK_ADDED`.
    TaskAdded(Arc<Task>),
    /// `TASK_UPDATED`: the task as it is now, and the status that was forwarded.
    TaskUpdated(Arc<Task>, Arc<Status>),
    /// `FRAMEWORK_ADDED`.
    FrameworkAdded(FrameworkId),
    /// `FRAMEWORK_UPDATED`.
    FrameworkUpdated(FrameworkId),
    /// `FRAMEWORK_REMOVED`: the framework's final state.
    FrameworkRemoved(Arc<super::framework::Framework>),
    /// `AGENT_ADDED`.
    AgentAdded(AgentId),
    /// `AGENT_REMOVED`.
    AgentRemoved(AgentId),
}

impl Task {
    /// Returns the update that sends `status` to the task's framework.
    pub(crate) fn message(&self, status: &Arc<Status>) -> FrameworkMessage {
        FrameworkMessage::Updated(TaskUpdate {
            task: self.key.task.clone(),
            agent: Some(self.agent.into()),
            executor: self.executor.clone(),
            status: status.clone(),
        })
    }
}
