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

pub(super) fn is_loss(state: TaskState) -> bool {
    matches!(
        state,
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator | TaskState::Unreachable
    )
}
