//! Inspects cgroups independently of the agent's code.

use std::fs;
use std::path::{Path, PathBuf};

use super::poll;

const MOUNT: &str = "/sys/fs/cgroup";

/// Returns the directory of `root` in every hierarchy.
fn roots(root: &str) -> Vec<PathBuf> {
    let hierarchies = fs::read_dir(MOUNT).into_iter().flatten().flatten().map(|it| it.path());
    let paths = hierarchies.chain([PathBuf::from(MOUNT)]).map(|hierarchy| hierarchy.join(root));
    paths.filter(|path| path.is_dir()).collect()
}

/// Lists all subdirectories, deepest first.
fn descendants(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let inner =
        entries.map(|entry| entry.path()).filter(|path| path.is_dir() && !path.is_symlink());
    inner.flat_map(|inner| descendants(&inner).into_iter().chain([inner])).collect()
}

/// Lists the container cgroups under `root` in all hierarchies.
pub(crate) fn of_containers(root: &str) -> Vec<PathBuf> {
    let depth = |path: &Path| path.components().count();
    let all = roots(root).into_iter().flat_map(|top| {
        let minimum = depth(&top) + 2;
        descendants(&top).into_iter().filter(move |path| depth(path) >= minimum)
    });
    all.collect()
}

/// Returns a container's cgroup in the hierarchy that has `file`.
pub(crate) fn cgroup_with_file(root: &str, container_id: &str, file: &str) -> PathBuf {
    let found = of_containers(root).into_iter().find(|path| {
        path.file_name().is_some_and(|name| name == container_id) && path.join(file).exists()
    });
    found.unwrap_or_else(|| panic!("no cgroup of {container_id} has {file}"))
}

/// Reads a cgroup file. A missing file reads as empty.
pub(crate) fn read(directory: &Path, file: &str) -> String {
    fs::read_to_string(directory.join(file)).unwrap_or_default().trim().to_owned()
}

/// Creates a service cgroup where systemd would.
pub(crate) fn make_service(name: &str) -> PathBuf {
    let systemd = Path::new(MOUNT).join("systemd");
    let hierarchy = if systemd.is_dir() { systemd } else { MOUNT.into() };
    let service = hierarchy.join(name);
    fs::create_dir(&service).expect("a cgroup");
    service
}

/// Kills all processes under `root` and removes its cgroups.
pub(crate) fn remove(root: &str) {
    for top in roots(root) {
        for directory in descendants(&top).into_iter().chain([top]) {
            poll("end of a cgroup", || {
                // A container that was starting may join late.
                for pid in read(&directory, "cgroup.procs").lines() {
                    let _ = std::process::Command::new("kill").args(["-9", pid]).status();
                }
                let _ = fs::remove_dir(&directory);
                (!directory.exists()).then_some(())
            });
        }
    }
}

/// Returns whether the host supports cgroups isolation. Reports a skip otherwise.
pub(crate) fn is_available() -> bool {
    let root = nix::unistd::geteuid().is_root();
    let hierarchies = ["memory", "cpu", "pids", "freezer"];
    let v1 = hierarchies.iter().all(|name| Path::new(MOUNT).join(name).join("tasks").exists());
    let unified = fs::read_to_string(Path::new(MOUNT).join("cgroup.controllers"));
    let unified = unified.unwrap_or_default();
    let v2 = ["memory", "cpu", "pids"].iter().all(|name| unified.contains(name));
    let can = root && (v1 || v2);
    if !can {
        super::skip("requires root, and cgroups of memory, cpu, pids and freezer");
    }
    can
}
