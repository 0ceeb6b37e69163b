//! Finds an index of an array in the events of its task slot. The journal's index has only the slot's own task.

use scheduler_core::Event;
use scheduler_core::model::{Advance, AttemptEnd, JobTask};
use statemachine::{TaskId, Time};
use task_slots::task_of_index;

use crate::describer::state;
use crate::journal::{Journal, JournalError};
use crate::subjects::IndexKey;

/// What happened to an index that shared its task with others.
#[derive(Debug)]
pub struct Trace {
    /// The slot's task.
    pub slot: TaskId,
    /// The entry, time and description of each event.
    pub steps: Vec<(u64, Time, String)>,
}

/// Follows an attempt from its launch, or else from the time that its run was due. Returns `None` for an ordinary task.
/// It reads at most `span` entries after a launch.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn trace(journal: &Journal, id: &TaskId, span: u64) -> Result<Option<Trace>, JournalError> {
    let Some(own) = JobTask::parse(id).filter(|own| own.attempt == 0) else { return Ok(None) };
    let launch = journal.about(IndexKey::Task(id))?.first().copied();
    let first = launch.map_or_else(|| journal.first_since(own.due), Ok)?;
    let last = launch.map_or(u64::MAX, |index| index.saturating_add(span));
    let (mut slot, mut steps) = (None, Vec::new());
    'scan: for entry in journal.decoded(first.max(journal.first())..=last).with_records() {
        let (decoded, records) = match entry {
            Err(error) if error.is_gap() => continue,
            entry => entry?,
        };
        let step = |text: String| (decoded.place.index, decoded.batch.at, text);
        for event in records.iter().flat_map(|record| &record.events) {
            match event {
                Event::TaskSlotAdvanced { advance, .. }
                    if task_of_index(&advance.task, own.index) == **id =>
                {
                    if let Some(text) = describe(advance, own.index) {
                        slot = Some(advance.task.clone());
                        steps.push(step(text));
                    }
                    if advance.succeeded().any(|index| index == own.index) {
                        break 'scan;
                    }
                }
                Event::AttemptEnded { task, index, end, .. }
                    if task_of_index(task, *index) == **id =>
                {
                    steps.push(step(describe_end(end)));
                    break 'scan;
                }
                Event::RunEnded { job, run, .. } if (&**job, *run) == (own.job, own.run) => {
                    steps.push(step("its run ended before it started".to_owned()));
                    break 'scan;
                }
                _ => {}
            }
        }
    }
    Ok(slot.map(|slot| Trace { slot, steps }))
}

fn describe(advance: &Advance, own: u32) -> Option<String> {
    if let Some((_, usage)) =
        advance.succeeded().zip(advance.usages()).find(|(index, _)| *index == own)
    {
        Some(describe_end(&AttemptEnd { usage, ..advance.success() }))
    } else if advance.started.contains(&own) {
        Some(format!("started in the task slot {}", advance.task))
    } else {
        advance.queued.contains(&own).then(|| format!("queued in the task slot {}", advance.task))
    }
}

fn describe_end(end: &AttemptEnd) -> String {
    let usage = end.usage.map(|usage| {
        format!(" ({} ms of CPU, {} KiB at its peak)", usage.cpu_us / 1000, usage.memory_kb)
    });
    format!("{}: {}{}", state(end.state), end.message, usage.unwrap_or_default())
}
