//! Decides the commands about secrets, files and keys.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::{AgentId, Time};

use super::{Digest, Event, Name, Replacement, Secret, State, check_name, folder, is_digest};
use crate::{Rejection, Sealed};

/// The maximum size of a secret's value. The API enforces it before the value is sealed.
pub const VALUE_BYTES_MAX: usize = 512 << 10;
/// The maximum number of secrets.
pub const SECRETS_MAX: usize = 20_000;
/// The maximum size of the retained values of all secrets.
pub const SECRETS_BYTES_MAX: usize = 128 << 20;
/// The maximum size of the retained values in one folder.
pub const FOLDER_BYTES_MAX: usize = 16 << 20;
/// The maximum size of a file, and of all files of one definition.
pub const FILE_BYTES_MAX: usize = 16 << 20;
/// The maximum number of stored files.
pub const FILES_MAX: usize = 50_000;
/// The maximum size of all stored files.
pub const STORED_FILE_BYTES_MAX: usize = 512 << 20;
/// The maximum size of the stored files that one principal has uploaded.
pub const UPLOADER_BYTES_MAX: usize = 256 << 20;
/// The minimum that a value or file counts for in a folder or for an uploader, who could otherwise use up the numbers.
const ITEM_BYTES_MIN: usize = 8 << 10;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Creates or changes a secret.
        SetSecret {
            name: Name,
            value: Sealed,
            /// The retained version that has the same plaintext. It becomes current instead of `value`.
            same_as: Option<Time>,
            /// Whether the scheduler updates the services and jobs that use the secret.
            deploys: bool,
            /// Whether that update supersedes running deployments.
            force: bool,
        },
        /// Removes a secret with all its values.
        RemoveSecret { name: Name },
        /// Stores a file. The caller has verified its digest.
        StoreFile { digest: Digest, content: Bytes, uploader: Arc<str> },
        /// Deletes earlier values and files. The scheduler spares those that are in use.
        CollectContents { values: Vec<(Name, Time)>, files: Vec<Digest> },
        /// Seals new values with a key that a majority of the masters has stored.
        ActivateKey { key: u64 },
        /// Replaces sealed values of any subject.
        ResealValues { values: Vec<Replacement> },
        /// Records that an agent has a secret resolver, and drops the agents that no longer exist.
        RecordResolver { agent: AgentId, removed: Vec<AgentId> },
    }
}

pub(crate) fn decide(
    all: &crate::State,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = &all.secrets;
    let event = match command.clone() {
        Command::SetSecret { name, value, same_as, .. } => set(state, now, name, value, same_as)?,
        Command::RemoveSecret { name } if state.secrets.contains_key(&name) => {
            Some(Event::SecretRemoved { name })
        }
        Command::RemoveSecret { name } => {
            return Err(Rejection::NotFound(format!("secret '{name}'")));
        }
        Command::StoreFile { digest, content, uploader } => {
            Some(store(state, digest, content, uploader)?)
        }
        Command::CollectContents { mut values, mut files } => {
            values.retain(|(name, version)| {
                let is_earlier = |it: &Secret| it.current != *version;
                state.value(name, *version).is_some()
                    && state.secrets.get(name).is_some_and(is_earlier)
            });
            files.retain(|it| state.files.contains_key(it));
            (values.len() + files.len() > 0).then_some(Event::ContentsCollected { values, files })
        }
        Command::ActivateKey { key } => {
            (state.key != Some(key)).then_some(Event::KeyActivated { key })
        }
        Command::ResealValues { mut values } => {
            // A later rotation has overtaken the others.
            values.retain(|it| Some(it.new.key) == state.key);
            (!values.is_empty()).then_some(Event::ValuesResealed { values })
        }
        Command::RecordResolver { agent, removed } => (!state.resolvers.contains(&agent))
            .then_some(Event::ResolverRecorded { agent, removed }),
    };
    Ok(event.into_iter().collect())
}

fn set(
    state: &State,
    now: Time,
    name: Name,
    value: Sealed,
    same_as: Option<Time>,
) -> Result<Option<Event>, Rejection> {
    check_name(&name).map_err(Rejection::Invalid)?;
    let current = state.secrets.get(&name).map(|it| it.current);
    if let Some(version) = same_as.filter(|it| state.value(&name, *it).is_some()) {
        let is_change = current != Some(version);
        return Ok(is_change.then_some(Event::SecretSet { name, version, value: None }));
    }
    let (mut total, mut own) = (value.bytes.len(), value.bytes.len());
    for (other, secret) in &state.secrets {
        let sizes = || secret.values.values().map(|it| it.bytes.len());
        total += sizes().sum::<usize>();
        if folder(other) == folder(&name) {
            own += sizes().map(|it| it.max(ITEM_BYTES_MIN)).sum::<usize>();
        }
    }
    let exceeded = if current.is_none() && state.secrets.len() >= SECRETS_MAX {
        format!("the cluster can have at most {SECRETS_MAX} secrets")
    } else if total > SECRETS_BYTES_MAX {
        format!("all secrets together can have at most {} MiB", SECRETS_BYTES_MAX >> 20)
    } else if own > FOLDER_BYTES_MAX {
        format!("the secrets of one folder can have at most {} MiB", FOLDER_BYTES_MAX >> 20)
    } else {
        let version = now.max(state.version.after_ms(1));
        return Ok(Some(Event::SecretSet { name, version, value: Some(value) }));
    };
    Err(Rejection::Conflict(format!("{exceeded}; remove secrets that are no longer used")))
}

fn store(
    state: &State,
    digest: Digest,
    content: Bytes,
    uploader: Arc<str>,
) -> Result<Event, Rejection> {
    if !is_digest(&digest) || content.len() > FILE_BYTES_MAX {
        return Err(Rejection::Invalid(format!(
            "a file must be at most {} MiB, and be named by its SHA-256 hash",
            FILE_BYTES_MAX >> 20
        )));
    }
    let (mut count, mut total, mut own) = (1, content.len(), content.len());
    // The same limits apply to a known content, so that the response does not reveal it.
    for (_, file) in state.files.iter().filter(|(it, _)| **it != digest) {
        (count, total) = (count + 1, total + file.content.len());
        if file.is_from(&uploader) {
            own += file.content.len().max(ITEM_BYTES_MIN);
        }
    }
    let exceeded = if count > FILES_MAX || total > STORED_FILE_BYTES_MAX {
        format!(
            "the cluster can store at most {FILES_MAX} files of {} MiB",
            STORED_FILE_BYTES_MAX >> 20
        )
    } else if own > UPLOADER_BYTES_MAX {
        format!("one principal can store at most {} MiB of files", UPLOADER_BYTES_MAX >> 20)
    } else {
        let content = (!state.files.contains_key(&digest)).then_some(content);
        return Ok(Event::FileStored { digest, content, uploader });
    };
    Err(Rejection::Conflict(format!(
        "{exceeded} in all; remove services and jobs with large files, and put such files into images"
    )))
}
