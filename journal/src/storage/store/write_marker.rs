//! Records the number of the last synced write. redb silently rolls back a corrupt last transaction as if a crash had
//! interrupted it; this marker reveals that it had been acknowledged.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::tail::TailState;
use crate::types::error::OpenError;

/// The marker's offset: the end of the tail's first page, of which redb uses the first 320 bytes. A copy taken from a
/// running master thus has the marker and redb's header from the same moment.
const OFFSET: usize = 4096 - MARKER_BYTES;
/// The write number and a prefix of its BLAKE3 hash.
const MARKER_BYTES: usize = 16;
/// A second copy of the marker, which reveals that the tail was replaced with an older one.
const MARKER_FILE: &str = "written";

/// Numbers the writes to one tail, and records which have completed.
pub(super) struct WriteMarker {
    tail: File,
    marker_file: File,
    number: u64,
}

impl WriteMarker {
    /// Continues from the tail's last write.
    pub(super) fn open(path: &Path, state: &TailState) -> io::Result<Self> {
        let open = |path: &Path, create| OpenOptions::new().write(true).create(create).open(path);
        let (tail, marker_file) =
            (open(path, false)?, open(&path.with_file_name(MARKER_FILE), true)?);
        // An empty marker is valid, and the next write fills it in.
        if path.parent().is_some_and(|dir| read_marker_file(dir).is_err()) {
            tracing::warn!(file = MARKER_FILE, "the write marker is corrupt; rewriting it");
            marker_file.set_len(0)?;
        }
        Ok(Self { tail, marker_file, number: state.write })
    }

    /// Returns the number of the next write.
    pub(super) fn next(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    /// Records that the newest write is on disk. The marker is not synced: losing it in a power failure only leaves
    /// open whether a write completed.
    pub(super) fn note(&self) {
        let note = encode(self.number);
        // If the marker cannot be written, the next write fails too.
        let _ = self.tail.write_all_at(&note, OFFSET as u64);
        let _ = self.marker_file.write_all_at(&note, 0);
    }
}

/// Reads the marker file in `dir`. It is empty or zeroed if the power failed before it reached the disk.
pub(crate) fn read_marker_file(dir: &Path) -> Result<Option<u64>, OpenError> {
    let path = dir.join(MARKER_FILE);
    let note = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(OpenError::io(&path))?,
    };
    let number = decode(&note);
    if number.is_none() && note.iter().any(|byte| *byte != 0) {
        return Err(OpenError::damaged(&path, "checksum mismatch"));
    }
    Ok(number)
}

/// Deletes the marker file of the tail at `path`, which is about to be created.
pub(super) fn clear(path: &Path) -> io::Result<()> {
    match fs::remove_file(path.with_file_name(MARKER_FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Reads the marker in the tail at `path`.
pub(super) fn read_marker(path: &Path) -> io::Result<Option<u64>> {
    let mut note = [0; MARKER_BYTES];
    match File::open(path)?.read_exact_at(&mut note, OFFSET as u64) {
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
        read => Ok(read.ok().and_then(|()| decode(&note))),
    }
}

/// Reads the marker in a copy of a tail.
pub(super) fn marker_in(bytes: &[u8]) -> Option<u64> {
    decode(bytes.get(OFFSET..OFFSET + MARKER_BYTES)?)
}

fn encode(number: u64) -> [u8; MARKER_BYTES] {
    let number = number.to_le_bytes();
    let mut note = [0; MARKER_BYTES];
    note[..8].copy_from_slice(&number);
    note[8..].copy_from_slice(&blake3::hash(&number).as_bytes()[..8]);
    note
}

/// Returns `None` for a missing or corrupt marker.
fn decode(note: &[u8]) -> Option<u64> {
    let number = u64::from_le_bytes(*note.first_chunk()?);
    (encode(number) == note).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_marker_is_ignored() {
        let note = encode(7);
        assert_eq!(decode(&note), Some(7));
        assert_eq!(decode(&[0; MARKER_BYTES]), None);
        for at in 0..MARKER_BYTES {
            let mut bad = note;
            bad[at] ^= 1;
            assert_eq!(decode(&bad), None, "byte {at}");
        }
    }
}
