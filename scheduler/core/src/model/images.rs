//! The exact images of a version.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

/// The image that a service's task runs, as its launch and its agent state it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningImage {
    /// The [`changed_at`](super::Version::changed_at) of the version that the task was launched with.
    pub revision: Time,
    pub digest: Arc<str>,
}

/// The digest of each image name that has been resolved. Names that an agent did not pull from a registry have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Images(pub BTreeMap<Arc<str>, Arc<str>>);

impl Images {
    /// Returns whether no name has been resolved.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the digest of an image name.
    pub fn digest(&self, name: &str) -> Option<&Arc<str>> {
        self.0.get(name)
    }

    /// Returns whether the two resolve a name differently.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.0.iter().any(|(name, own)| other.digest(name).is_some_and(|it| it != own))
    }

    /// Adds the names of `other` that have no digest yet.
    pub fn complete(&mut self, other: &Self) {
        for (name, digest) in &other.0 {
            self.0.entry(name.clone()).or_insert_with(|| digest.clone());
        }
    }
}
