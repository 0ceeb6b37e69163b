//! Secrets and configuration files, and the id of the key that seals new values.
//!
//! The scheduler knows which versions of services use them. It therefore deploys a changed secret, rejects the removal
//! of one that is in use, and names the contents that can be collected.

mod decide;
mod event;
mod name;
mod reseal;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

pub(crate) use self::decide::decide;
pub use self::decide::{
    Command, FILE_BYTES_MAX, FILES_MAX, FOLDER_BYTES_MAX, SECRETS_BYTES_MAX, SECRETS_MAX,
    STORED_FILE_BYTES_MAX, UPLOADER_BYTES_MAX, VALUE_BYTES_MAX,
};
pub use self::event::Event;
pub use self::name::{check_name, context, folder, is_digest, is_login, login_name, normalize};
pub use self::reseal::Replacement;
use crate::Sealed;

/// The name of a secret, such as `shop/password`.
pub type Name = Arc<str>;
/// The SHA-256 hash of a file's content, in lowercase hexadecimal.
pub type Digest = Arc<str>;

/// Secrets and configuration files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The key that seals new values. The key itself is never in the journal.
    pub key: Option<u64>,
    pub secrets: OrdMap<Name, Secret>,
    pub files: OrdMap<Digest, File>,
    /// The agents that have reported a `--secret-resolver`.
    pub resolvers: OrdSet<AgentId>,
    /// The latest version that was assigned to a value.
    pub version: Time,
    /// Counts the events that can invalidate a prepared definition.
    pub revision: u64,
}

/// The values of one secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The version that new definitions get.
    pub current: Time,
    /// When it was last set.
    pub changed_at: Time,
    /// The current value, and the earlier ones that retained versions of services use.
    pub values: OrdMap<Time, Sealed>,
}

/// The content of a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    pub content: Bytes,
    /// The latest principals that uploaded it, oldest first. An anonymous client has the empty name.
    pub uploaders: Vec<Arc<str>>,
    /// The time of the latest upload.
    pub uploaded_at: Time,
}

impl State {
    /// Returns one value of a secret.
    pub fn value(&self, name: &str, version: Time) -> Option<&Sealed> {
        self.secrets.get(name)?.values.get(&version)
    }

    /// Iterates over the names of the secrets in a folder.
    pub fn in_folder<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Name> {
        self.secrets.keys().filter(move |it| folder(it) == name)
    }
}

impl File {
    /// Returns whether a principal has shown that it knows the content.
    pub fn is_from(&self, principal: &str) -> bool {
        self.uploaders.iter().any(|it| **it == *principal)
    }
}
