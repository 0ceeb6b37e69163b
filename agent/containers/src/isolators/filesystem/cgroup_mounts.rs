//! Mounts a container's own cgroups where runtimes such as the JVM read their limits.

use std::fs;
use std::path::{Path, PathBuf};

use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::spec::Spec;

const MOUNT_POINT: &str = "/sys/fs/cgroup";
/// On cgroups v1, the JVM ignores all limits unless each of these controllers is mounted.
const JVM_CONTROLLERS: [&str; 4] = ["cpu", "cpuacct", "cpuset", "memory"];

#[derive(Debug)]
pub(super) struct CgroupMounts {
    /// The host's mount point.
    root: PathBuf,
    is_unified: bool,
    /// The agent's cgroups for [`JVM_CONTROLLERS`], which a container inherits unless it has its own.
    inherited: Vec<PathBuf>,
}

impl CgroupMounts {
    pub(super) fn new(root: &Path) -> Self {
        let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let inherited = memberships.lines().filter_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            let controller = controllers.split(',').find(|it| JVM_CONTROLLERS.contains(it))?;
            let hierarchy = root.join(controller);
            // An agent in a container has its own cgroup mounted as the hierarchy.
            hierarchy.join(path).canonicalize().or_else(|_| hierarchy.canonicalize()).ok()
        });
        let is_unified = root.join("cgroup.controllers").exists();
        Self { root: root.to_owned(), is_unified, inherited: inherited.collect() }
    }

    /// Mounts each hierarchy once, read-only unless the container is privileged.
    pub(super) fn add(&self, spec: &Spec, file_system: &mut FileSystem) {
        let target = if file_system.is_image() { Path::new(MOUNT_POINT) } else { &self.root };
        let own = spec.cgroups.iter().filter_map(|entry_file| entry_file.parent());
        let own: Vec<&Path> = own.filter(|it| it.starts_with(&self.root)).collect();
        let Some(first) = own.first() else { return };
        let is_read_only = !spec.is_privileged();
        if self.is_unified {
            return file_system.bind(first, target, is_read_only);
        }
        // The top directory has the mount points, and symlinks for controllers that are mounted together.
        file_system.bind_without_submounts(&self.root, target);
        let hierarchy =
            |cgroup: &Path| Some(target.join(cgroup.strip_prefix(&self.root).ok()?.iter().next()?));
        let is_replaced = |cgroup: &Path| own.iter().any(|it| hierarchy(it) == hierarchy(cgroup));
        let inherited = self.inherited.iter().map(PathBuf::as_path);
        let has_limits = inherited.clone().any(is_replaced);
        for cgroup in
            own.iter().copied().chain(inherited.filter(|it| has_limits && !is_replaced(it)))
        {
            if let Some(target) = hierarchy(cgroup) {
                file_system.bind(cgroup, &target, is_read_only);
            }
        }
    }
}
