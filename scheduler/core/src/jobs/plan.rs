//! Computes the next steps of one job from the two states and the time.

use std::sync::Arc;

use statemachine::{TaskId, TaskState, Time};

use super::trigger::{fire, skip_until};
use crate::event::Event;
use crate::host::View;
use crate::model::{Attempt, Job, Overlap, Run, RunOutcome, State, Verdict};
use crate::placement::Demand;

/// The number of due retries among which a launch seeks one that failed on another agent.
const RETRIES_SEARCHED_MAX: usize = 256;

/// What a job needs now. After `events` it is planned again.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) events: Vec<Event>,
    pub(crate) kill: Vec<TaskId>,
    /// The tasks on unreachable agents that are no longer awaited.
    pub(crate) abandon: Vec<TaskId>,
    /// When the plan changes without any event.
    pub(crate) wake: Option<Time>,
}

impl Plan {
    /// Returns whether a time has come, and otherwise wakes the job then.
    fn reached(&mut self, at: Time, now: Time) -> bool {
        if at > now {
            self.wake = Some(self.wake.map_or(at, |it| it.min(at)));
        }
        at <= now
    }
}

pub(crate) fn plan(state: &State, view: View<'_>, job: &Job) -> Plan {
    let mut plan = Plan::default();
    for run in job.active.values() {
        let is_complete = run.retries.is_empty() && run.next_index >= run.count;
        if run.running.is_empty() && (is_complete || run.stopping.is_some() || run.is_interrupted) {
            let own = if run.failed > 0 { RunOutcome::Failed } else { RunOutcome::Succeeded };
            let stopping = run.stopping.or((!is_complete).then_some(RunOutcome::Cancelled));
            let outcome = stopping.filter(|_| run.succeeded < run.count).unwrap_or(own);
            plan.events.push(Event::RunEnded { job: job.name.clone(), run: run.number, outcome });
        }
        for attempt in run.running.values() {
            watch(&mut plan, (state, view), (job, run), attempt);
        }
        if let Some(((at, _), _)) = run.retries.range((view.now.after_ms(1), 0)..).next() {
            plan.reached(*at, view.now);
        }
    }
    if let Some(next) = job.next {
        plan.reached(next, view.now);
    }
    if job.is_removed && job.active.is_empty() {
        plan.events.push(Event::JobTerminated { job: job.name.clone() });
    } else if plan.events.is_empty() {
        let restored_at =
            state.restored_at.filter(|_| !crate::planted("SlotsRepeatedAfterRestore"));
        let skipped = restored_at.and_then(|at| skip_until(job, at, view.now));
        plan.events = skipped.map_or_else(|| fire(job, view.now), |it| vec![it]);
    }
    plan
}

fn watch(
    plan: &mut Plan,
    (state, view): (&State, View<'_>),
    (job, run): (&Job, &Run),
    attempt: &Attempt,
) {
    let agent = view.cluster.agents.get(&attempt.agent);
    let limit = job.spec.time_limit_ms.map(|it| attempt.launched_at.after_ms(it));
    // Looking up the task is most of the cost of planning a large array.
    let is_undisturbed = agent
        .is_some_and(|it| it.is_reachable() && it.connection.is_connected() && it.drain.is_none());
    if is_undisturbed
        && run.stopping.is_none()
        && limit.is_none_or(|it| !plan.reached(it, view.now))
    {
        return;
    }
    let Some(task) = state.task(view.cluster, &attempt.task) else { return };
    // A drain lets the task finish, for at most its maximum grace period.
    let drain = agent.and_then(|it| it.drain.as_ref()).filter(|it| it.runs());
    let drain =
        drain.and_then(|it| Some(view.timeout(it.started_at, it.max_grace_ns? / 1_000_000)));
    let is_evacuated = drain.is_some_and(|it| plan.reached(it, view.now));
    let must_stop = is_evacuated
        || run.stopping.is_some()
        || limit.is_some_and(|it| plan.reached(it, view.now));
    if task.state == TaskState::Unreachable {
        let since = agent.and_then(|it| it.unreachable_since).unwrap_or_default();
        if must_stop || plan.reached(view.timeout(since, job.spec.unreachable_ms), view.now) {
            plan.abandon.push(attempt.task.clone());
        }
    } else if must_stop && task.kill.is_none() {
        plan.kill.push(attempt.task.clone());
        if is_evacuated && !attempt.is_evacuated && view.has_workloads_level() {
            let (job, index, task) = (job.name.clone(), attempt.index, attempt.task.clone());
            plan.events.push(Event::AttemptEvacuated { job, run: run.number, index, task });
        }
    }
}

/// Iterates over the runs that may launch tasks, with the number that each may launch now.
fn launchable(job: &Job, now: Time) -> impl Iterator<Item = (&Arc<Run>, usize)> {
    let runs =
        job.active.values().take(if job.spec.overlap == Overlap::Allow { usize::MAX } else { 1 });
    runs.filter(|it| it.stopping.is_none() && !it.is_interrupted).map(move |run| {
        let room = (job.spec.parallelism as usize).saturating_sub(run.running.len());
        let fresh = run.count.saturating_sub(run.next_index) as usize;
        let due =
            run.retries.keys().take_while(|(at, _)| *at <= now).take(room.saturating_sub(fresh));
        (run, room.min(fresh + due.count()))
    })
}

/// Returns the tasks of a job that wait for an agent.
pub fn demand(state: &crate::model::State, view: View<'_>, job: &Job) -> Option<Demand> {
    let count = launchable(job, view.now).map(|(_, count)| count).sum();
    let task = &job.spec.task;
    let mut demand = (count > 0).then(|| Demand::new(task.needs.clone(), task.priority, count))?;
    demand.requirements = crate::placement::Requirement::of(&task.template);
    demand.require_network(state, &task.template);
    demand.site = crate::volumes::site(state, view, task);
    if !task.needs.constraints.is_empty() {
        for attempt in job.active.values().flat_map(|it| it.running.values()) {
            demand.spread.add(view, &task.needs.constraints, attempt.agent, false);
        }
    }
    Some(demand)
}

/// Returns the run and the attempt to launch next on an agent. Retries go first, except on the agent where they
/// failed.
pub(crate) fn next_attempt(
    job: &Job,
    agent: statemachine::AgentId,
    now: Time,
) -> Option<(Arc<Run>, Attempt)> {
    let (run, _) = launchable(job, now).find(|(_, count)| *count > 0)?;
    let due = || run.retries.iter().take_while(|((at, _), _)| *at <= now).map(|(_, it)| it);
    let elsewhere = due().take(RETRIES_SEARCHED_MAX).find(|it| it.agent != agent);
    let earlier = elsewhere.or_else(|| due().next().filter(|_| run.next_index >= run.count));
    let (index, number, failures) = earlier.map_or((run.next_index, 0, 0), |it| {
        let is_displaced = it.end.as_ref().is_some_and(|end| end.verdict == Verdict::Displaced);
        (it.index, it.number + 1, it.failures + u32::from(!is_displaced))
    });
    // Chronos's ids end with the run's arguments instead, which need not be a valid file name.
    let task = format!("ct:{}:{number}:{}:{}.{index}", run.due.0, job.name, run.number).into();
    Some((
        run.clone(),
        Attempt {
            index,
            number,
            failures,
            task,
            agent,
            launched_at: now,
            end: None,
            is_evacuated: false,
        },
    ))
}
