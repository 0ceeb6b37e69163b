//! What the scheduler and an agent exchange about a *replica*: the container and the anonymous volumes that a
//! service's instance leaves to its successor.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The capability of an agent that reads launch messages of version 1, and each [`Order`].
pub const CAPABILITY: i32 = 19;
/// Ends the name of a group volume that holds anonymous volumes.
pub const ANONYMOUS_SUFFIX: &str = ".anonymous";
/// Starts an agent's summary of skipped edits if all are deletions, so that the container has every local file.
pub const KEPT_FILES: &str = "kept files that are missing locally";

/// Identifies a replica and its container, in a launch and in a status update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub id: String,
    pub number: u32,
    /// Names the writable layer. Its 48 bits are also the default [`hostname`].
    pub container: u64,
    /// Whether an anonymous volume differs from the image that it was filled from.
    pub has_data: bool,
    /// Whether the container has an anonymous volume that is not scratch. Only a status update sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_volumes: bool,
    /// Set after an [`Order::Inspect`], and if the container exits with files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contents: Option<Contents>,
    /// With [`Contents::Files`], whether all of them are temporary, as those in `/tmp` are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_temporary: Option<bool>,
}

/// What a container has outside its volumes that a new container would lack. A later variant outweighs an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Contents {
    Empty,
    /// It accepts TCP connections, so clients may have stored data in its memory.
    Listener,
    /// Its writable layer has files other than caches, logs and runtime state.
    Files,
}

/// The replica that a task runs in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLaunch {
    pub status: ReplicaStatus,
    /// The role and the persistence id that its anonymous volumes have once they hold data.
    pub role: String,
    pub volume: String,
    /// The anonymous volumes at or below these paths are deleted with the container.
    pub scratch: Vec<String>,
}

/// The scheduler's request about an agent's replicas. It may be lost or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Deletes all other replicas once they have stopped, except for their data. The agent reports that as [`Unclaimed`].
    Retain {
        framework: String,
        ids: BTreeSet<String>,
    },
    /// Makes a running task's container a replica, unless it is one. A status update reports the result.
    Adopt {
        framework: String,
        task: String,
        replica: ReplicaLaunch,
    },
    Signal {
        framework: String,
        task: String,
        number: i32,
    },
    /// Requests a status update with the [`Contents`] of a running task.
    Inspect {
        framework: String,
        task: String,
    },
}

/// An agent's report of the data of deleted replicas that is no volume yet. It is repeated until the volumes exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unclaimed {
    /// The role of each, by its persistence id.
    pub volumes: BTreeMap<String, String>,
}

/// Formats the default host name of a container, as Docker does.
pub fn hostname(container: u64) -> String {
    format!("{container:012x}")
}

/// Returns the container whose [`hostname`] is the start of a UUID.
pub fn container_of(uuid: &str) -> u64 {
    let digits = uuid.chars().filter_map(|digit| digit.to_digit(16)).take(12);
    digits.fold(0, |number, digit| number * 16 + u64::from(digit))
}

/// Returns whether a persistent volume with this id may have its files before it is created.
pub fn is_anonymous(id: &str) -> bool {
    id.strip_suffix("#group").is_some_and(|rest| rest.ends_with(ANONYMOUS_SUFFIX))
}
