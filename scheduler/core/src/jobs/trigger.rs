//! Decides when a run starts. One event both uses up a slot and creates its run, so no slot runs twice or vanishes.

use statemachine::Time;

use super::calendar::Calendar;
use crate::event::Event;
use crate::model::{Job, Missed, Overlap, RunCause, RunOutcome, Skip, Trigger};

/// The maximum number of active runs of one job. Further slots are skipped.
pub const ACTIVE_RUNS_MAX: usize = 100;
/// The maximum count of one skip. Counting more slots would stall the leader after a long outage.
pub const COUNTED_SLOTS_MAX: u32 = 100;

/// Returns the events for the next slot that is due, or for parents that have all succeeded.
pub(super) fn fire(job: &Job, now: Time) -> Vec<Event> {
    match (&job.spec.trigger, job.next) {
        _ if job.is_removed || job.spec.is_suspended => Vec::new(),
        (Trigger::Schedule(schedule), Some(slot)) if slot <= now => match Calendar::new(schedule) {
            Ok(calendar) => handle_slot(job, &calendar, slot, now),
            // A later release no longer knows the time zone.
            Err(_) => {
                vec![skipped(job, Skip { first: slot, count: 1, is_overlap: false, at: now }, None)]
            }
        },
        // The parents' successes are kept while an earlier run is in the way.
        (Trigger::After(parents), _)
            if parents.iter().all(|it| job.satisfied.contains(it)) && !is_busy(job) =>
        {
            start(job, RunCause::Parents, now, None)
        }
        _ => Vec::new(),
    }
}

/// Skips the slots before a restore, because they may have run after the backup.
pub(super) fn skip_until(job: &Job, restored_at: Time, now: Time) -> Option<Event> {
    let Trigger::Schedule(schedule) = &job.spec.trigger else { return None };
    // A later definition gets its overdue slot, as on any cluster.
    let is_restored = job.defined_at < restored_at && !job.spec.is_suspended;
    let first = job.next.filter(|it| is_restored && *it < restored_at.min(now))?;
    let calendar = Calendar::new(schedule).ok()?;
    let slots = calendar.starting_at(Some(first)).take_while(|it| *it <= restored_at);
    let count = slots.take(COUNTED_SLOTS_MAX as usize).count() as u32;
    let skip = Skip { first, count, is_overlap: false, at: now };
    Some(skipped(job, skip, calendar.after(restored_at)))
}

fn is_busy(job: &Job) -> bool {
    job.active.len() >= if job.spec.overlap == Overlap::Skip { 1 } else { ACTIVE_RUNS_MAX }
}

fn handle_slot(job: &Job, calendar: &Calendar, slot: Time, now: Time) -> Vec<Event> {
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
    start(job, RunCause::Schedule, slot, calendar.after(handled.unwrap_or(slot)))
}

fn skipped(job: &Job, skip: Skip, next: Option<Time>) -> Event {
    Event::SlotsSkipped { job: job.name.clone(), skip, next }
}

fn start(job: &Job, cause: RunCause, due: Time, next: Option<Time>) -> Vec<Event> {
    let replaced =
        stop_runs(job, RunOutcome::Replaced).filter(|_| job.spec.overlap == Overlap::Replace);
    let (name, run) = (job.name.clone(), job.totals.runs + 1);
    replaced
        .chain([Event::RunCreated { job: name, run, cause, due, arguments: None, next }])
        .collect()
}

pub(super) fn stop_runs(job: &Job, outcome: RunOutcome) -> impl Iterator<Item = Event> {
    let runs = job.active.values().filter(|it| it.stopping.is_none());
    runs.map(move |it| Event::RunStopped { job: job.name.clone(), run: it.number, outcome })
}
