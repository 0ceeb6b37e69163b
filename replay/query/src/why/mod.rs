//! Reconstructs a task's history: earlier declined offers, the launch, each update with its
//! latency, and the cause of termination.

mod before;
mod ending;
pub(crate) mod find;
mod follow;
mod motive;
pub(crate) mod recall;
mod show;
#[cfg(test)]
mod tests;

use history::Place;
use history::decoded::Decoded;
use history::explanation::AskError;
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::names::Names;
use history::past::PastError;
use history::suggest::Unknown;
use protocol::redact::uri_passwords;
use serde::{Deserialize, Serialize};
use statemachine::{State, Status, TaskKey, Time};

use self::before::Observer;
use self::find::{Found, Launch};
use self::follow::Follower;
pub(crate) use self::motive::choice;

/// How many entries before the launch are searched for declined offers.
const LOOK_BACK: u64 = 10_000;

/// The history of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskHistory {
    pub task_id: String,
    pub framework_id: String,
    /// The allocation role, or `None` if the task was rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The target agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<String>,
    /// The agent's hostname.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// The task's resources, or `None` if it was rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<String>,
    /// How many times the framework has launched this task id.
    pub launches: usize,
    /// The framework's offers before the launch, or `None` if the launch was pruned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Before>,
    /// The task's events, in order.
    pub steps: Vec<Step>,
    /// The outcome and its cause, or the current state.
    pub ending: String,
}

/// A summary of a framework's offers before it launched a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Before {
    /// Offers received since the first subscription.
    pub offers: u64,
    /// Offers declined since the first subscription.
    pub declined: u64,
    /// The first entry searched for the fields below.
    pub from: u64,
    /// Offers declined from entry `from` on.
    pub declined_lately: u64,
    /// How many of those offers fit the task.
    pub declined_with_room: u64,
    /// The most recently declined offers.
    pub last: Vec<DeclinedOffer>,
}

/// An offer that was declined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclinedOffer {
    /// The entry of the decline.
    pub index: u64,
    pub offer_id: String,
    pub agent_id: String,
    /// The offered resources.
    pub resources: String,
    /// Whether the task would have fit.
    pub had_room: bool,
    /// Set if it would not have fit, whatever the size of the offer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks: Option<Lack>,
}

/// A resource of a task that an offer does not contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Lack {
    Volume,
    Reservation,
}

/// An event of a task, or of its agent, executor or framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The entry, or `None` if it was pruned and the step comes from a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The time of the event.
    pub time: String,
    /// Milliseconds since the previous step, or `None` for the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// The description of the event.
    pub what: String,
    /// The principal of the request, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The client's address, for operator calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

