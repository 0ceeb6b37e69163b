//! Computes the next steps of one job from the two states and the time.

use std::sync::Arc;

use platform_state::images::Reference;
use statemachine::{TaskId, TaskState, Time};

use super::gang;
use super::trigger::{fire, skip_lost};
use crate::event::Event;
use crate::host::View;
use crate::model::{
    Attempt, Images, Job, JobSpec, Overlap, Run, RunOutcome, State, Verdict, Workload,
};
use crate::placement::{Demand, Requirement, evacuation_of};
use crate::volumes::rehearsal::is_withheld;
use crate::volumes::restore::{blocking_stray, may_have_continued, stray_attempts};

/// The number of due retries among which a launch seeks one that failed on another agent.
const RETRIES_SEARCHED_MAX: usize = 256;
/// The number of a job's queued runs that wait for agents at a time. No decision visits the others.
const QUEUE_WINDOW: usize = 256;
/// The number of events after which a plan leaves the remaining runs to the next.
const EVENTS_MAX: usize = 500;
/// The interval at which a job with stray tasks is planned. No run reports their end.
const STRAY_CHECK_MS: u64 = 1000;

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
    for run in job.started() {
        if plan.events.len() >= EVENTS_MAX {
            break;
        }
        if !run.is_interrupted && may_have_continued(state, view.cluster, job, run) {
            plan.events.push(Event::RunInterrupted { job: job.name.clone(), run: run.number });
        }
        plan.events.extend(conclusion(job, run));
        let spec = job.spec_of(run);
        if plan.events.is_empty()
            && run.stopping.is_none()
            && is_withheld(state, &spec.task.template, run.due)
        {
            let outcome = RunOutcome::Cancelled;
            plan.events.push(Event::RunStopped { job: job.name.clone(), run: run.number, outcome });
        }
        let is_gang = spec.policy.is_gang;
        let is_stopping = run.stopping.is_some()
            || is_gang && (gang::is_broken(state, run) || gang::is_complete(spec, run));
        for attempt in
            run.running.values().filter(|it| !is_gang || run.gang_end(it.index).is_none())
        {
            watch(&mut plan, (state, view), (job, spec, run), attempt, is_stopping);
        }
        plan.events.extend(gang::ends(job, run, view.now));
        if let Some(((at, _), _)) = run.retries.range((view.now.after_ms(1), 0)..).next() {
            plan.reached(*at, view.now);
        }
    }
    if plan.events.is_empty() && job.specs().any(|spec| spec.tagged_image().is_some()) {
        plan.events
            .extend(launchable(job, view.now).filter_map(|(run, _)| pin_image(state, job, run)));
    }
    if let Some(next) = job.next {
        plan.reached(next, view.now);
    }
    for (task, _) in stray_attempts(state, view.cluster, &job.name) {
        plan.reached(view.now.after_ms(STRAY_CHECK_MS), view.now);
        if job.is_removed || job.spec.overlap == Overlap::Replace && head(job, view.now).is_some() {
            plan.kill.push(task.clone());
        }
    }
    if job.is_removed && job.active.is_empty() {
        plan.events.push(Event::JobTerminated { job: job.name.clone() });
    } else if plan.events.is_empty() {
        let skipped = skip_lost(state, job, view.now);
        plan.events = skipped.map_or_else(|| fire(state, job, view), |it| vec![it]);
    }
    plan
}

/// Returns the event that makes all tasks of a run that is about to start use one image.
fn pin_image(state: &State, job: &Job, run: &Run) -> Option<Event> {
    let spec = job.spec_of(run);
    let is_new = run.started_at.is_none() && run.awaits_image.is_none() && run.input.is_some();
    // A repeat of one index also records its image, which may differ from that of the other indexes.
    let name =
        spec.tagged_image().filter(|_| is_new && (run.count > 1 || spec.retry.retries > 0))?;
    let pushed = Reference::of_image(name).and_then(|tag| state.platform.images.resolve(tag));
    let images =
        Images(pushed.iter().map(|(id, _)| (name.into(), id.to_string().into())).collect());
    Some(Event::RunImageChanged {
        job: job.name.clone(),
        run: run.number,
        awaits: images.is_empty(),
        images,
    })
}

