//! Recovers a task's history from snapshots when its entries are pruned or missing.

use std::sync::Arc;

use history::decoded::Decoded;
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::names::Names;
use history::past::{Past, PastError};
use history::placements;
use history::subjects::IndexKey;
use journal::ReadError;
use statemachine::task::Task;
use statemachine::{Event, State, TaskKey, Time};

use super::find::{Found, Launch, is_selected};
use super::follow::Follower;
use super::{TaskHistory, WhyError};

/// Reconstructs as much of a task's history as remains, if any.
pub(super) fn reconstruct(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<Option<TaskHistory>, WhyError> {
    for past in base_states(journal, at)? {
        if let Some(history) = reconstruct_from(journal, &past, task, framework)? {
            return Ok(Some(history));
        }
    }
    Ok(None)
}

/// Returns the task's launch from the newest base state that contains it.
pub(crate) fn last(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<Found>, WhyError> {
    for past in base_states(journal, Moment::Now)? {
        let names = Names::of(&past.state);
        if let Some(last) = newest(&past.state, &names, task, framework)? {
            let framework = names.framework(last.key.framework);
            return Ok(Some(Found { launch: last.into(), framework, launches: 1 }));
        }
    }
    Ok(None)
}

/// Returns the states that directly follow a missing range, up to a moment, newest first.
fn base_states(journal: &Journal, at: Moment) -> Result<Vec<Past>, PastError> {
    let mut found = Vec::new();
    if !journal.is_whole() {
        found.push(journal.past(Moment::Index(journal.extent()?.first))?);
    }
    for (_, last) in journal.gaps() {
        found.extend(after_gap(journal, last)?.map(|state| Past { index: last, state }));
    }
    found.retain(|past| match at {
        Moment::Index(index) => past.index <= index,
        Moment::Time(time) => past.state.cluster.now <= time,
        Moment::Now => true,
    });
    found.reverse();
    Ok(found)
}

/// Returns the state after a gap, if a snapshot holds it.
fn after_gap(journal: &Journal, last: u64) -> Result<Option<State>, JournalError> {
    Ok(journal.base(last)?.filter(|base| base.index == last).map(|base| base.state))
}

/// Continues after a gap from the state that follows it, and returns that state's time. Other errors are passed on.
pub(super) fn cross(
    journal: &Journal,
    error: JournalError,
    follower: &mut Follower<'_>,
    names: &mut Names,
) -> Result<Time, JournalError> {
    let JournalError::Read(ReadError::Gap { first, last }) = error else { return Err(error) };
    let state = after_gap(journal, last)?;
    follower.cross_gap((first, last), state.as_ref());
    let Some(state) = state else { return Ok(Time(0)) };
    *names = Names::of(&state);
    Ok(state.cluster.now)
}

fn reconstruct_from(
    journal: &Journal,
    past: &Past,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<TaskHistory>, WhyError> {
    let (mut names, mut now) = (Names::of(&past.state), past.state.cluster.now);
    let Some(last) = newest(&past.state, &names, task, framework)? else { return Ok(None) };
    let launch = Launch::from(last);
    let history = TaskHistory::new(&last.key, &launch, &past.state, &names);
    let mut follower = Follower::new(last.key.clone(), &launch);
    let scheduler = last.kill.as_ref().map(|_| journal.scheduler_state(past.index)).transpose()?;
    let eviction = scheduler.as_ref().and_then(|it| it.victims.get(&last.key)).map(|it| &**it);
    follower.recall(last, killed(journal, &last.key, past.index)?, eviction, &names);
    for entry in journal.decoded(past.index + 1..=u64::MAX).with_records() {
        if follower.is_complete() {
            break;
        }
        let (Decoded { place, batch, .. }, records) = match entry {
            Ok(entry) => entry,
            Err(error) => {
                now = now.max(cross(journal, error, &mut follower, &mut names)?);
                continue;
            }
        };
        batch.records.iter().flat_map(|it| &it.events).for_each(|event| names.learn(event));
        follower.follow(place.index, &batch, &records, &names);
        now = now.max(batch.at);
    }
    Ok(Some(TaskHistory { ending: follower.ending(now), steps: follower.steps, ..history }))
}

/// Returns the most recently launched task with this id in a state, optionally within one framework.
fn newest<'a>(
    state: &'a State,
    names: &Names,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<&'a Task>, WhyError> {
    let mut known = tasks(state, task);
    known.retain(|task| {
        let id = task.key.framework;
        is_selected(state, id, &names.framework(id), framework)
    });
    let Some(last) = known.iter().max_by_key(|task| task.launched) else { return Ok(None) };
    if known.iter().any(|task| task.key != last.key) {
        let frameworks = known.iter().map(|task| names.framework(task.key.framework)).collect();
        return Err(WhyError::Ambiguous { task: task.into(), frameworks });
    }
    Ok(Some(last))
}

/// Returns the first retained entry up to `end` that requests a kill of the task.
fn killed(journal: &Journal, key: &TaskKey, end: u64) -> Result<Option<u64>, JournalError> {
    for index in journal.about(IndexKey::Task(&key.task))? {
        let batch = if index <= end { journal.batch(index)? } else { None };
        let mut events = batch.iter().flat_map(|it| &it.records).flat_map(|it| &it.events);
        if events.any(|event| matches!(event, Event::TaskKillRequested(it) if it.key == *key)) {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Returns all tasks with this id in a state, including completed ones.
pub(super) fn tasks<'a>(state: &'a State, id: &str) -> Vec<&'a Arc<Task>> {
    placements::tasks(state).filter(|task| &*task.key.task == id).collect()
}
