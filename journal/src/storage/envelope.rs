//! The form of the `identity` file in a backup, which lets the CLI of an earlier release save a later release's journal.
//!
//! `backup create` verifies the hash chain, and needs to understand no payload. Yet released CLIs reject an identity whose format
//! marks newer payloads. So a backup has a placeholder in a format that they accept, with the real identity in a field that they
//! ignore. The placeholder has no node ID, so they cannot restore the backup, which would drop the newer parts.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::identity::{self, Identity, IdentityFile, write_durably};
use crate::types::error::OpenError;
use crate::types::format::COMPACT_FORMAT;

/// The latest format that changed the files themselves, and not only their payloads.
const FILES_FORMAT: u32 = COMPACT_FORMAT;
/// The first format whose release reads envelopes.
const FIRST_ENCLOSED_FORMAT: u32 = 8;

#[derive(Serialize, Deserialize)]
struct Envelope {
    #[serde(flatten)]
    placeholder: IdentityFile,
    /// The bytes of the member's `identity` file.
    enclosed: Vec<u8>,
}

/// Returns the backup's form of an `identity` file. Formats from before envelopes stay plain, so that their releases can restore them.
pub(crate) fn wrap(file: Vec<u8>) -> io::Result<Vec<u8>> {
    let IdentityFile { identity, .. } = rmp_serde::from_slice(&file).map_err(io::Error::other)?;
    if identity.format < FIRST_ENCLOSED_FORMAT {
        return Ok(file);
    }
    let placeholder = Identity { format: FILES_FORMAT, node: 0, ..identity }.into();
    rmp_serde::to_vec_named(&Envelope { placeholder, enclosed: file }).map_err(io::Error::other)
}

/// Returns the enclosed `identity` file, or `file` if that is not an envelope.
pub(super) fn unwrap(file: Vec<u8>) -> Vec<u8> {
    rmp_serde::from_slice::<Envelope>(&file).map_or(file, |envelope| envelope.enclosed)
}

/// Runs `verify` on a staged backup, with the placeholder as its identity if the real one is too new. Leaves the real one in `dir`.
pub(crate) fn verify_staged<T, E: From<OpenError>>(
    dir: &Path,
    verify: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let path = dir.join(identity::FILE);
    let file = fs::read(&path).map_err(OpenError::io(&path))?;
    let Ok(envelope) = rmp_serde::from_slice::<Envelope>(&file) else { return verify() };
    if matches!(Identity::load(dir), Err(OpenError::Format { .. })) {
        envelope.placeholder.identity.save(dir)?;
    }
    let verified = verify()?;
    write_durably(&path, &envelope.enclosed).map_err(OpenError::io(&path))?;
    Ok(verified)
}
