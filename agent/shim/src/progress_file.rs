//! The file in a runtime directory through which a task slot shows its progress to this and later agents.
//!
//! It has one record that the shim overwrites in place, and then optional pairs of words: the announcement
//! of the latest start, and the usage at each position. It is not synced, so it is not read after a reboot.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use agent_model::exit::Exit;
use nix::time::{ClockId, clock_gettime};
use task_slots::{Progress, QUEUED_MAX, Usage};

use crate::runtime_directory::RuntimeDirectory;

const NAME: &str = "slot";
/// The number of 64-bit words in the record. A copy follows them, because a read can overlap a write.
const WORDS: usize = 8;
const RECORD_BYTES: usize = WORDS * 8;
const PAIR_BYTES: usize = 16;

/// Returns the time since the host's boot, which all processes share.
pub fn monotonic_now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map_or(Duration::ZERO, Into::into)
}

/// Adds what only the file has to the exit of a slot: the usage of earlier indexes, and the position of a killed shim.
pub fn complete_exit(directory: &RuntimeDirectory, exit: &mut Exit) {
    if exit.status.is_some() && exit.position.is_none_or(|position| position == 0) {
        return;
    }
    let Ok(file) = ProgressFile::open(directory) else { return };
    let Some((announced, _)) = file.announcement() else { return };
    let position = *exit.position.get_or_insert(announced);
    let accounting = exit.accounting.get_or_insert_default();
    accounting.earlier = file.usage_before(position);
    // Only an index that has succeeded has its usage in the file.
    if exit.status.is_none()
        && let Some(usage) = file.read_pairs(position + 1, 1).pop()
    {
        (accounting.exit_code, accounting.usage) = (Some(0), Some(usage.into()));
        (exit.status, exit.failure) = (Some(0), None);
    }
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

    /// Notes that the index at `position` is about to start, and that the scheduler has all before `recorded`.
    pub(crate) fn announce(&self, position: u32, recorded: u32) -> io::Result<()> {
        self.write_pair(0, [position.into(), recorded.into()])
    }

    fn announcement(&self) -> Option<(u32, u32)> {
        self.read_pairs(0, 1).pop().map(|(position, recorded)| (position as u32, recorded as u32))
    }

    /// Notes that the index at `position` has succeeded.
    pub(crate) fn add_usage(&self, position: u32, usage: Usage) -> io::Result<()> {
        self.write_pair(position + 1, [usage.cpu_us, usage.memory_kb])
    }

    /// Returns the usage of the indexes directly before `position` that the scheduler may not have recorded.
    pub fn usage_before(&self, position: u32) -> Vec<Usage> {
        let recorded = self.announcement().map_or(position, |(_, recorded)| recorded);
        let count = position.saturating_sub(recorded).min(QUEUED_MAX);
        self.read_pairs(position - count + 1, count).into_iter().map(Usage::from).collect()
    }

    fn write_pair(&self, number: u32, words: [u64; 2]) -> io::Result<()> {
        self.0.write_all_at(words.map(u64::to_le_bytes).as_flattened(), offset_of_pair(number))
    }

    /// Returns all of the pairs, or none.
    fn read_pairs(&self, first: u32, count: u32) -> Vec<(u64, u64)> {
        let mut bytes = vec![0_u8; count as usize * PAIR_BYTES];
        if self.0.read_exact_at(&mut bytes, offset_of_pair(first)).is_err() {
            return Vec::new();
        }
        let pairs = bytes.as_chunks::<8>().0.as_chunks::<2>().0;
        pairs
            .iter()
            .map(|[left, right]| (u64::from_le_bytes(*left), u64::from_le_bytes(*right)))
            .collect()
    }

    /// Reads the record. Returns `None` if it is being written.
    pub fn read(&self, now: Duration) -> Option<Record> {
        let mut bytes = [0; 2 * RECORD_BYTES];
        self.0.read_exact_at(&mut bytes, 0).ok()?;
        let (record, copy) = bytes.split_at(RECORD_BYTES);
        // The first usage precedes the first record, and leaves zeros in its place.
        if record != copy || record == [0_u8; RECORD_BYTES] {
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

fn offset_of_pair(number: u32) -> u64 {
    (2 * RECORD_BYTES + number as usize * PAIR_BYTES) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_killed_shim_leaves_at_most_one_index_in_doubt() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        let file = ProgressFile::create(&directory).expect("created");
        let killed = || {
            let mut exit = Exit::default();
            complete_exit(&directory, &mut exit);
            (exit.position, exit.status, exit.accounting.unwrap_or_default().earlier)
        };
        let record = Record { progress: Progress::default(), earlier_cpu: Default::default() };
        file.write(&record, Duration::from_secs(1)).expect("written");
        assert_eq!(killed(), (None, None, vec![]), "no start was announced");
        let usage = Usage { cpu_us: 1, memory_kb: 2 };
        file.add_usage(0, usage).expect("written");
        assert_eq!(killed(), (Some(0), Some(0), vec![]));
        file.announce(1, 0).expect("written");
        assert_eq!(killed(), (Some(1), None, vec![usage]));
    }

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
