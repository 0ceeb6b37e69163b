//! Access to data, refused requests and the reasons of changes. These events change no state.

use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::{Facts, Rejection, Sealed};

/// The request header with the percent-encoded reason of a change.
pub const REASON_HEADER: &str = "mesolith-reason";
/// The maximum length of a reason, and of each text of an [`Access`].
pub const TEXT_CHARS_MAX: usize = 500;
/// The action whose detail is a command line.
pub const EXEC: &str = "exec";
/// The action whose detail is the name of a signal.
pub const SIGNAL: &str = "signal";
/// The context that command lines are sealed for.
pub const COMMAND_CONTEXT: &str = "audited command";
const MASK: &str = "***";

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
    /// The program, signal, port, volume or file, or the cause of a refusal. Show it with [`Self::public_detail`], because
    /// a stored event may have a whole command line.
    pub detail: String,
}

impl Access {
    /// Returns the detail without the arguments of a command. A first word that is no plain path can be an assignment.
    pub fn public_detail(&self) -> String {
        let mut words = self.detail.split_whitespace();
        let is_plain = |word: &str| {
            word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter))
        };
        match (words.next().filter(|_| self.action == EXEC), words.next()) {
            (None, _) => self.detail.clone(),
            (Some(program), _) if !is_plain(program) => MASK.into(),
            (Some(program), None) => program.into(),
            (Some(program), Some(_)) => format!("{program} {MASK}"),
        }
    }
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
        AccessGranted {
            access: Access,
            count: u64,
            /// The whole command line, if the detail omits a part of it.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            command: Option<Sealed>,
        },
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
    let mut event = event.clone();
    if let Event::AccessGranted { access, .. } = &mut event {
        access.detail = access.public_detail();
    }
    Ok(vec![event])
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::ReasonGiven { reason } => vec![("reason", reason.clone())],
            Self::AccessGranted { access, count, .. } | Self::RequestsRefused { access, count } => {
                let Access { action, workload, task, .. } = access.clone();
                let kind = if workload.starts_with('/') { "service" } else { "job" };
                let facts = [
                    ("action", action),
                    (kind, workload),
                    ("task_id", task),
                    ("detail", access.public_detail()),
                    ("count", count.to_string()),
                ];
                facts.into_iter().filter(|(_, text)| !text.is_empty()).collect()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_neither_recorded_nor_shown() {
        for (action, detail, expected) in [
            (EXEC, "psql -c ALTER USER postgres PASSWORD 'horse'", "psql ***"),
            (EXEC, "PGPASSWORD=horse psql", "***"),
            (EXEC, "echo\thorse", "echo ***"),
            (EXEC, "/bin/sh", "/bin/sh"),
            (EXEC, "", ""),
            ("export", "volume data", "volume data"),
        ] {
            let event = |detail: &str| Event::AccessGranted {
                access: Access {
                    action: action.into(),
                    detail: detail.into(),
                    ..Access::default()
                },
                count: 1,
                command: None,
            };
            let recorded = decide(&(), Time(1), &Command::Audit { event: event(detail) });
            assert_eq!(recorded.ok(), Some(vec![event(expected)]));
            assert_eq!(event(detail).facts(), event(expected).facts());
        }
    }
}
