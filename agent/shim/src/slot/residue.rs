//! Detects what an index has left in its cgroups that would be attributed to the next one, or count against its limits.

use std::fs::File;

use crate::container::spec::Spec;
use crate::counters::{self, number};

/// The files that count exceeded limits in either version of cgroups, and the counter's name in each.
const EVENTS: [(&str, &str); 3] =
    [("memory.oom_control", "oom_kill "), ("memory.events", "oom_kill "), ("pids.events", "max ")];
/// Below this memory usage, the slower `memory.stat` is not read. Most of it is the cache of directory entries.
const NEGLIGIBLE_BYTES: u64 = 2 << 20;

/// The open files of a container's cgroups.
pub(super) struct Residue {
    events: Vec<(File, &'static str)>,
    /// The memory usage, and its breakdown.
    memory: Option<(File, File)>,
}

impl Residue {
    pub(super) fn of(spec: &Spec) -> Self {
        let open = |name: &str| counters::open(spec, name);
        let events = EVENTS.iter().filter_map(|(file, name)| Some((open(file)?, *name))).collect();
        let usage = open("memory.usage_in_bytes").or_else(|| open("memory.current"));
        Self { events, memory: usage.zip(open("memory.stat")) }
    }

    /// Returns whether no limit was exceeded, and no file in memory is charged to the container. The kernel can reclaim
    /// the rest of what terminated processes leave.
    pub(super) fn is_empty(&self) -> bool {
        let has_files = |(usage, stat): &(File, File)| {
            number(usage, "") > Some(NEGLIGIBLE_BYTES) && number(stat, "shmem ") > Some(0)
        };
        !self.events.iter().any(|(file, name)| number(file, name) > Some(0))
            && !self.memory.as_ref().is_some_and(has_files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)], is_empty: bool) {
        let cgroup = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in files {
            std::fs::write(cgroup.path().join(name), text).expect("written");
        }
        let spec = Spec { cgroups: vec![cgroup.path().join("tasks")], ..Spec::default() };
        assert_eq!(Residue::of(&spec).is_empty(), is_empty, "{files:?}");
    }

    #[test]
    fn exceeded_limits_and_files_in_memory_are_residue() {
        check(&[], true);
        check(&[("memory.oom_control", "oom_kill_disable 1\nunder_oom 0\noom_kill 0\n")], true);
        check(&[("memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n")], false);
        check(&[("memory.events", "max 5\noom 1\noom_kill 1\n")], false);
        check(&[("pids.events", "max 2\n")], false);
        let usage = ("memory.current", "9000000\n");
        check(&[usage, ("memory.stat", "file 9000000\nshmem 0\n")], true);
        check(&[usage, ("memory.stat", "file 9000000\nshmem 8000000\n")], false);
    }
}
