//! Recovers a task's history from snapshots when its entries are pruned or missing.

use std::sync::Arc;

use history::filter::Field;
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::names::Names;
use history::past::{Past, PastError};
use history::placements;
use history::subjects::IndexKey;
use journal::ReadError;
use statemachine::task::Task;
use statemachine::{Event, State, TaskKey, Time};

use super::find::{Found, Launch};
use super::follow::Follower;
use super::{TaskHistory, WhyError};

/// As much of its life as is left; none if nothing is.
pub(super) fn tell(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<Option<TaskHistory>, WhyError> {
    for past in starts(journal, at)? {
        if let Some(life) = tell_from(journal, &past, task, framework)? {
            return Ok(Some(life));
        }
    }
    Ok(None)
}

/// What the newest of those states that knows of the task says of its launch.
pub(crate) fn last(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<Found>, WhyError> {
    for past in starts(journal, Moment::Now)? {
        let names = Names::of(&past.state);
        if let Some(last) = newest(&past.state, &names, task, framework)? {
            let framework = names.framework(last.key.framework);
            return Ok(Some(Found { launch: last.into(), framework, launches: 1 }));
        }
    }
    Ok(None)
}

/// The states up to a moment that come right after something that is missing, newest first.
fn starts(journal: &Journal, at: Moment) -> Result<Vec<Past>, PastError> {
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

/// The state after a gap, if a snapshot holds it.
fn after_gap(journal: &Journal, last: u64) -> Result<Option<State>, JournalError> {
    Ok(journal.base(last)?.filter(|base| base.index == last).map(|base| base.state))
}

/// Goes on behind a gap with what the state there says of the task, and says when that was. Other errors come back.
pub(super) fn cross(
    journal: &Journal,
    error: JournalError,
    follower: &mut Follower<'_>,
    names: &mut Names,
) -> Result<Time, JournalError> {
    let JournalError::Read(ReadError::Gap { first, last }) = error else { return Err(error) };
    let state = after_gap(journal, last)?;
    follower.miss((first, last), state.as_ref());
    let Some(state) = state else { return Ok(Time(0)) };
    *names = Names::of(&state);
    Ok(state.cluster.now)
}

fn tell_from(
    journal: &Journal,
    past: &Past,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<TaskHistory>, WhyError> {
    let (mut names, mut now) = (Names::of(&past.state), past.state.cluster.now);
    let Some(last) = newest(&past.state, &names, task, framework)? else { return Ok(None) };
    let launch = Launch::from(last);
    let life = TaskHistory::new(&last.key, &launch, &past.state, &names);
    let mut follower = Follower::new(last.key.clone(), &launch);
    follower.recall(last, killed(journal, &last.key, past.index)?, &names);
    for decided in journal.batches(past.index + 1..=u64::MAX) {
        if follower.is_over() {
            break;
        }
        let (place, batch) = match decided {
            Ok(decided) => decided,
            Err(error) => {
                now = now.max(cross(journal, error, &mut follower, &mut names)?);
                continue;
            }
        };
        batch.records.iter().flat_map(|it| &it.events).for_each(|event| names.learn(event));
        follower.follow(place.index, &batch, &names);
        now = now.max(batch.at);
    }
    Ok(Some(TaskHistory { ending: follower.ending(now), steps: follower.steps, ..life }))
}

/// The task of this id that a state knows of and that was launched last, of one framework if it is named.
fn newest<'a>(
    state: &'a State,
    names: &Names,
    task: &str,
    framework: Option<&str>,
) -> Result<Option<&'a Task>, WhyError> {
    let mut known = tasks(state, task);
    known.retain(|task| {
        let id = names.framework(task.key.framework);
        framework.is_none_or(|asked| Field::Framework.is_asked(asked, &id))
    });
    let Some(last) = known.iter().max_by_key(|task| task.launched) else { return Ok(None) };
    if known.iter().any(|task| task.key != last.key) {
        let frameworks = known.iter().map(|task| names.framework(task.key.framework)).collect();
        return Err(WhyError::Ambiguous { task: task.into(), frameworks });
    }
    Ok(Some(last))
}

/// The first entry up to `end` that is left and asks to kill the task.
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

/// All tasks of this id that a state knows of, those that are over among them.
pub(super) fn tasks<'a>(state: &'a State, id: &str) -> Vec<&'a Arc<Task>> {
    placements::tasks(state).filter(|task| &*task.key.task == id).collect()
}
