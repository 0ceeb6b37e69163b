//! The tasks of runs that a restore has lost. They continue, and count against their job's concurrency.

use std::collections::BTreeSet;

use statemachine::{TaskId, TaskKey, TaskState};

use crate::model::{Job, JobTask, State};

/// Iterates over a job's tasks that belong to none of its runs, each with the run number in its id.
pub(crate) fn strays<'a>(
    state: &'a State,
    cluster: &'a statemachine::State,
    job: &'a str,
) -> impl Iterator<Item = (&'a TaskId, u64)> {
    // An id starts with its due time, so the tasks of later runs are not visited.
    let ranges = state.framework.zip(state.restored_at).into_iter().flat_map(|(framework, at)| {
        let key = move |task| TaskKey { framework, task };
        JobTask::ids_due_before(at).map(|it| key(it.start)..key(it.end))
    });
    ranges.flat_map(|it| cluster.tasks.range(it)).filter_map(move |(key, task)| {
        let run = JobTask::parse(&key.task).filter(|it| it.job == job)?.run;
        let is_over = task.state.is_terminal() || task.state == TaskState::Unreachable;
        (!is_over && !state.owners.contains_key(&key.task)).then_some((&key.task, run))
    })
}

/// Returns one of a job's stray tasks, if they leave no room for another run.
pub fn blocking_stray<'a>(
    state: &'a State,
    cluster: &'a statemachine::State,
    job: &'a Job,
) -> Option<&'a TaskId> {
    let mut runs = BTreeSet::new();
    strays(state, cluster, &job.name).find_map(|(task, run)| {
        runs.insert(run);
        (runs.len() >= job.spec.concurrency()).then_some(task)
    })
}
