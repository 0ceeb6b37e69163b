//! Records the last write known to be durable. redb silently rolls back an unreadable final commit; the watermark
//! distinguishes corruption from a torn write.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Offset of the watermark: the end of the first page, of which redb uses only the first 320 bytes.
const OFFSET: usize = 4096 - 2 * NUMBER_BYTES;
const NUMBER_BYTES: usize = 8;

pub(super) struct Watermark(File);

impl Watermark {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        File::options().write(true).open(path).map(Self)
    }

    /// Records that all events before `next` are durable. The watermark is not synced: losing it to a power failure
    /// only leaves open whether the last write was complete.
    pub(super) fn write(&self, next: u64) {
        let mark = [next.to_le_bytes(), (!next).to_le_bytes()].concat();
        // If this fails, the next commit fails too.
        let _ = self.0.write_all_at(&mark, OFFSET as u64);
    }
}

/// Returns the watermark in the bytes of a checkpoint, or 0 if there is none.
pub(super) fn watermark_of(checkpoint: &[u8]) -> u64 {
    let mark = checkpoint.get(OFFSET..).unwrap_or_default();
    let number = |from| mark.get(from..)?.first_chunk().copied().map(u64::from_le_bytes);
    match (number(0), number(NUMBER_BYTES)) {
        (Some(next), Some(check)) if next == !check => next,
        _ => 0,
    }
}
