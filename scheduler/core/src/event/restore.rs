//! Marks the runs that may have continued in the history that a restore lost.

use std::sync::Arc;

use statemachine::{TaskState, Time};

use crate::model::{AttemptEnd, JobName, Run, State};

impl State {
    /// A run that waited for anything but its tasks may have launched more of them since the backup.
    pub(super) fn note_restore(&mut self, at: Time) {
        self.restored_at = Some(at);
        self.early_runs = self.early_runs.iter().filter(|(_, due)| *due >= at).cloned().collect();
        for job in self.jobs.clone().values() {
            let could_launch = |run: &&Arc<Run>| {
                let has_room = run.running.len()
                    < job.parallelism_of(run).max(job.spec_of(run).parallelism as usize);
                let has_slots = run.running.values().any(|it| it.open_slot().is_some());
                run.due < at && run.has_work() && (has_room || has_slots)
            };
            for run in job.active.values().filter(could_launch) {
                self.interrupt(&job.name, run.number);
            }
        }
    }

    /// A task from before the restore that is gone, or whose agent is, may have finished, and its successors too. So may
    /// those of a task that had already terminated: the lost history may have recorded that.
    pub(super) fn note_lost_end(
        &mut self,
        job: &JobName,
        (run, index): (u64, u32),
        end: &AttemptEnd,
    ) -> Option<()> {
        let attempt = self.jobs.get(job)?.active.get(&run)?.running.get(&index)?;
        let is_unknown = matches!(
            end.state,
            TaskState::Gone
                | TaskState::GoneByOperator
                | TaskState::Lost
                | TaskState::Dropped
                | TaskState::Unreachable
        );
        let restored_at = self.restored_at?;
        (attempt.launched_at < restored_at && (is_unknown || end.at < restored_at)).then_some(())?;
        self.interrupt(job, run)
    }

    pub(super) fn interrupt(&mut self, job: &JobName, run: u64) -> Option<()> {
        self.run_mut(job, run)?.is_interrupted = true;
        Some(())
    }
}
