//! The file in a runtime directory through which a task slot shows its progress to this and later agents.
//!
//! It is one record that the shim overwrites in place. It is not synced, and is only read while the shim is alive.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use task_slots::Progress;

use crate::runtime_directory::RuntimeDirectory;

const NAME: &str = "slot";
/// The number of 64-bit words in the record. A copy follows them, because a read can overlap a write.
const WORDS: usize = 8;
const RECORD_BYTES: usize = WORDS * 8;

/// Returns the time since the host's boot, which all processes share.
pub fn monotonic_now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map_or(Duration::ZERO, Into::into)
}

/// The content of a [`ProgressFile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    /// The slot's state when the file was read.
    pub progress: Progress,
    /// The user and system CPU time of the indexes before the current one.
    pub earlier_cpu: [Duration; 2],
}

/// An open progress file.
#[derive(Debug)]
pub struct ProgressFile(File);

impl ProgressFile {
    pub(crate) fn create(directory: &RuntimeDirectory) -> io::Result<Self> {
        File::create(directory.0.join(NAME)).map(Self)
    }

    /// Opens the file, which exists once the container's own index has succeeded.
    pub fn open(directory: &RuntimeDirectory) -> io::Result<Self> {
        File::open(directory.0.join(NAME)).map(Self)
    }

    pub(crate) fn write(&self, record: &Record, now: Duration) -> io::Result<()> {
        let Record { progress, earlier_cpu: [user, system] } = record;
        let words: [u64; WORDS] = [
            progress.position.into(),
            (now.as_millis() as u64).saturating_sub(progress.elapsed_ms),
            progress.queued.into(),
            progress.wanted.into(),
            progress.is_idle.into(),
            progress.is_closed.into(),
            user.as_micros() as u64,
            system.as_micros() as u64,
        ];
        self.0.write_all_at(&words.map(u64::to_le_bytes).as_flattened().repeat(2), 0)
    }

    /// Reads the record. Returns `None` if it is being written.
    pub fn read(&self, now: Duration) -> Option<Record> {
        let mut bytes = [0; 2 * RECORD_BYTES];
        self.0.read_exact_at(&mut bytes, 0).ok()?;
        let (record, copy) = bytes.split_at(RECORD_BYTES);
        if record != copy {
            return None;
        }
        let words = record.as_chunks::<8>().0;
        let [position, started_ms, queued, wanted, is_idle, is_closed, user, system] =
            std::array::from_fn(|it| u64::from_le_bytes(words[it]));
        let progress = Progress {
            position: position as u32,
            elapsed_ms: (now.as_millis() as u64).saturating_sub(started_ms),
            queued: queued as u32,
            wanted: wanted as u32,
            is_idle: is_idle != 0,
            is_closed: is_closed != 0,
        };
        Some(Record { progress, earlier_cpu: [user, system].map(Duration::from_micros) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_ages_and_a_partial_one_is_not_read() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        let written = ProgressFile::create(&directory).expect("created");
        let (file, at) = (ProgressFile::open(&directory).expect("opened"), Duration::from_secs);
        assert_eq!(file.read(at(9)), None);
        let progress = Progress { position: 7, queued: 3, is_closed: true, ..Progress::default() };
        let record = Record { progress, earlier_cpu: [at(1), at(2)] };
        written.write(&record, at(9)).expect("written");
        let progress = Progress { elapsed_ms: 2000, ..progress };
        assert_eq!(file.read(at(11)), Some(Record { progress, ..record }));
        written.0.write_all_at(&[8], 0).expect("written");
        assert_eq!(file.read(at(11)), None);
    }
}
