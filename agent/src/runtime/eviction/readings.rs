//! Reads the CPU time and the memory of each workload. One that has not run costs a single system call.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use agent_shim::cgroups::{Cgroups, Subsystem};

use super::workloads::Workload;
use crate::runtime::usage::IdleCache;

#[derive(Clone, Copy, Default)]
pub(super) struct Reading {
    pub(super) cpu_ms: u64,
    pub(super) used_mb: u64,
    /// The inode of its memory cgroup, if it has one. The kernel numbers cgroups in the order of their creation.
    pub(super) cgroup_number: Option<u64>,
}

impl Reading {
    /// Reads the current values, which an eviction must be based on.
    pub(super) fn of(cgroups: &Cgroups, id: &str) -> Self {
        let directory = cgroups.directory(Subsystem::Memory, id);
        Self {
            cpu_ms: cgroups.cpu_ms(id).unwrap_or(0),
            used_mb: cgroups.used_bytes(&directory) >> 20,
            cgroup_number: directory.metadata().ok().map(|it| it.ino()),
        }
    }
}

/// The readings of the last update, by container id.
#[derive(Default)]
pub(super) struct Readings {
    latest: BTreeMap<String, Reading>,
    idle: IdleCache<Reading>,
}

impl Readings {
    pub(super) fn update(&mut self, cgroups: &Cgroups, all: &[Workload]) {
        self.idle.expire(Instant::now());
        self.latest.clear();
        for Workload { id, .. } in all {
            let read = || Some(Reading::of(cgroups, id));
            let reading = self.idle.get_or_read(id, cgroups.cpu_ns(id), read);
            self.latest.insert(id.clone(), reading.unwrap_or_default());
        }
    }

    pub(super) fn get(&self, id: &str) -> Reading {
        self.latest.get(id).copied().unwrap_or_default()
    }
}
