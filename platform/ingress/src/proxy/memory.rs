//! Finds how much memory the process may use.

use std::fs::read_to_string;
use std::path::Path;

/// The share of a cgroup's limit, and of the host's memory, that connections may hold.
const CGROUP_DIVISOR: usize = 2;
const HOST_DIVISOR: usize = 4;

/// The memory for connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Allowance {
    pub(super) bytes: usize,
    /// Whether it follows from a cgroup's limit, towards which the kernel's socket buffers count.
    pub(super) includes_sockets: bool,
}

/// Reads the current limits below the root directory `root`.
pub(super) fn allowance(root: &Path) -> Allowance {
    let host = host_bytes(root).map_or(usize::MAX, |it| it / HOST_DIVISOR);
    let cgroup = cgroup_bytes(root).map_or(usize::MAX, |it| it / CGROUP_DIVISOR);
    Allowance { bytes: host.min(cgroup), includes_sockets: cgroup < host }
}

fn host_bytes(root: &Path) -> Option<usize> {
    let text = read_to_string(root.join("proc/meminfo")).ok()?;
    let total = text.lines().find_map(|it| it.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<usize>().ok()?.checked_mul(1024)
}

/// Returns the lowest limit of the process's cgroup and its ancestors.
fn cgroup_bytes(root: &Path) -> Option<usize> {
    let lowest = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let (mount, file) = match controllers {
            "" => ("sys/fs/cgroup", "memory.max"),
            "memory" => ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let files = Path::new(path).ancestors().map(|it| root.join(mount).join(it).join(file));
        files.filter_map(|it| read_to_string(it).ok()?.trim().parse::<usize>().ok()).min()
    };
    read_to_string(root.join("proc/self/cgroup")).ok()?.lines().filter_map(lowest).min()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_lowest_limit_of_the_host_and_the_cgroups_applies() {
        let root = tempfile::tempdir().expect("a directory");
        for (file, text, bytes, includes_sockets) in [
            ("proc/meminfo", "MemTotal:    4000 kB\n", 1_024_000, false),
            ("proc/self/cgroup", "4:memory:/old\n3:cpu:/\n0::/a/b\n", 1_024_000, false),
            ("sys/fs/cgroup/a/b/memory.max", "max\n", 1_024_000, false),
            ("sys/fs/cgroup/a/memory.max", "9000\n", 4500, true),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "800\n", 400, true),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, text).expect("written");
            assert_eq!(allowance(root.path()), Allowance { bytes, includes_sockets }, "{file}");
        }
    }
}
