//! Reads exported encryption keys, and finds those that a backup needs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::Context;
use history::states::States;
use history::{Journal, Moment};
use keyring::Zeroizing;

/// Exceeds the size of an export with the maximum number of keys.
const BYTES_MAX: u64 = 1 << 20;

/// Reads and validates an export, and returns it with the ids of its keys.
pub(super) fn read(path: &Path) -> anyhow::Result<(Zeroizing<String>, BTreeSet<u64>)> {
    let (mut text, context) =
        (Zeroizing::new(String::new()), || format!("cannot read keys from {}", path.display()));
    File::open(path)
        .and_then(|it| it.take(BYTES_MAX).read_to_string(&mut text))
        .with_context(context)?;
    let ids = keyring::ids_in(&text).with_context(context)?;
    Ok((text, ids))
}

/// Returns the ids of the keys that have sealed the latest state of a journal.
pub(super) fn needed_by(journal: &Path) -> anyhow::Result<BTreeSet<u64>> {
    let states = States::at(&Journal::open(journal)?, Moment::Now)?;
    Ok(states.scheduler.platform.sealed().iter().map(|it| it.key).collect())
}

/// Formats ids as `secret key list` shows them.
pub(super) fn describe<'a>(ids: impl Iterator<Item = &'a u64>) -> String {
    ids.map(|it| format!("{it:016x}")).collect::<Vec<_>>().join(", ")
}
