//! Why a task has ended, as a code.

use serde::{Deserialize, Serialize};
use statemachine::{Reason, Source, Status, TaskState};

/// `REASON_CONTAINER_LIMITATION_MEMORY`.
const MEMORY_LIMIT: Reason = Reason(8);
/// `REASON_CONTAINER_LIMITATION_DISK`. With `TASK_DROPPED`, the task has not started.
pub const DISK_LIMIT: Reason = Reason(20);
/// `REASON_AGENT_RESTARTED`.
const AGENT_RESTARTED: Reason = Reason(12);

/// The cause of a task's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// Its process exited, or received a fatal signal.
    Exited,
    /// It was killed because of its health checks.
    Unhealthy,
    /// It was killed for its use of memory.
    OutOfMemory,
    /// It was killed at its job's time limit.
    TimeLimit,
    /// Its agent is gone or unreachable, or its host has rebooted.
    Lost,
    /// Its agent took back the CPUs or the memory that it had borrowed.
    Reclaimed,
    Other,
}

impl EndCause {
    /// Classifies a terminal update by its codes, which agents of every release and of Mesos set.
    pub fn of(status: &Status) -> Self {
        match (status.state, status.reason) {
            (_, Some(MEMORY_LIMIT)) => Self::OutOfMemory,
            (state, Some(super::eviction::PREEMPTED)) if is_loss(state) => Self::Reclaimed,
            (state, reason) if is_loss(state) || reason == Some(AGENT_RESTARTED) => Self::Lost,
            (TaskState::Killed, None) if status.healthy == Some(false) => Self::Unhealthy,
            (_, None) if status.source == Source::Executor => Self::Exited,
            _ => Self::Other,
        }
    }
}

/// The cause of an end in the journal, and whether the stored form has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EndCause", into = "EndCause")]
pub enum KnownCause {
    Recorded(EndCause),
    /// The stored form omits it, and [`crate::stored`] derives it from the other fields.
    Implied(EndCause),
}

impl KnownCause {
    /// The cause of a job's success, which is too frequent to store.
    pub(crate) const SUCCESS: Self = Self::Implied(EndCause::Exited);

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it")]
    pub(crate) fn is_implied(&self) -> bool {
        matches!(self, Self::Implied(_))
    }
}

impl Default for KnownCause {
    fn default() -> Self {
        Self::Implied(EndCause::Other)
    }
}

impl From<EndCause> for KnownCause {
    fn from(cause: EndCause) -> Self {
        Self::Recorded(cause)
    }
}

impl From<KnownCause> for EndCause {
    fn from(known: KnownCause) -> Self {
        let (KnownCause::Recorded(cause) | KnownCause::Implied(cause)) = known;
        cause
    }
}

pub(crate) fn is_loss(state: TaskState) -> bool {
    matches!(
        state,
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator | TaskState::Unreachable
    )
}
