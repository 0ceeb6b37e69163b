//! The keys and the form of the tags in which snapshots describe themselves.

use std::fmt::Display;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// The id of the cluster that wrote a snapshot.
pub const CLUSTER: &str = "cluster";
/// When that cluster became the repository's owner. The highest value identifies the current owner.
pub const EPOCH: &str = "epoch";
/// The size of the files, and the disk space that they occupied.
pub const BYTES: &str = "bytes";
pub const ALLOCATED_BYTES: &str = "allocated_bytes";
/// The time from the order of a backup to the instant that it shows.
pub const DELAY_MS: &str = "delay_ms";
/// Authenticates the description of a snapshot. A snapshot without it has no description.
pub const SEAL: &str = "seal";
/// The id of another snapshot, which restic stored although its backup failed.
pub(crate) const INCOMPLETE: &str = "incomplete";

/// restic splits a tag at commas, and trims it.
const ESCAPED: &AsciiSet = &CONTROLS.add(b',').add(b' ').add(b'%').add(b'"');

/// Returns the tag with a key and a value.
pub fn tag(key: &str, value: impl Display) -> String {
    format!("{key}={}", utf8_percent_encode(&value.to_string(), ESCAPED))
}