/// Why a task's history cannot be reconstructed.
#[derive(Debug, thiserror::Error)]
pub enum WhyError {
    /// The journal cannot be read or does not cover that time.
    #[error(transparent)]
    Past(#[from] PastError),
    /// No such task was launched.
    #[error(transparent)]
    Unknown(#[from] Unknown),
    /// The offer query is invalid.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// Several frameworks launched a task with this id.
    #[error("task id '{task}' is ambiguous: pass --framework with one of {}", frameworks.join(", "))]
    Ambiguous {
        /// The task id.
        task: String,
        /// The framework ids.
        frameworks: Vec<String>,
    },
}

impl From<JournalError> for WhyError {
    fn from(error: JournalError) -> Self {
        Self::Past(error.into())
    }
}

/// Reconstructs the history of the last task with this id or name at a moment, optionally within one framework.
///
/// # Errors
/// Fails if the task is unknown or ambiguous, or the journal cannot be read.
pub fn why(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<TaskHistory, WhyError> {
    let Some(trace) = history::slots::trace(journal, &task.into(), u64::MAX)? else {
        return of_task(journal, task, framework, at);
    };
    let mut story = of_task(journal, &trace.slot, framework, at)?;
    // Only the slot's first index has the launch of its task, and none has that task's later updates.
    let until = trace.steps.first().filter(|_| *trace.slot == *task).map(|(index, ..)| *index);
    story.steps.retain(|step| step.index < until);
    let mut previous = None;
    for (index, time, what) in trace.steps {
        story.ending.clone_from(&what);
        let after_ms = previous.replace(time).map(|earlier| time.since_ms(earlier));
        let time = history::moment::text(time);
        story.steps.push(Step {
            index: Some(index),
            time,
            after_ms,
            what,
            principal: None,
            origin: None,
        });
    }
    Ok(TaskHistory { task_id: task.to_owned(), ..story })
}

fn of_task(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<TaskHistory, WhyError> {
    let found = match find::last(journal, task, framework, at) {
        Err(WhyError::Unknown(unknown)) => {
            if let Some(history) = recall::reconstruct(journal, task, framework, at)? {
                return Ok(history);
            }
            let id = find::id_of_name(journal, task, framework, at)?.ok_or(unknown)?;
            return why(journal, &id, framework, at);
        }
        found => found?,
    };
    let Found { launch, framework, launches } = found;
    let key = TaskKey { framework: launch.framework, task: task.into() };
    let history = reconstruct(journal, &launch, &key)?;
    Ok(TaskHistory { framework_id: framework, launches, ..history })
}

fn reconstruct(journal: &Journal, launch: &Launch, key: &TaskKey) -> Result<TaskHistory, WhyError> {
    let earliest = journal.extent()?.first.min(launch.index.saturating_sub(1));
    let mut from = launch.index.saturating_sub(LOOK_BACK).max(earliest);
    if let Some((_, last)) = journal.gaps().filter(|(_, last)| *last < launch.index).last() {
        from = from.max(last);
    }
    let mut past = journal.past(Moment::Index(from))?;
    let (mut names, mut now) = (Names::of(&past.state), past.state.cluster.now);
    let mut observer = Observer::new(key.framework, &launch.needs, from + 1);
    let mut follower = Follower::new(key.clone(), launch);
    for entry in journal.decoded(from + 1..=u64::MAX).with_records() {
        let (Decoded { place: Place { index, .. }, batch, .. }, scheduled) = match entry {
            Ok(entry) => entry,
            Err(error) => {
                now = now.max(recall::cross(journal, error, &mut follower, &mut names)?);
                continue;
            }
        };
        // The state is maintained up to the launch, because it holds the offers.
        if index < launch.index {
            observer.observe(index, &batch, &past.state, &names);
        } else if index == launch.index {
            observer.finish(&past.state);
            follower.begin(&observer, &past.state, &batch, &names);
        }
        if index <= launch.index {
            batch.apply(&mut past.state);
        }
        batch.records.iter().flat_map(|it| &it.events).for_each(|event| names.learn(event));
        if index >= launch.index {
            follower.follow(index, &batch, &scheduled, &names);
        }
        now = now.max(batch.at);
        if follower.is_complete() {
            break;
        }
    }
    let history = TaskHistory::new(key, launch, &past.state, &names);
    Ok(TaskHistory {
        before: Some(observer.before),
        ending: follower.ending(now),
        steps: follower.steps,
        ..history
    })
}

impl TaskHistory {
    /// Creates a history without steps. `state` must contain the task's agent.
    fn new(key: &TaskKey, launch: &Launch, state: &State, names: &Names) -> Self {
        let agent = launch.agent.and_then(|id| state.agents.get(&id));
        Self {
            task_id: key.task.to_string(),
            framework_id: names.framework(key.framework),
            role: launch.role.as_ref().map(ToString::to_string),
            agent_id: launch.agent.map(|id| names.agent(id)),
            hostname: agent.map(|agent| agent.description.hostname.to_string()),
            resources: launch.role.as_ref().map(|_| launch.needs.to_string()),
            launches: 1,
            before: None,
            steps: Vec::new(),
            ending: String::new(),
        }
    }
}

/// Formats a duration.
fn duration_text(ms: u64) -> String {
    humantime::format_duration(std::time::Duration::from_millis(ms)).to_string()
}

/// Formats a status message as `: message` on one line, or returns an empty string.
fn message_suffix(status: &Status) -> String {
    let message = status.message.as_ref().filter(|message| !message.is_empty());
    message.map_or_default(|it| format!(": {}", uri_passwords(it).replace(char::is_control, " ")))
}

fn since(later: Time, earlier: Time) -> String {
    duration_text(later.since_ms(earlier))
}
