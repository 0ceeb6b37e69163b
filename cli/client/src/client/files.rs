//! Reads tokens, secrets and certificates from files, within a size limit.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};
use identity::token::Bearer;

use super::context::certificates;

const BYTES_MAX: u64 = 1 << 20;

/// Reads a text file.
pub(crate) fn read_small(path: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    let read = File::open(path).and_then(|it| it.take(BYTES_MAX + 1).read_to_string(&mut text));
    let bytes = read.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        bytes as u64 <= BYTES_MAX,
        "cannot read {}: it exceeds {BYTES_MAX} bytes",
        path.display()
    );
    Ok(text)
}

/// Reads a file with one token.
pub(crate) fn read_token(path: &Path) -> anyhow::Result<Bearer> {
    read_small(path)?.parse().with_context(|| format!("cannot use {}", path.display()))
}

/// Reads the certificates of a PEM file, without any key that it has besides.
pub(crate) fn read_ca(path: &Path) -> anyhow::Result<String> {
    let found = certificates(&read_small(path)?)
        .with_context(|| format!("cannot use {}", path.display()))?;
    Ok(found.iter().map(|it| super::pinning::pem(it)).collect())
}
