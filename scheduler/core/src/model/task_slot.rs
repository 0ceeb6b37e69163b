//! The indexes that are committed to a running task of an array, which its agent starts without asking.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, TaskId, TaskState, Time};
use task_slots::Usage;

use super::job::{Attempt, AttemptEnd, Run, Verdict};
use crate::template::is_default;

/// The message of an index that has succeeded, as the agent words it for a task.
const SUCCESS: &str = "Command exited with status 0";

/// A task that has run its own index, and runs further ones. It belongs to the attempt that started last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSlot {
    /// The number of indexes that it ran before that attempt.
    pub position: u32,
    /// The indexes that follow, in order. They may have started since the agent's last report.
    pub queued: Vec<u32>,
    /// When its task was launched.
    pub opened_at: Time,
    /// Whether that attempt is known to be its last.
    pub is_closed: bool,
}

/// What a task slot has done since the last event about it, and what is committed to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    pub task: TaskId,
    pub agent: AgentId,
    /// The index that had started last.
    pub index: u32,
    /// The queued indexes that have started. Each started because the one before it had succeeded.
    #[serde(default, skip_serializing_if = "is_default")]
    pub started: Vec<u32>,
    /// When the last of them started.
    pub started_at: Time,
    /// The indexes that are added to its queue.
    #[serde(default, skip_serializing_if = "is_default")]
    pub queued: Vec<u32>,
    /// Whether it starts no further index. The rest of its queue returns to the run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_closed: bool,
    /// Whether it has indexes from a history that a restore lost, which interrupts the run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_ahead: bool,
    /// The usage of the last of the indexes that have succeeded, in order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub usage: Vec<Usage>,
}

impl Advance {
    /// Returns the attempt of one of [`Self::started`].
    pub fn attempt(&self, index: u32) -> Attempt {
        first_attempt(self.task.clone(), self.agent, index, self.started_at)
    }

    /// Returns the end of each index that has succeeded.
    pub fn success(&self) -> AttemptEnd {
        let (state, verdict) = (TaskState::Finished, Verdict::Succeeded);
        AttemptEnd::new(self.started_at, state, SUCCESS.into(), verdict)
    }

    /// Iterates over the usage of each of [`Self::succeeded`].
    pub fn usages(&self) -> impl Iterator<Item = Option<Usage>> {
        let unknown = self.started.len().saturating_sub(self.usage.len());
        std::iter::repeat_n(None, unknown).chain(self.usage.iter().copied().map(Some))
    }

    /// Iterates over the indexes that have succeeded.
    pub fn succeeded(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.index).chain(self.started.iter().copied()).take(self.started.len())
    }
}

fn first_attempt(task: TaskId, agent: AgentId, index: u32, launched_at: Time) -> Attempt {
    let (number, failures, end, is_evacuated, slot) = (0, 0, None, false, None);
    Attempt { index, number, failures, task, agent, launched_at, end, is_evacuated, slot }
}

impl Attempt {
    /// Returns the entry of [`Run::retries`] for an index that was queued in the slot of `task`, and did not start.
    pub fn unstarted(task: &str, agent: AgentId, index: u32) -> Self {
        let (state, verdict) = (TaskState::Staging, Verdict::Displaced);
        let end = AttemptEnd::new(Time(0), state, Arc::default(), verdict);
        let task = task_slots::task_of_index(task, index).into();
        Self { end: Some(end), ..first_attempt(task, agent, index, Time(0)) }
    }

    /// Returns whether it only stands for an index that a task slot has returned.
    pub fn is_unstarted(&self) -> bool {
        self.end.as_ref().is_some_and(|it| it.state == TaskState::Staging)
    }

    /// Returns its task slot if that may have started a further index.
    pub fn open_slot(&self) -> Option<&TaskSlot> {
        self.slot.as_deref().filter(|it| !it.is_closed)
    }
}

impl Run {
    /// Iterates over the indexes that a task slot can take: those that others have returned, and then the fresh ones.
    pub fn unstarted(&self) -> impl Iterator<Item = u32> {
        let displaced = self.retries.range(..(Time(1), 0)).map(|(_, it)| it);
        displaced.filter(|it| it.is_unstarted()).map(|it| it.index).chain(self.fresh())
    }
}
