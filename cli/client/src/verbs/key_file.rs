//! Reads exported encryption keys.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::Context;
use keyring::Zeroizing;

/// Exceeds the size of an export with the maximum number of keys.
const BYTES_MAX: u64 = 1 << 20;

/// Reads and validates an export, and returns it with the ids of its keys.
pub fn read(path: &Path) -> anyhow::Result<(Zeroizing<String>, BTreeSet<u64>)> {
    let (mut text, context) =
        (Zeroizing::new(String::new()), || format!("cannot read keys from {}", path.display()));
    File::open(path)
        .and_then(|it| it.take(BYTES_MAX).read_to_string(&mut text))
        .with_context(context)?;
    let ids = keyring::ids_in(&text).with_context(context)?;
    Ok((text, ids))
}

/// Formats ids as `secret key list` shows them.
pub fn describe<'a>(ids: impl Iterator<Item = &'a u64>) -> String {
    ids.map(|it| format!("{it:016x}")).collect::<Vec<_>>().join(", ")
}
