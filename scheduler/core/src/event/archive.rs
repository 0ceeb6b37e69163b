//! Retains the definitions of runs, and the runs that have left their job's history.

use std::sync::Arc;

use statemachine::Time;

use crate::model::{ArchivedRun, Attempt, HISTORY_MAX, Job, JobName, Run, State};

/// The total size of the archived runs of all jobs. The oldest are dropped.
const ARCHIVE_BYTES_MAX: usize = 32 << 20;
/// How long a run stays archived. Agents keep sandboxes as long by default.
const ARCHIVE_MS: u64 = 7 * 86_400_000;

impl Job {
    /// Keeps the current definition for the runs that use it, because it is about to be replaced.
    pub(super) fn retire_definition(&mut self) -> Option<()> {
        let key = self.current_revision()?;
        let revision = self.revisions.get_mut(&key)?;
        (revision.spec, revision.author) = (Some(self.spec.clone()), self.author.clone());
        Some(())
    }

    /// Drops an ended run's reference to its definition.
    fn release(&mut self, key: u64) -> Option<()> {
        let revision = self.revisions.get_mut(&key)?;
        revision.ended = revision.ended.saturating_sub(1);
        if revision.active == 0 && revision.ended == 0 {
            self.revisions.remove(&key);
        }
        Some(())
    }
}

impl State {
    /// Archives a run that has left the history, and drops the archived runs that are too old or too many.
    pub(super) fn archive_run(&mut self, name: &JobName, run: Arc<Run>, now: Time) -> Option<()> {
        run.input.as_ref()?;
        let (job, mut run) = (self.job_mut(name)?, Arc::unwrap_or_clone(run));
        if run.size() > 1 {
            run.results.retain(|it| !Attempt::has_succeeded(it));
        }
        let mut bytes = Vec::new();
        rmp_serde::encode::write_named(&mut bytes, &run).ok()?;
        // A definition that is still current is shared with the whole history.
        let sharers = if job.current_revision() == Some(run.revision) { HISTORY_MAX } else { 1 };
        let weight = bytes.len() + job.spec_of(&run).task.bytes() / sharers;
        let ended_at = run.outcome.map_or(now, |(at, _)| at);
        let archived = ArchivedRun {
            ended_at,
            revision: run.revision,
            weight: weight as u32,
            run: bytes.into(),
        };
        job.archive.insert(run.number, Arc::new(archived));
        self.archived_runs.insert((ended_at, name.clone(), run.number));
        self.archived_run_bytes += weight;
        while let Some((at, name, number)) = self.archived_runs.get_min().cloned()
            && (self.archived_run_bytes > ARCHIVE_BYTES_MAX || now.since_ms(at) > ARCHIVE_MS)
        {
            self.archived_runs.remove_min();
            let job = self.job_mut(&name)?;
            let dropped = job.archive.remove(&number)?;
            job.release(dropped.revision);
            self.archived_run_bytes -= dropped.weight as usize;
        }
        Some(())
    }

    /// Removes a deleted job with its archived runs.
    pub(super) fn terminate_job(&mut self, name: &JobName) -> Option<()> {
        for (number, run) in &self.jobs.remove(name)?.archive {
            self.archived_runs.remove(&(run.ended_at, name.clone(), *number));
            self.archived_run_bytes -= run.weight as usize;
        }
        Some(())
    }
}
