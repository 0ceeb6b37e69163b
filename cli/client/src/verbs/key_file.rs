//! Reads exported encryption keys.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use keyring::Zeroizing;

use crate::client::read_small;

/// Reads and validates an export, and returns it with the ids of its keys.
pub fn read(path: &Path) -> anyhow::Result<(Zeroizing<String>, BTreeSet<u64>)> {
    let context = || format!("cannot read keys from {}", path.display());
    let text = Zeroizing::new(read_small(path)?);
    let ids = keyring::ids_in(&text).with_context(context)?;
    Ok((text, ids))
}

/// Formats ids as `secret key list` shows them.
pub fn describe<'a>(ids: impl Iterator<Item = &'a u64>) -> String {
    ids.map(|it| format!("{it:016x}")).collect::<Vec<_>>().join(", ")
}
