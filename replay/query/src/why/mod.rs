//! Reconstructs a task's history: earlier declined offers, the launch, each update with its
//! latency, and the cause of termination.

mod before;
mod ending;
pub(crate) mod find;
mod follow;
pub(crate) mod recall;
mod show;
#[cfg(test)]
mod tests;

use history::explanation::AskError;
use history::journal::{Journal, JournalError};
use history::moment::Moment;
use history::names::Names;
use history::past::PastError;
use history::renderer::Place;
use history::suggest::Unknown;
use protocol::redact::uri_passwords;
use serde::{Deserialize, Serialize};
use statemachine::{State, Status, TaskKey, Time};

use self::before::Observer;
use self::find::{Found, Launch};
use self::follow::Follower;

/// How many entries before the launch are looked through for offers that its framework passed over.
const LOOK_BACK: u64 = 10_000;

/// A task's life.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskHistory {
    /// The task.
    pub task_id: String,
    /// Its framework.
    pub framework_id: String,
    /// The role that its resources were allocated to; none if it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The agent that it was meant for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<String>,
    /// That agent's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// What it used; none if it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<String>,
    /// How often its framework launched a task of this id, up to the last entry.
    pub launches: usize,
    /// What its framework was offered before; none if the launch has left the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Before>,
    /// What happened, in order.
    pub steps: Vec<Step>,
    /// How it ended, and why; or how it stands.
    pub ending: String,
}

/// What a framework was offered before it launched a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Before {
    /// Offers that it had since its first subscription.
    pub offers: u64,
    /// Those that it declined.
    pub declined: u64,
    /// The first entry that was looked through for what follows.
    pub from: u64,
    /// Offers declined since then.
    pub declined_lately: u64,
    /// Those of them that had room for the task.
    pub declined_with_room: u64,
    /// The last ones.
    pub last: Vec<DeclinedOffer>,
}

/// An offer that was declined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclinedOffer {
    /// Where.
    pub index: u64,
    /// The offer.
    pub offer_id: String,
    /// The agent.
    pub agent_id: String,
    /// What was offered.
    pub resources: String,
    /// Whether the task would have fitted.
    pub had_room: bool,
}

/// One thing that happened to a task, or around it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Where; none if that has left the history, and the oldest state that is left still knew of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// When it was decided.
    pub time: String,
    /// Milliseconds since the step before; none for the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// What, in words.
    pub what: String,
    /// On whose behalf, where that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The address that it came from, if an operator asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

/// Why a life cannot be told.
#[derive(Debug, thiserror::Error)]
pub enum WhyError {
    /// The journal cannot be read, or has nothing of that time.
    #[error(transparent)]
    Past(#[from] PastError),
    /// Nobody launched such a task.
    #[error(transparent)]
    Unknown(#[from] Unknown),
    /// Nothing can be said of what is asked about.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// Several frameworks did.
    #[error("task id '{task}' is ambiguous: pass --framework with one of {}", frameworks.join(", "))]
    Ambiguous {
        /// Its id.
        task: String,
        /// Their ids.
        frameworks: Vec<String>,
    },
}

impl From<JournalError> for WhyError {
    fn from(error: JournalError) -> Self {
        Self::Past(error.into())
    }
}

/// The life of the task that had this id last at a moment, of one framework if it is named.
///
/// # Errors
/// When there is none, or it is not clear which, or the journal cannot be read.
pub fn why(
    journal: &Journal,
    task: &str,
    framework: Option<&str>,
    at: Moment,
) -> Result<TaskHistory, WhyError> {
    let found = match find::last(journal, task, framework, at) {
        Err(WhyError::Unknown(unknown)) => {
            return recall::tell(journal, task, framework, at)?.ok_or(WhyError::Unknown(unknown));
        }
        found => found?,
    };
    let Found { launch, framework, launches } = found;
    let key = TaskKey { framework: launch.framework, task: task.into() };
    let told = tell(journal, &launch, &key)?;
    Ok(TaskHistory { framework_id: framework, launches, ..told })
}

fn tell(journal: &Journal, launch: &Launch, key: &TaskKey) -> Result<TaskHistory, WhyError> {
    let earliest = journal.extent()?.first.min(launch.index.saturating_sub(1));
    let mut from = launch.index.saturating_sub(LOOK_BACK).max(earliest);
    if let Some((_, last)) = journal.gaps().filter(|(_, last)| *last < launch.index).last() {
        from = from.max(last);
    }
    let mut past = journal.past(Moment::Index(from))?;
    let (mut names, mut now) = (Names::of(&past.state), past.state.cluster.now);
    let mut observer = Observer::new(key.framework, &launch.needs, from + 1);
    let mut follower = Follower::new(key.clone(), launch);
    for decided in journal.batches(from + 1..=u64::MAX) {
        let (Place { index, .. }, batch) = match decided {
            Ok(decided) => decided,
            Err(error) => {
                now = now.max(recall::cross(journal, error, &mut follower, &mut names)?);
                continue;
            }
        };
        // up to the launch the state goes along: it says what was offered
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
            follower.follow(index, &batch, &names);
        }
        now = now.max(batch.at);
        if follower.is_over() {
            break;
        }
    }
    let life = TaskHistory::new(key, launch, &past.state, &names);
    Ok(TaskHistory {
        before: Some(observer.before),
        ending: follower.ending(now),
        steps: follower.steps,
        ..life
    })
}

impl TaskHistory {
    /// Who it is, in a state that knows its agent.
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

/// How long, for people.
fn lasted(ms: u64) -> String {
    humantime::format_duration(std::time::Duration::from_millis(ms)).to_string()
}

/// `: what its sender says of it`, if that is something. It must not break the line.
fn said(status: &Status) -> String {
    let message = status.message.as_ref().filter(|message| !message.is_empty());
    message
        .map(|it| format!(": {}", uri_passwords(it).replace(char::is_control, " ")))
        .unwrap_or_default()
}

fn since(later: Time, earlier: Time) -> String {
    lasted(later.since_ms(earlier))
}
