//! Access to data, refused requests and the reasons of changes. These events change no state, and require feature
//! level 6.

use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::{Facts, Rejection};

/// The request header with the percent-encoded reason of a change.
pub const REASON_HEADER: &str = "mesolith-reason";
/// The maximum length of a reason, and of each text of an [`Access`].
pub const TEXT_CHARS_MAX: usize = 500;

/// Nothing is stored outside the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {}

/// What a client did or tried. Empty texts do not apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    /// A word such as `exec`, or the method and path of a refused request.
    pub action: String,
    /// The id of a service or group, which starts with a slash, or the name of a job.
    pub workload: String,
    pub task: String,
    /// The command, port, volume or file, or the cause of a refusal.
    pub detail: String,
}

named! {
    /// A master's report about a client.
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Records an event.
        Audit { event: Event },
    }
}

named! {
    /// A committed fact about the client of its record.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The client got access to a container or to data.
        AccessGranted { access: Access, count: u64 },
        /// Requests of the client failed authentication or authorization.
        RequestsRefused { access: Access, count: u64 },
        /// The client gave a reason for the other events of this record. If there are none, it is for the entry's
        /// cluster events with the same cause and client.
        ReasonGiven { reason: String },
    }
}

impl State {
    #[expect(clippy::unused_self, reason = "every subject has this method")]
    pub(crate) fn apply(&mut self, _: Time, _: &Event) {}
}

pub(crate) fn decide<S>(_: &S, _: Time, command: &Command) -> Result<Vec<Event>, Rejection> {
    let Command::Audit { event } = command;
    if event.facts().iter().any(|(_, text)| text.chars().count() > TEXT_CHARS_MAX) {
        return Err(Rejection::Conflict(format!("a text exceeds {TEXT_CHARS_MAX} characters")));
    }
    Ok(vec![event.clone()])
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::ReasonGiven { reason } => vec![("reason", reason.clone())],
            Self::AccessGranted { access, count } | Self::RequestsRefused { access, count } => {
                let Access { action, workload, task, detail } = access.clone();
                let kind = if workload.starts_with('/') { "service" } else { "job" };
                let facts = [
                    ("action", action),
                    (kind, workload),
                    ("task_id", task),
                    ("detail", detail),
                    ("count", count.to_string()),
                ];
                facts.into_iter().filter(|(_, text)| !text.is_empty()).collect()
            }
        }
    }
}
