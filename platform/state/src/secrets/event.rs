//! The events about secrets, files and keys, and how they change the state.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

use super::{Digest, File, Name, Replacement, State};
use crate::{Facts, Sealed};

/// The number of principals that are recorded for a file. An earlier one must upload it again.
const UPLOADERS_MAX: usize = 32;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// A secret has another current version. Without a value, that is a retained one.
        SecretSet { name: Name, version: Time, value: Option<Sealed> },
        /// A secret was removed with all its values.
        SecretRemoved { name: Name },
        /// A principal uploaded a file. The content is left out if it is already stored.
        FileStored { digest: Digest, content: Option<Bytes>, uploader: Arc<str> },
        /// Earlier values and files that no version uses were deleted.
        ContentsCollected { values: Vec<(Name, Time)>, files: Vec<Digest> },
        /// New values are sealed with this key.
        KeyActivated { key: u64 },
        /// Values of any subject were sealed again, with the active key.
        ValuesResealed { values: Vec<Replacement> },
        /// An agent has a secret resolver.
        ResolverRecorded { agent: AgentId, removed: Vec<AgentId> },
    }
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::SecretSet { name, version, value } => {
                let secret = self.secrets.entry(name.clone()).or_default();
                (secret.current, secret.changed_at) = (*version, at);
                secret.values.extend(value.clone().map(|it| (*version, it)));
                self.version = self.version.max(*version);
                self.revision += 1;
            }
            Event::SecretRemoved { name } => {
                self.secrets.remove(name);
                self.revision += 1;
            }
            Event::FileStored { digest, content, uploader } => {
                let file = self.files.entry(digest.clone()).or_insert_with(|| File {
                    content: content.clone().unwrap_or_default(),
                    uploaders: Vec::new(),
                    uploaded_at: at,
                });
                file.uploaders.retain(|it| it != uploader);
                file.uploaders.push(uploader.clone());
                file.uploaders.drain(..file.uploaders.len().saturating_sub(UPLOADERS_MAX));
                file.uploaded_at = at;
            }
            Event::ContentsCollected { values, files } => {
                for (name, version) in values {
                    self.secrets.get_mut(name).map(|it| it.values.remove(version));
                }
                for digest in files {
                    self.files.remove(digest);
                }
                self.revision += 1;
            }
            Event::KeyActivated { key } => self.key = Some(*key),
            // It concerns all subjects, so the combined state applies it.
            Event::ValuesResealed { .. } => {}
            Event::ResolverRecorded { agent, removed } => {
                for agent in removed {
                    self.resolvers.remove(agent);
                }
                self.resolvers.insert(*agent);
            }
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::SecretSet { name, .. } | Self::SecretRemoved { name } => {
                vec![("name", name.to_string())]
            }
            Self::FileStored { digest, content, .. } => {
                let size = content.as_ref().map(|it| ("bytes", it.len().to_string()));
                [("digest", digest.to_string())].into_iter().chain(size).collect()
            }
            Self::ContentsCollected { values, files } => {
                vec![("values", values.len().to_string()), ("files", files.len().to_string())]
            }
            Self::KeyActivated { key } => vec![("key_id", format!("{key:016x}"))],
            Self::ValuesResealed { values } => vec![("values", values.len().to_string())],
            Self::ResolverRecorded { agent, .. } => vec![("agent_number", agent.0.to_string())],
        }
    }
}
