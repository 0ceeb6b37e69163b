//! The tasks of runs that a restore has lost. They continue, and count against their job's concurrency.

use std::collections::BTreeSet;

use statemachine::agent::Agent;
use statemachine::{TaskId, TaskKey, TaskState};

use crate::event::Event;
use crate::model::{Job, JobTask, Run, State};

/// Iterates over a job's tasks that belong to none of its runs, each with the run number in its id.
pub(crate) fn strays<'a>(
    state: &'a State,
    cluster: &'a statemachine::State,
    job: &'a str,
) -> impl Iterator<Item = (&'a TaskId, u64)> {
    // An id starts with its due time, so the tasks of later runs are not visited.
    let early = state.early_runs.iter().filter(move |(name, _)| **name == *job);
    let ids = state.restored_at.map(JobTask::ids_due_before).into_iter();
    let ids = ids.chain(early.map(|(_, due)| JobTask::ids_due_at(*due))).flatten();
    let ranges = ids.filter_map(|it| {
        let key = |task| Some(TaskKey { framework: state.framework?, task });
        Some(key(it.start)?..key(it.end)?)
    });
    ranges.flat_map(|it| cluster.tasks.range(it)).filter_map(move |(key, task)| {
        let run = JobTask::parse(&key.task).filter(|it| it.job == job)?.run;
        let is_over = task.state.is_terminal() || task.state == TaskState::Unreachable;
        (!is_over && !state.owners.contains_key(&key.task)).then_some((&key.task, run))
    })
}

/// Returns the events that record the lost runs of an agent's tasks that are due after the restore. Only a clock that was
/// ahead can have started them.
pub(crate) fn early_runs(state: &State, agent: &Agent) -> Vec<Event> {
    let own = agent.tasks.iter().filter(|key| Some(key.framework) == state.framework);
    let tasks = own.filter_map(|key| JobTask::parse(&key.task));
    let early = tasks.filter(|task| state.restored_at.is_some_and(|at| task.due >= at));
    let lost = early.filter(|task| {
        state.jobs.get(task.job).and_then(|it| it.run(task.run)).is_none_or(|it| it.due != task.due)
    });
    let runs: BTreeSet<_> = lost.map(|task| (task.job.into(), task.due)).collect();
    let new = runs.into_iter().filter(|run| !state.early_runs.contains(run));
    new.map(|(job, due)| Event::EarlyRunAdopted { job, due }).collect()
}

/// Returns one of a job's stray tasks, if they leave no room for another run.
pub(crate) fn blocking_stray<'a>(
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

/// Returns whether the history that a restore lost may have given up a run's task and launched others in its place: that
/// task's agent is still unreachable, or an index is running that the run has yet to launch.
pub(super) fn may_have_continued(
    state: &State,
    cluster: &statemachine::State,
    job: &Job,
    run: &Run,
) -> bool {
    let Some(restored_at) = state.restored_at.filter(|it| run.due < *it) else { return false };
    let mut agents = run.running.values().filter_map(|it| cluster.agents.get(&it.agent));
    let mut tasks = strays(state, cluster, &job.name).filter_map(|(it, _)| JobTask::parse(it));
    agents.any(|it| it.unreachable_since.is_some() && it.is_absent_since(restored_at))
        || tasks.any(|it| (it.due, it.run) == (run.due, run.number) && it.index >= run.next_index)
}
