//! Decides when a run starts. One event both uses up a slot and creates its run, so no slot runs twice or vanishes.

use std::sync::Arc;

use platform_state::namespaces::prefix_of_job;
use statemachine::Time;

use super::calendar::Calendar;
use super::start::{Target, fullness};
use crate::event::Event;
use crate::host::View;
use crate::model::{
    Job, JobName, Missed, Overlap, Round, Run, RunCause, RunOutcome, Skip, State, Trigger,
};
use crate::volumes::rehearsal::is_withheld;
use crate::volumes::restore::{has_started_early, lost_slots};

/// The maximum count of one skip. Counting more slots would stall the leader after a long outage.
pub const COUNTED_SLOTS_MAX: u32 = 100;
/// The number of waiting runs from which a schedule skips its slots.
const QUEUED_SLOTS_MAX: usize = 100;

/// Returns the events for the next slot that is due, or for parents that have all succeeded.
pub(super) fn fire(state: &State, job: &Job, view: View<'_>) -> Vec<Event> {
    let now = view.now;
    match (&job.spec.trigger, job.next) {
        _ if job.is_removed || job.spec.is_suspended => Vec::new(),
        (Trigger::After(_), _) if is_withheld(state, &job.spec.task.template, job.defined_at) => {
            Vec::new()
        }
        (Trigger::Schedule(schedule), Some(slot)) if slot <= now => match Calendar::new(schedule) {
            Ok(calendar) if state.platform.backups.is_rehearsal() => {
                let skip = Skip { first: slot, count: 1, is_overlap: false, at: now };
                vec![skipped(job, skip, calendar.after(now))]
            }
            Ok(calendar) if has_started_early(state, job, slot) => {
                let skip = Skip { first: slot, count: 1, is_overlap: false, at: now };
                vec![skipped(job, skip, calendar.after(slot))]
            }
            Ok(calendar) => handle_slot(job, &calendar, slot, view),
            // A later release no longer knows the time zone.
            Err(_) => {
                vec![skipped(job, Skip { first: slot, count: 1, is_overlap: false, at: now }, None)]
            }
        },
        (Trigger::After(parents), _) => handle_round(state, job, parents, view),
        _ => Vec::new(),
    }
}

/// Starts the oldest round that is ready. If the job skips overlaps, only its latest round waits for an earlier run,
/// except that a round with parameters always runs: no other stands for it.
fn handle_round(state: &State, job: &Job, parents: &[JobName], view: View<'_>) -> Vec<Event> {
    let run = |round| start(job, (RunCause::Parents, view.now), round, None);
    let Some(round) = job.rounds.ready.front() else {
        // The success of a run without an input has no round.
        let is_due =
            job.rounds.arrived.is_empty() && parents.iter().all(|it| job.satisfied.contains(it));
        let round = Round { due: view.now, ..Round::default() };
        return if is_due && !is_busy(job) { run(round) } else { Vec::new() };
    };
    let waits = job.spec.overlap == Overlap::Skip && round.parameters.is_empty() && is_busy(job);
    if waits && job.rounds.ready.len() > 1 || fullness(job).is_some() {
        let skip = Skip { first: round.due, count: 1, is_overlap: true, at: view.now };
        vec![skipped(job, skip, None)]
    } else if waits {
        Vec::new()
    } else if parents.iter().filter_map(|it| state.job(it)).all(|it| trusts(job, it)) {
        run(Round::clone(round))
    } else {
        run(Round { roots: round.roots.clone(), due: round.due, ..Round::default() })
    }
}

/// Returns whether a job inherits parameters from a parent. The members of a namespace choose those of its confined
/// jobs, so they reach only other such jobs.
fn trusts(job: &Job, parent: &Job) -> bool {
    let is_peer = || prefix_of_job(&job.name) == prefix_of_job(&parent.name);
    !parent.spec.task.is_confined || job.spec.task.is_confined && is_peer()
}

/// Skips the slots before a restore, because they may have run after the backup.
pub(super) fn skip_lost(state: &State, job: &Job, now: Time) -> Option<Event> {
    let Trigger::Schedule(schedule) = &job.spec.trigger else { return None };
    let (first, end) = lost_slots(state, job, now)?.into_inner();
    let calendar = Calendar::new(schedule).ok()?;
    let slots = calendar.starting_at(Some(first)).take_while(|it| *it <= end);
    let count = slots.take(COUNTED_SLOTS_MAX as usize).count() as u32;
    let skip = Skip { first, count, is_overlap: false, at: now };
    Some(skipped(job, skip, calendar.after(end)))
}

/// Returns whether a slot is skipped. A schedule that outpaces its runs queues fewer of them than users may.
fn is_busy(job: &Job) -> bool {
    let limit = match job.spec.policy.concurrent_runs {
        _ if job.spec.overlap == Overlap::Skip => job.spec.concurrency(),
        limit => QUEUED_SLOTS_MAX + limit.unwrap_or(0) as usize,
    };
    job.active.len() >= limit
}

fn handle_slot(job: &Job, calendar: &Calendar, slot: Time, view: View<'_>) -> Vec<Event> {
    let now = view.now;
    let skip_to = |next: Option<Time>, is_overlap| {
        let slots =
            calendar.starting_at(Some(slot)).take_while(|it| next.is_none_or(|next| *it < next));
        let count = slots.take(COUNTED_SLOTS_MAX as usize).count() as u32;
        vec![skipped(job, Skip { first: slot, count, is_overlap, at: now }, next)]
    };
    if now.since_ms(slot) > job.spec.lateness_ms && job.spec.missed != Missed::All {
        let timely = calendar.after(Time(now.0 - job.spec.lateness_ms - 1));
        let latest = calendar.until(now).filter(|_| job.spec.missed == Missed::Latest);
        let next = timely.into_iter().chain(latest).min();
        if next.is_none_or(|it| it > slot) {
            return skip_to(next, false);
        }
    }
    if is_busy(job) {
        return skip_to(calendar.after(now), true);
    }
    let handled = if crate::planted("SlotDropped") { calendar.after(slot) } else { None };
    let (round, next) = (Target::of(job).new_round(slot), calendar.after(handled.unwrap_or(slot)));
    start(job, (RunCause::Schedule, slot), round, next)
}

fn skipped(job: &Job, skip: Skip, next: Option<Time>) -> Event {
    Event::SlotsSkipped { job: job.name.clone(), skip, next }
}

fn start(
    job: &Job,
    (cause, due): (RunCause, Time),
    round: Round,
    next: Option<Time>,
) -> Vec<Event> {
    let (target, mut events) = (Target::of(job), Vec::new());
    if job.spec.overlap == Overlap::Replace {
        events.extend(stop_runs(job, RunOutcome::Replaced));
    }
    let input = Some(Arc::new(target.input(round, None)));
    let (job, run) = (job.name.clone(), target.next_run());
    events.push(Event::RunCreated { job, run, cause, due, arguments: None, next, input });
    events
}

pub(super) fn stop_runs(job: &Job, outcome: RunOutcome) -> impl Iterator<Item = Event> {
    job.active.values().filter_map(move |it| stop_run(job, it, outcome))
}

/// Stops a run. A queued one ends at once, so that the started runs remain the first.
pub(super) fn stop_run(job: &Job, run: &Run, outcome: RunOutcome) -> Option<Event> {
    let (job, number) = (job.name.clone(), run.number);
    if run.is_queued() {
        return Some(Event::RunEnded { job, run: number, outcome });
    }
    run.stopping.is_none().then_some(Event::RunStopped { job, run: number, outcome })
}
