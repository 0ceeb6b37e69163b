//! Reads what cgroups use, and the limits that all containers share.

use std::io;
use std::path::{Path, PathBuf};

use agent_sys::kernel_files;

use super::files::{self, Numbers};
use super::{Cgroups, Subsystem};

/// Values from here on mean unlimited.
const NO_LIMIT: u64 = i64::MAX as u64 / 2;
/// The entries of `memory.stat` that the kernel cannot reclaim without swap.
const RESIDENT_V1: &[&str] = &["total_rss", "total_shmem"];
const RESIDENT_V2: &[&str] =
    &["anon", "shmem", "sock", "kernel_stack", "pagetables", "slab_unreclaimable"];

impl Cgroups {
    /// Returns the cgroups above the containers that limit memory or PIDs, with their limits.
    pub fn shared_limits(&self, subsystem: Subsystem) -> Vec<(PathBuf, u64)> {
        let (top, file) = (self.top(subsystem), subsystem.marker_file(self.is_unified));
        let chain = top.ancestors().take_while(|path| path.starts_with(self.hierarchy(subsystem)));
        let limits = chain.filter_map(|path| Some((path.to_owned(), files::number(path, file)?)));
        limits.filter(|(_, limit)| *limit < NO_LIMIT).collect()
    }

    /// Returns the bytes that a cgroup and its descendants use, with swap and without caches.
    pub fn used_bytes(&self, directory: &Path) -> u64 {
        let stat = Numbers::read(directory, "memory.stat").unwrap_or_default();
        let names = if self.is_unified { RESIDENT_V2 } else { RESIDENT_V1 };
        let swap = if self.is_unified {
            // A page that was read back keeps its place in swap.
            let cached = stat.get("swapcached").unwrap_or(0);
            files::number(directory, "memory.swap.current").map(|all| all.saturating_sub(cached))
        } else {
            stat.get("total_swap")
        };
        names.iter().filter_map(|name| stat.get(name)).chain(swap).sum()
    }

    /// Gives a container the weight of this many thousandths of a CPU.
    pub fn set_weight(&self, container_id: &str, millicpus: u64) -> io::Result<()> {
        let weight = if self.is_unified {
            (millicpus / 10).max(1)
        } else {
            (millicpus * 1024 / 1000).max(2)
        };
        let (directory, file) = (
            self.directory(Subsystem::Cpu, container_id),
            Subsystem::Cpu.marker_file(self.is_unified),
        );
        if files::number(&directory, file) == Some(weight) {
            return Ok(());
        }
        kernel_files::write(directory.join(file), &weight.to_string())
    }

    /// Limits the memory of all containers together. Fails while they use more, since the kernel would kill some.
    pub fn limit_total_memory(&self, bytes: u64) -> io::Result<()> {
        let top = self.top(Subsystem::Memory);
        if self.used_bytes(&top) >= bytes {
            return Err(io::Error::other("the containers use more"));
        }
        let file = top.join(Subsystem::Memory.marker_file(self.is_unified));
        kernel_files::write(file, &bytes.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn cgroups_v2_count_no_cache_and_have_the_limits_of_their_ancestors() {
        let mount = tempfile::tempdir().expect("a temporary directory");
        let write = |path: PathBuf, text: &str| fs::write(path, text).expect("written");
        write(mount.path().join("cgroup.controllers"), "memory");
        let cgroups = Cgroups::find(mount.path(), "mesos", mount.path()).expect("found");
        let (top, root) = (cgroups.top(Subsystem::Memory), mount.path().join("mesos"));
        fs::create_dir_all(&top).expect("created");
        write(root.join("memory.max"), "900\n");
        write(top.join("memory.max"), "max\n");
        write(
            top.join("memory.stat"),
            "anon 100\nfile 700\nshmem 20\nslab_reclaimable 50\nsock 3\nswapcached 10\n",
        );
        assert_eq!(cgroups.used_bytes(&top), 123);
        write(top.join("memory.swap.current"), "50\n");
        assert_eq!(cgroups.used_bytes(&top), 163);
        cgroups.limit_total_memory(120).expect_err("more is in use");
        assert_eq!(cgroups.shared_limits(Subsystem::Memory), [(root.clone(), 900)]);
        cgroups.limit_total_memory(500).expect("limited");
        assert_eq!(cgroups.shared_limits(Subsystem::Memory), [(top, 500), (root, 900)]);
    }
}
