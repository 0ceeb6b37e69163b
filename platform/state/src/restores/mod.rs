//! The drills that extract backups on trial, and the kept copies of volumes that await their deletion.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

use crate::backups::{self, Source, Volume};
use crate::{Facts, Rejection};

/// How long the request for a drill stays valid.
pub const REQUEST_RETENTION_MS: u64 = 86_400_000;
const CAUSE_CHARS_MAX: usize = 500;

/// Drills and pending deletions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The latest drill of each volume, by its [key](Volume::key).
    pub drills: OrdMap<Arc<str>, Drill>,
    /// The time of the latest request for drills under each path. The empty path stands for everything.
    pub requests: OrdMap<Arc<str>, Time>,
    /// The kept copies to delete, each as its agent and its id.
    pub discarded: imbl::OrdSet<(AgentId, Arc<str>)>,
}

/// One trial extraction of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    /// When it began.
    pub at: Time,
    pub backup_at: Time,
    pub host: Arc<str>,
    pub failure: Option<Arc<str>>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Asks for a drill of each volume under a path.
        RequestDrill { path: Arc<str> },
        RecordDrill { subjects: Vec<Arc<str>>, drill: Drill },
        /// Has an agent delete a kept copy, unless a transfer reads it.
        DiscardCopy { agent: AgentId, copy: Arc<str> },
        /// Records that a discarded copy, or its agent, no longer exists.
        RecordCopyDeletion { agent: AgentId, copy: Arc<str> },
        /// Has the scheduler create the volumes of a group's services before they have instances.
        ProvideVolumes { group: Arc<str> },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        DrillRequested { path: Arc<str> },
        /// The `obsolete` volumes have no backup any more, so their drills are dropped.
        DrillEnded { subjects: Vec<Arc<str>>, drill: Drill, obsolete: Vec<Arc<str>> },
        CopyDiscarded { agent: AgentId, copy: Arc<str> },
        CopyDeleted { agent: AgentId, copy: Arc<str> },
    }
}

pub(crate) fn decide(
    all: &(impl AsRef<State> + AsRef<backups::State>),
    _: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let (state, backups): (&State, &backups::State) = (all.as_ref(), all.as_ref());
    let event = match command.clone() {
        Command::RequestDrill { path } => {
            let mut saved = backups.catalog.values().flat_map(|backup| backup.volumes());
            if !saved.any(|volume: &Volume| path.is_empty() || volume.is_under(&path)) {
                let cause = "no such volume has a backup; see `mesolith backup list`";
                return Err(Rejection::Conflict(cause.into()));
            }
            Event::DrillRequested { path }
        }
        Command::RecordDrill { subjects, mut drill } => {
            let saved = backups.latest_times();
            let obsolete = state.drills.keys().filter(|key| !saved.contains_key(&***key));
            drill.failure = drill
                .failure
                .map(|cause| cause.chars().take(CAUSE_CHARS_MAX).collect::<String>().into());
            Event::DrillEnded { subjects, drill, obsolete: obsolete.cloned().collect() }
        }
        Command::DiscardCopy { agent, copy } => {
            let mut readers = backups.active().filter(|(_, transfer)| {
                matches!(transfer.source, Source::Kept { .. })
                    && transfer.volumes.iter().any(|(_, id)| *id == copy)
            });
            if let Some((number, _)) = readers.next() {
                return Err(Rejection::Conflict(format!(
                    "transfer {number} is restoring that copy; see `mesolith backup status`"
                )));
            }
            Event::CopyDiscarded { agent, copy }
        }
        Command::RecordCopyDeletion { agent, copy } => Event::CopyDeleted { agent, copy },
        Command::ProvideVolumes { .. } => return Ok(Vec::new()),
    };
    Ok(vec![event])
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event.clone() {
            Event::DrillRequested { path } => {
                let all = std::mem::take(&mut self.requests).into_iter();
                let recent = all.filter(|(_, it)| at.since_ms(*it) < REQUEST_RETENTION_MS);
                self.requests = recent.chain([(path, at)]).collect();
            }
            Event::DrillEnded { subjects, drill, obsolete } => {
                for subject in obsolete {
                    self.drills.remove(&subject);
                }
                self.drills.extend(subjects.into_iter().map(|it| (it, drill.clone())));
            }
            Event::CopyDiscarded { agent, copy } => drop(self.discarded.insert((agent, copy))),
            Event::CopyDeleted { agent, copy } => drop(self.discarded.remove(&(agent, copy))),
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::DrillRequested { path } => vec![("path", path.to_string())],
            Self::DrillEnded { subjects, drill, .. } => {
                let mut facts =
                    vec![("subjects", subjects.join(",")), ("host", drill.host.to_string())];
                facts.extend(drill.failure.as_ref().map(|cause| ("failure", cause.to_string())));
                facts
            }
            Self::CopyDiscarded { agent, copy } | Self::CopyDeleted { agent, copy } => {
                vec![("agent_number", agent.0.to_string()), ("copy", copy.to_string())]
            }
        }
    }
}
