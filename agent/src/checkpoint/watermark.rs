//! Records the last write known to be durable. redb silently rolls back an unreadable final commit; the watermark
//! distinguishes corruption from a torn write.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Where the note lies: at the end of the file's first page, of which redb uses the first 320 bytes.
const PLACE: usize = 4096 - 2 * NUMBER_BYTES;
const NUMBER_BYTES: usize = 8;

pub(super) struct Watermark(File);

impl Watermark {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::options().write(true).open(path).map(Self)
    }

    /// Notes that all events before `next` are on the disk. The note itself is not synced: what is lost of it with the power
    /// only leaves open whether a write was whole.
    pub(super) fn write(&self, next: u64) {
        let note = [next.to_le_bytes(), (!next).to_le_bytes()].concat();
        // a disk that takes no note will fail the next write, too
        let _ = self.0.write_all_at(&note, PLACE as u64);
    }
}

/// The key of the event that was to come next when something was last noted in these bytes of a checkpoint: 0 if nothing was.
pub(super) fn noted(checkpoint: &[u8]) -> u64 {
    let note = checkpoint.get(PLACE..).unwrap_or_default();
    let number = |from| note.get(from..)?.first_chunk().copied().map(u64::from_le_bytes);
    match (number(0), number(NUMBER_BYTES)) {
        (Some(next), Some(check)) if next == !check => next,
        _ => 0,
    }
}
