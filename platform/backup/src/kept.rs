//! The copies of volumes that agents keep of whatever data they destroy, overwrite or set aside.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An agent's copies, by their ids.
pub type Report = BTreeMap<String, Reported>;

/// One copy, as its agent reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// The persistence id.
    pub volume: String,
    /// Unknown if the copy has no record.
    pub role: Option<String>,
    /// The arrival whose installation has replaced it.
    pub arrival: Option<String>,
    /// Whether it is known to have all data that the volume had.
    pub is_intact: bool,
    /// Whether its volume was destroyed.
    pub is_destroyed: bool,
    /// The path in the volume whose files were overwritten in place. The copy has no others.
    pub overwritten: Option<String>,
    pub kept_ms: u64,
    /// Without a time, it stays until it is deleted.
    pub expires_ms: Option<u64>,
    /// Its disk space, once that is measured.
    pub bytes: Option<u64>,
}

/// The copies that a client may see.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct KeptCopies {
    /// Oldest first.
    pub copies: Vec<KeptCopy>,
    /// The hosts whose copies are not listed, because their agents do not report them.
    pub unlisted_hosts: Vec<String>,
}

/// The former data of a volume on one host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeptCopy {
    pub id: String,
    pub volume: String,
    pub host: String,
    /// `destroyed` with its volume, `overwritten` in place, `replaced` by a restore on its host, `former` once another host has
    /// the volume, or a `conflict` with writes that the volume may lack.
    pub kind: String,
    /// The only file or directory of the volume that it has.
    pub path: Option<String>,
    /// The number of the restore that has replaced it, while that is on record.
    pub transfer: Option<u64>,
    /// Whether it is known to have all data that the volume had.
    pub is_intact: bool,
    pub is_deleting: bool,
    pub kept_ms: u64,
    /// Null if it stays until it is deleted.
    pub expires_ms: Option<u64>,
    /// Its disk space, once that is measured.
    pub bytes: Option<u64>,
}

/// A request to put kept copies in the place of their volumes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Reinstatement {
    /// Selects the copies that the latest restore under this path has replaced.
    pub path: Option<String>,
    /// Instead of a path, the ids of copies, or their unique starts.
    pub copies: Vec<String>,
    /// Whether it is only planned.
    pub dry_run: bool,
}
