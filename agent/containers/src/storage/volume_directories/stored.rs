//! Reads the entries of the volume list that any release has written.

use serde::Deserialize;

use super::TrackedVolume;

/// An entry of the list. Early agents wrote only the generation.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum StoredVolume {
    Old(u64),
    New { since: u64, disk: Option<String> },
}

impl From<StoredVolume> for TrackedVolume {
    fn from(stored: StoredVolume) -> Self {
        match stored {
            StoredVolume::Old(since) => Self::new(since),
            StoredVolume::New { since, disk } => Self { since, disk },
        }
    }
}
