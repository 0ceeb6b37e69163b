//! Records the number of the last synced write. redb silently rolls back a corrupt last transaction as if a crash had
//! interrupted it; this marker reveals that it had been acknowledged.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::tail::TailState;
use crate::types::error::OpenError;

/// Where the note lies: at the end of the file's first page, of which redb uses the first 320 bytes. A copy that is
/// made while a master runs has the note and what redb says of its newest write from the same moment.
const PLACE: usize = 4096 - NOTE_BYTES;
/// The number of the write, and the beginning of its BLAKE3.
const NOTE_BYTES: usize = 16;
/// The file beside the tail that has the note once more: so an older tail that is put in its place is recognized.
const BESIDE: &str = "written";

/// Numbers the writes to one tail, and notes which were complete.
pub(super) struct WriteMarker {
    tail: File,
    beside: File,
    number: u64,
}

impl WriteMarker {
    /// Goes on from the newest write that is there.
    pub(super) fn open(path: &Path, state: &TailState) -> io::Result<Self> {
        let open = |path: &Path, create| OpenOptions::new().write(true).create(create).open(path);
        let (tail, beside) = (open(path, false)?, open(&path.with_file_name(BESIDE), true)?);
        Ok(Self { tail, beside, number: state.write })
    }

    /// The number of the next write.
    pub(super) fn next(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    /// Notes that the newest write is on the disk. The note itself is not synced: what is lost of it with the power
    /// only leaves open whether a write was complete.
    pub(super) fn note(&self) {
        let note = encode(self.number);
        // a disk that takes no note will fail the next write, too
        let _ = self.tail.write_all_at(&note, PLACE as u64);
        let _ = self.beside.write_all_at(&note, 0);
    }
}

/// The note beside the tail in `dir`. If the power went before it was on the disk, it is empty or zero.
pub(crate) fn noted_beside(dir: &Path) -> Result<Option<u64>, OpenError> {
    let path = dir.join(BESIDE);
    let note = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(OpenError::io(&path))?,
    };
    let noted = decode(&note);
    if noted.is_none() && note.iter().any(|byte| *byte != 0) {
        return Err(OpenError::damaged(&path, "checksum mismatch"));
    }
    Ok(noted)
}

/// Removes the note beside the tail at `path`, which is about to be made.
pub(super) fn forget(path: &Path) -> io::Result<()> {
    match fs::remove_file(path.with_file_name(BESIDE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// The note in the tail at `path`.
pub(super) fn noted_at(path: &Path) -> io::Result<Option<u64>> {
    let mut note = [0; NOTE_BYTES];
    match File::open(path)?.read_exact_at(&mut note, PLACE as u64) {
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
        read => Ok(read.ok().and_then(|()| decode(&note))),
    }
}

/// The note in a copy of a tail.
pub(super) fn noted_in(bytes: &[u8]) -> Option<u64> {
    decode(bytes.get(PLACE..PLACE + NOTE_BYTES)?)
}

fn encode(number: u64) -> [u8; NOTE_BYTES] {
    let number = number.to_le_bytes();
    let mut note = [0; NOTE_BYTES];
    note[..8].copy_from_slice(&number);
    note[8..].copy_from_slice(&blake3::hash(&number).as_bytes()[..8]);
    note
}

/// None if there is no note, or a damaged one.
fn decode(note: &[u8]) -> Option<u64> {
    let number = u64::from_le_bytes(*note.first_chunk()?);
    (encode(number) == note).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_note_says_nothing() {
        let note = encode(7);
        assert_eq!(decode(&note), Some(7));
        assert_eq!(decode(&[0; NOTE_BYTES]), None);
        for at in 0..NOTE_BYTES {
            let mut bad = note;
            bad[at] ^= 1;
            assert_eq!(decode(&bad), None, "byte {at}");
        }
    }
}
