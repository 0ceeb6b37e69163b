//! Finds what a job or one of its runs waits for.

use super::plan::{demand, head};
use crate::host::View;
use crate::model::{Job, Run, State};
use crate::preemption::explain_wait;
use crate::volumes::restore::blocking_stray;
use crate::waits::Wait;

/// Returns why the next task of a job is not launched. If it waits for an agent, this evaluates every agent.
pub fn job_wait(state: &State, view: View<'_>, job: &Job) -> Option<Wait> {
    if let Some(task) = blocking_stray(state, view.cluster, job) {
        return Some(Wait::StrayTask { job: job.name.clone(), task: task.clone() });
    }
    demand(state, view, job)
        .map(|demand| Wait::Placement(explain_wait(state, view, &demand).into(), None))
        .or_else(|| job.started().find_map(|run| pause(job, run)))
}

/// Returns why a run launches no task.
pub fn run_wait(state: &State, view: View<'_>, job: &Job, run: &Run) -> Option<Wait> {
    if head(job, view.now).is_some_and(|head| head.number == run.number) {
        return job_wait(state, view, job);
    }
    pause(job, run).or_else(|| {
        let first =
            *job.active.keys().next().filter(|_| run.outcome.is_none() && run.is_queued())?;
        let count = job.active.range(..run.number).count();
        (count > 0).then_some(Wait::EarlierRuns { first, count })
    })
}

fn pause(job: &Job, run: &Run) -> Option<Wait> {
    (run.parallelism == Some(0) && run.outcome.is_none())
        .then(|| Wait::Paused { job: job.name.clone(), run: run.number })
}
