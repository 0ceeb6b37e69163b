//! The agent's disk scanner. Quotas, eviction and usage statistics choose what to measure and when; it counts the bytes for all three.
//!
//! A directory counts as `du -s` reports it. Deleted files that a container holds open are added.

#[cfg(test)]
mod tests;
mod unlinked;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_shim::container::filesystem::FileSystem;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::du::{self, DiskUsage};

use self::unlinked::{Deleted, Unlinked};

/// How long the result of a walk can be reused.
const RECENT: Duration = Duration::from_secs(20);

/// Whether a scan may reuse the walks of earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// Walks every directory. A scan that can kill a container needs this.
    Current,
    /// Reuses the walks of the last 20 seconds.
    Recent,
}

/// A container that may have written to a scanned directory.
pub(crate) struct Writer {
    pub(crate) id: String,
    pub(crate) directory: RuntimeDirectory,
    pub(crate) sandbox: Option<PathBuf>,
    pub(crate) file_system: Option<FileSystem>,
    deleted: Vec<Deleted>,
}

impl Writer {
    pub(crate) fn read(directory: RuntimeDirectory) -> Option<Self> {
        let id = directory.0.file_name()?.to_str()?.to_owned();
        let (sandbox, file_system) = directory
            .read_spec()
            .map_or((None, None), |spec| (Some(spec.directory), spec.file_system));
        let deleted = unlinked::held(&directory, file_system.as_ref());
        Some(Self { id, directory, sandbox, file_system, deleted })
    }
}

/// The deleted files that containers hold open. Read them before any walk, during which a descriptor may be reused.
#[derive(Default)]
pub(crate) struct DeletedFiles<'a> {
    writers: Vec<&'a Writer>,
    directories: Vec<PathBuf>,
    sizes: Unlinked,
}

impl<'a> DeletedFiles<'a> {
    pub(crate) fn within(directories: Vec<PathBuf>, writers: Vec<&'a Writer>) -> Self {
        let sizes =
            unlinked::within(writers.iter().flat_map(|writer| &writer.deleted), &directories);
        Self { writers, directories, sizes }
    }

    /// Returns the bytes that are still held. A file that was linked, closed or truncated meanwhile must not count in addition to
    /// what the walk found.
    fn remaining_bytes(&self) -> u64 {
        if self.sizes.is_empty() {
            return 0;
        }
        let held =
            |writer: &&Writer| unlinked::held(&writer.directory, writer.file_system.as_ref());
        let held: Vec<_> = self.writers.iter().flat_map(held).collect();
        let now = unlinked::within(held.iter(), &self.directories);
        self.sizes.iter().filter_map(|(file, bytes)| Some(now.get(file)?.min(bytes))).sum()
    }
}

pub(crate) struct Measurement {
    pub(crate) usage: DiskUsage,
    /// The directories that could not be opened, and count as empty.
    pub(crate) errors: BTreeMap<PathBuf, io::Error>,
}

#[derive(Debug, Default)]
pub(crate) struct DiskScanner(Mutex<Walks>);

/// The latest walk of each directory, with its end.
#[derive(Debug, Default)]
struct Walks {
    latest: BTreeMap<PathBuf, (Instant, DiskUsage)>,
    pruned_at: Option<Instant>,
}

impl DiskScanner {
    /// Measures directories together. One that is inside another counts once. Blocks, but never waits for another scan.
    pub(crate) fn measure(
        &self,
        mut directories: Vec<PathBuf>,
        deleted: &DeletedFiles<'_>,
        freshness: Freshness,
        counts_inodes: bool,
    ) -> Measurement {
        directories.sort();
        directories.dedup_by(|inner, outer| inner.starts_with(outer));
        let (mut usage, mut errors) = (DiskUsage { bytes: 0, is_complete: true }, BTreeMap::new());
        for directory in directories {
            match self.measure_tree(&directory, freshness, counts_inodes) {
                Ok(tree) => {
                    usage.bytes = usage.bytes.saturating_add(tree.bytes);
                    usage.is_complete &= tree.is_complete;
                }
                Err(error) => drop(errors.insert(directory, error)),
            }
        }
        usage.bytes = usage.bytes.saturating_add(deleted.remaining_bytes());
        Measurement { usage, errors }
    }

    /// Measures one directory, without deleted files.
    pub(crate) fn measure_tree(
        &self,
        directory: &Path,
        freshness: Freshness,
        counts_inodes: bool,
    ) -> io::Result<DiskUsage> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if freshness == Freshness::Recent
            && let Some(&(ended_at, usage)) = lock().latest.get(directory)
            && ended_at.elapsed() < RECENT
        {
            return Ok(usage);
        }
        let usage = du::measure(directory, counts_inodes)?;
        let (mut walks, now) = (lock(), Instant::now());
        if walks.pruned_at.is_none_or(|time| now - time >= RECENT) {
            walks.latest.retain(|_, (ended_at, _)| now - *ended_at < RECENT);
            walks.pruned_at = Some(now);
        }
        walks.latest.insert(directory.to_owned(), (now, usage));
        Ok(usage)
    }
}