/// Returns the event that ends a run without tasks and work, or that stops one with too many failures.
fn conclusion(job: &Job, run: &Run) -> Option<Event> {
    let (has_work, is_stopped) = (run.has_work(), run.stopping.is_some() || run.is_interrupted);
    if run.running.is_empty() && (!has_work || is_stopped) {
        let own = if run.failed > 0 { RunOutcome::Failed } else { RunOutcome::Succeeded };
        let stopping = run.stopping.or(has_work.then_some(RunOutcome::Cancelled));
        let outcome = stopping.filter(|_| run.succeeded < run.size()).unwrap_or(own);
        return Some(Event::RunEnded { job: job.name.clone(), run: run.number, outcome });
    }
    let limit = job.spec_of(run).policy.max_failures?;
    let stop = || Event::RunStopped {
        job: job.name.clone(),
        run: run.number,
        outcome: RunOutcome::Failed,
    };
    (run.failed.saturating_sub(run.trail.in_doubt) >= limit && run.stopping.is_none()).then(stop)
}

fn watch(
    plan: &mut Plan,
    (state, view): (&State, View<'_>),
    (job, spec, run): (&Job, &JobSpec, &Run),
    attempt: &Attempt,
    is_stopping: bool,
) {
    let agent = view.cluster.agents.get(&attempt.agent);
    // An open slot may have moved on to another index. It closes before any reaches its limit.
    let is_timed = attempt.open_slot().is_none() || !agent.is_some_and(|it| it.is_reachable());
    let limit = spec.time_limit_ms.filter(|_| is_timed).map(|it| attempt.launched_at.after_ms(it));
    // Looking up the task is most of the cost of planning a large array.
    let is_undisturbed = agent
        .is_some_and(|it| it.is_reachable() && it.connection.is_connected() && it.drain.is_none());
    if is_undisturbed && !is_stopping && limit.is_none_or(|it| !plan.reached(it, view.now)) {
        return;
    }
    let Some(task) = state.task(view.cluster, &attempt.task) else { return };
    // A drain lets the task finish, for at most its maximum grace period.
    let drain = agent.and_then(|it| it.drain.as_ref()).filter(|it| it.runs());
    let drain =
        drain.and_then(|it| Some(view.timeout(it.started_at, it.max_grace_ns? / 1_000_000)));
    let is_evacuated = drain.is_some_and(|it| plan.reached(it, view.now))
        || agent.is_some_and(|it| it.drain.is_some() && view.cluster.is_in_maintenance(it.id));
    let must_stop =
        is_evacuated || is_stopping || limit.is_some_and(|it| plan.reached(it, view.now));
    if task.state == TaskState::Unreachable {
        let since = agent.and_then(|it| it.unreachable_since).unwrap_or_default();
        if must_stop || plan.reached(view.timeout(since, spec.unreachable_ms), view.now) {
            plan.abandon.push(attempt.task.clone());
        }
    } else if must_stop && task.kill.is_none() {
        plan.kill.push(attempt.task.clone());
        if is_evacuated && !attempt.is_evacuated {
            let (job, index, task) = (job.name.clone(), attempt.index, attempt.task.clone());
            let cause = evacuation_of(view, attempt.agent);
            plan.events.push(Event::AttemptEvacuated { job, run: run.number, index, task, cause });
        }
    }
}

/// Iterates over the first runs that may launch tasks, with the number that each may launch now.
pub fn launchable(job: &Job, now: Time) -> impl Iterator<Item = (&Arc<Run>, usize)> {
    let mut queued = 0;
    let runs = job.active.values().take(job.spec.concurrency()).take_while(move |it| {
        queued += usize::from(it.started_at.is_none());
        queued <= QUEUE_WINDOW
    });
    runs.filter(|it| it.stopping.is_none() && !it.is_interrupted).map(move |run| {
        if !run.has_work() {
            return (run, 0);
        }
        let room = job.parallelism_of(run).saturating_sub(run.running.len());
        let fresh = run.fresh_count() as usize;
        let due =
            run.retries.keys().take_while(|(at, _)| *at <= now).take(room.saturating_sub(fresh));
        (run, room.min(fresh + due.count()))
    })
}

/// Returns the run that launches next.
pub fn head(job: &Job, now: Time) -> Option<&Arc<Run>> {
    launchable(job, now).find(|(_, count)| *count > 0).map(|(run, _)| run)
}

/// Returns whether the tasks of two definitions can share a place in the queue.
fn places_alike(one: &JobSpec, other: &JobSpec) -> bool {
    let (a, b) = (&one.task, &other.task);
    std::ptr::eq(one, other)
        || (a.priority, &a.needs, one.duration_ms()) == (b.priority, &b.needs, other.duration_ms())
            && one.policy.is_gang == other.policy.is_gang
            && one.policy.is_preemptible == other.policy.is_preemptible
            && a.template.network == b.template.network
            && a.template.group_volumes().eq(b.template.group_volumes())
            && Requirement::of(a) == Requirement::of(b)
}

/// Returns the tasks of a job that wait for an agent: those of its [`head`], and of the following runs that are alike.
pub fn demand(state: &State, view: View<'_>, job: &Job) -> Option<Demand> {
    let mut runs = launchable(job, view.now).filter(|(_, count)| *count > 0);
    let (run, count) =
        runs.next().filter(|_| blocking_stray(state, view.cluster, job).is_none())?;
    let spec = job.spec_of(run);
    let alike =
        runs.take_while(|(it, _)| !spec.policy.is_gang && places_alike(spec, job.spec_of(it)));
    Some(demand_of(state, view, job, run, count + alike.map(|(_, count)| count).sum::<usize>()))
}

/// Returns the demand for `count` tasks like those of a run.
pub(crate) fn demand_of(
    state: &State,
    view: View<'_>,
    job: &Job,
    run: &Run,
    count: usize,
) -> Demand {
    let spec = job.spec_of(run);
    let task = &spec.task;
    let mut demand = Demand::new(gang::needs(view, spec), task.priority, count);
    demand.workload = Some(Workload::Job(job.name.clone()));
    (demand.is_gang, demand.duration_ms) = (spec.policy.is_gang, spec.duration_ms());
    demand.is_preemptible = spec.policy.is_preemptible;
    demand.requirements = Requirement::of(task);
    demand.requirements.extend(demand.is_preemptible.then_some(Requirement::IdlePriority));
    demand.require_network(state, &task.template);
    demand.site = crate::volumes::site(state, view, task);
    demand.avoidance.full.extend(disk_pauses(run, view.now).map(|(agent, _)| agent));
    if !task.needs.constraints.is_empty() || !task.needs.preferences.is_empty() {
        for attempt in job.started().flat_map(|it| it.running.values()) {
            demand.spread.add(view, &task.needs, attempt.agent, false);
        }
    }
    demand
}

/// Returns the run and the attempt to launch next on an agent. Retries go first, except on the agent where they
/// failed.
pub(crate) fn next_attempt(
    job: &Job,
    agent: statemachine::AgentId,
    now: Time,
) -> Option<(Arc<Run>, Attempt)> {
    let run = head(job, now)?;
    let due = || due_retries(run, now);
    let awaits_disk = |it: &Attempt| it.end.as_ref().is_some_and(|end| end.awaits_disk);
    let elsewhere = due().find(|it| it.agent != agent || it.is_unstarted() || awaits_disk(it));
    let earlier = elsewhere.or_else(|| due().next().filter(|_| run.fresh_count() == 0));
    let index = earlier.map(|it| it.index).or_else(|| run.fresh().next())?;
    Some((run.clone(), attempt_after((job, run), earlier, (index, agent), now)))
}

/// Returns the attempt of an index that follows `earlier`, or else its first.
pub(super) fn attempt_after(
    (job, run): (&Job, &Run),
    earlier: Option<&Attempt>,
    (index, agent): (u32, statemachine::AgentId),
    now: Time,
) -> Attempt {
    let (number, failures) = earlier.map_or((0, 0), |it| {
        let is_displaced = it.end.as_ref().is_some_and(|end| end.verdict == Verdict::Displaced);
        (it.number + u32::from(!it.is_unstarted()), it.failures + u32::from(!is_displaced))
    });
    Attempt {
        index,
        number,
        failures,
        task: run.task_id(&job.name, index, number),
        agent,
        launched_at: now,
        end: None,
        is_evacuated: false,
        slot: None,
    }
}

/// Iterates over the agents that had no disk space for a run's waiting indexes, each with the end of its pause.
pub(crate) fn disk_pauses(
    run: &Run,
    now: Time,
) -> impl Iterator<Item = (statemachine::AgentId, Time)> {
    due_retries(run, now).filter_map(move |attempt| {
        let until = attempt.end.as_ref()?.disk_pause_end(attempt.number)?;
        (until > now).then_some((attempt.agent, until))
    })
}

/// Iterates over the first retries that are due.
pub(crate) fn due_retries(run: &Run, now: Time) -> impl Iterator<Item = &Attempt> {
    let due = run.retries.iter().take_while(move |((at, _), _)| *at <= now);
    due.map(|(_, it)| it).take(RETRIES_SEARCHED_MAX)
}
