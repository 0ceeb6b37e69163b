//! The runs of jobs that a restore has lost. Their tasks continue, and count against the job's concurrency.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use statemachine::agent::Agent;
use statemachine::{Reason, Status, TaskId, TaskKey, TaskState, Time};

use super::history::{follows_restore, is_absent, lost_after, may_have_changed};
use crate::event::Event;
use crate::model::{Job, JobTask, Run, State};

/// Iterates over a job's tasks that belong to none of its runs, each with the run number in its id.
pub(crate) fn stray_attempts<'a>(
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
    let early = tasks.filter(|task| follows_restore(state, task.due));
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
    stray_attempts(state, cluster, &job.name).find_map(|(task, run)| {
        runs.insert(run);
        (runs.len() >= job.spec.concurrency()).then_some(task)
    })
}

/// Returns whether the history that a restore lost may have given up a run's task and launched others in its place: that
/// task's agent is still unreachable, or an index is running that the run has yet to launch.
pub(crate) fn may_have_continued(
    state: &State,
    cluster: &statemachine::State,
    job: &Job,
    run: &Run,
) -> bool {
    if !may_have_changed(state, run.due) {
        return false;
    }
    let mut agents = run.running.values().filter_map(|it| cluster.agents.get(&it.agent));
    let mut tasks =
        stray_attempts(state, cluster, &job.name).filter_map(|(it, _)| JobTask::parse(it));
    agents.any(|it| it.unreachable_since.is_some() && is_absent(state, it))
        || tasks.any(|it| (it.due, it.run) == (run.due, run.number) && it.index >= run.next_index)
}

/// Returns whether a lost history has started the run of a later slot, because its clock was ahead.
pub(crate) fn has_started_early(state: &State, job: &Job, slot: Time) -> bool {
    state.early_runs.contains(&(job.name.clone(), slot))
}

/// Returns the period from a job's overdue slot to the restore. The slots in it may have run after the backup.
pub(crate) fn lost_slots(state: &State, job: &Job, now: Time) -> Option<RangeInclusive<Time>> {
    // A later definition gets its overdue slot, as on any cluster.
    let end = lost_after(state, job.defined_at)
        .filter(|_| !job.spec.is_suspended && !crate::planted("SlotsRepeatedAfterRestore"))?;
    Some(job.next.filter(|it| *it < end.min(now))?..=end)
}

/// Returns when a task ended, if the lost history may have seen that. A restarted agent does not know that time.
pub(crate) fn lost_end(state: &State, launched_at: Time, status: &Status) -> Option<Time> {
    const AGENT_RESTARTED: Reason = Reason(12);
    let end = lost_after(state, launched_at)?;
    let is_unknown = status.reason == Some(AGENT_RESTARTED);
    let at = if is_unknown { status.at.min(Time(end.0.saturating_sub(1))) } else { status.at };
    Some(at.max(launched_at)).filter(|it| *it < end)
}
