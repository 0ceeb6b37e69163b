//! Schedules the pruning of completed tasks and frameworks.

use super::State;
use crate::model::settings::Retention;
use crate::model::task::Task;
use crate::types::deadline::Deadline;
use crate::types::time::Time;

/// The maximum number of pruning rounds per retention period. Each round scans all frameworks.
const ROUNDS_PER_AGE: u64 = 64;

/// The minimum interval between pruning rounds.
const ROUND_MIN_MS: u64 = 1000;

/// Returns when a task completed. Tasks from before that was recorded use their launch time.
pub(crate) fn completion_time(task: &Task) -> Time {
    task.completed_at.unwrap_or(task.launched_at)
}

impl State {
    /// Schedules pruning for an item that completed at `at`, unless pruning is already scheduled.
    pub(crate) fn note_history(&mut self, at: Time, age_ms: Option<u64>) {
        if let (Some(age_ms), None) = (age_ms, self.cluster.forgets_at) {
            self.set_pruning_deadline(Some(at.after_ms(age_ms)));
        }
    }

    /// Schedules the next pruning round.
    pub(crate) fn schedule_pruning(&mut self, now: Time) {
        let Retention { completed_task_age_ms, completed_framework_age_ms, .. } =
            self.cluster.retention;
        let task = completed_task_age_ms.and_then(|age_ms| {
            let oldest = self.frameworks.values().filter_map(|it| it.completed.front());
            Some((oldest.map(|task| completion_time(task)).min()?, age_ms))
        });
        let framework = completed_framework_age_ms
            .and_then(|age_ms| Some((self.completed_frameworks.front()?.ended_at, age_ms)));
        let due = |(completion_time, age_ms): (Time, u64)| {
            let round_ms = (age_ms / ROUNDS_PER_AGE).max(ROUND_MIN_MS);
            completion_time.after_ms(age_ms).max(now.after_ms(round_ms))
        };
        self.set_pruning_deadline([task, framework].into_iter().flatten().map(due).min());
    }

    fn set_pruning_deadline(&mut self, at: Option<Time>) {
        if let Some(before) = std::mem::replace(&mut self.cluster.forgets_at, at) {
            self.deadlines.remove(&(before, Deadline::HistoryForgotten));
        }
        self.deadlines.extend(at.map(|at| (at, Deadline::HistoryForgotten)));
    }
}
