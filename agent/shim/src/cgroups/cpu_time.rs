//! Reads the CPU time of containers. Every monitor polls it, so its file stays open, and a poll is one system call.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{MutexGuard, PoisonError};

use super::{Cgroups, Subsystem};

/// Enough for the first line of either file.
const LINE_BYTES: usize = 64;

impl Cgroups {
    /// Returns the CPU time of a container.
    pub fn cpu_ms(&self, container_id: &str) -> Option<u64> {
        self.cpu_ns(container_id).map(|time| time / 1_000_000)
    }

    /// Returns the CPU time of a container, which changes whenever one of its threads has run.
    pub fn cpu_ns(&self, container_id: &str) -> Option<u64> {
        let mut files = self.lock_cpu_files();
        if let Some(time) = files.get(container_id).and_then(read_ns) {
            return Some(time);
        }
        files.remove(container_id);
        let name = Subsystem::Cpuacct.marker_file(self.is_unified);
        let file = File::open(self.directory(Subsystem::Cpuacct, container_id).join(name)).ok()?;
        let time = read_ns(&file)?;
        files.insert(container_id.to_owned(), file);
        Some(time)
    }

    pub(super) fn lock_cpu_files(&self) -> MutexGuard<'_, BTreeMap<String, File>> {
        self.cpu_files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads `cpuacct.usage` of cgroups v1, or `cpu.stat` of v2.
fn read_ns(file: &File) -> Option<u64> {
    let mut bytes = [0; LINE_BYTES];
    let length = file.read_at(&mut bytes, 0).ok()?;
    let line = str::from_utf8(&bytes[..length]).ok()?.lines().next()?;
    match line.strip_prefix("usage_usec ") {
        Some(time) => time.parse::<u64>().ok()?.checked_mul(1000),
        None => line.parse().ok(),
    }
}
