//! Copies the tail into memory while a running master may be writing to it.

use std::fs::{File, TryLockError};
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::tail::{READERS, TAIL, Tail, TailState};
use crate::types::error::OpenError;

/// Attempts to obtain a copy that is not torn.
const MAX_TRIES: u32 = 20;
/// How often, and at what interval, a reader polls for a pause between two writes of a running master.
const PAUSE_POLLS: u32 = 1000;
const PAUSE_POLL: Duration = Duration::from_millis(1);

/// Copies the tail into memory, because a running master locks the file, and opening the file of a crashed master would
/// repair it in place.
pub(crate) fn copy_tail(dir: &Path) -> Result<(Tail, TailState), OpenError> {
    copy_tail_bytes(dir).map(|(tail, state, _)| (tail, state))
}

/// Like [`copy_tail`], and also returns the bytes of the file.
pub(crate) fn copy_tail_bytes(dir: &Path) -> Result<(Tail, TailState, Vec<u8>), OpenError> {
    let path = dir.join(TAIL);
    let mut copies = 0;
    loop {
        let bytes = {
            let _pause = pause(dir)?;
            match read_current_length(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return Err(OpenError::TailLost(dir.to_path_buf()));
                }
                read => read.map_err(OpenError::io(&path))?,
            }
        };
        copies += 1;
        match Tail::open_copy(&path, &bytes) {
            Err(OpenError::Damaged { .. }) if copies < MAX_TRIES => thread::sleep(PAUSE_POLL),
            result => return result.map(|(tail, state)| (tail, state, bytes)),
        }
    }
}

/// Reads a file up to its current length, ignoring what a master appends meanwhile.
fn read_current_length(path: &Path) -> std::io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Takes the lock that a running master holds during each write. The master then preserves the pages being copied, but
/// only for a limited time, so the copy may still be torn. Its checksums reveal that.
fn pause(dir: &Path) -> Result<Option<File>, OpenError> {
    let path = dir.join(READERS);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(OpenError::io(&path)(error)),
    };
    for _ in 0..PAUSE_POLLS {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) => thread::sleep(PAUSE_POLL),
            Err(TryLockError::Error(error)) => return Err(OpenError::io(&path)(error)),
        }
    }
    Ok(Some(file))
}
