//! A common interface to cgroups v1 and v2.
//!
//! | | v1 | v2 |
//! |---|---|---|
//! | container | `<mount>/<subsystem>/<root>/<agent>/<id>` | `<mount>/<root>/<agent>/<id>` |
//! | nested container | `<mount>/<subsystem>/<root>/<agent>/<id>/<own>` | `<mount>/<root>/<agent>/<id>/<own>` |
//!
//! `<agent>` is the device and inode of the work directory. It keeps agents on one host from removing each other's
//! cgroups. Preemptible containers have a further parent, `<agent>/.idle`.
//!
//! No state is stored: the kernel is queried instead, so an agent finds all its cgroups after a crash.

mod capacity;
mod cpu_time;
mod delegation;
pub mod files;
mod idle;
pub(crate) mod leaf;
mod sweep;
pub(crate) mod systemd;
#[cfg(test)]
mod tests;
pub(crate) mod tree;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use agent_model::container_id;
use agent_sys::directory_id;

pub use self::idle::IDLE_FILE;
pub use self::systemd::leave as leave_service;
pub use self::tree::Tree;

/// A cgroup subsystem (controller).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subsystem {
    /// First, because a cgroup's processes must be killed before it is removed.
    Freezer,
    Cpu,
    Cpuacct,
    Memory,
    Pids,
    Devices,
    Cpuset,
    Blkio,
    Hugetlb,
    PerfEvent,
}

impl Subsystem {
    /// In declaration order.
    pub const ALL: [Self; 10] = [
        Self::Freezer,
        Self::Cpu,
        Self::Cpuacct,
        Self::Memory,
        Self::Pids,
        Self::Devices,
        Self::Cpuset,
        Self::Blkio,
        Self::Hugetlb,
        Self::PerfEvent,
    ];

    /// Returns the name of its v1 hierarchy.
    fn v1_name(self) -> &'static str {
        match self {
            Self::Freezer => "freezer",
            Self::Cpu => "cpu",
            Self::Cpuacct => "cpuacct",
            Self::Memory => "memory",
            Self::Pids => "pids",
            Self::Devices => "devices",
            Self::Cpuset => "cpuset",
            Self::Blkio => "blkio",
            Self::Hugetlb => "hugetlb",
            Self::PerfEvent => "perf_event",
        }
    }

    /// Returns the v2 controller to enable, or `None` if every cgroup has the feature.
    fn v2_controller(self) -> Option<&'static str> {
        match self {
            Self::Freezer | Self::Cpuacct | Self::Devices | Self::PerfEvent => None,
            Self::Cpu => Some("cpu"),
            Self::Memory => Some("memory"),
            Self::Pids => Some("pids"),
            Self::Cpuset => Some("cpuset"),
            Self::Blkio => Some("io"),
            Self::Hugetlb => Some("hugetlb"),
        }
    }

    /// Returns a file that a cgroup has if and only if this subsystem applies to it.
    fn marker_file(self, is_unified: bool) -> &'static str {
        match (self, is_unified) {
            (Self::Freezer, false) => "freezer.state",
            (Self::Freezer, true) => "cgroup.freeze",
            (Self::Cpu, false) => "cpu.shares",
            (Self::Cpu, true) => "cpu.weight",
            (Self::Cpuacct, false) => "cpuacct.usage",
            (Self::Cpuacct, true) => "cpu.stat",
            (Self::Memory, false) => "memory.limit_in_bytes",
            (Self::Memory, true) => "memory.max",
            (Self::Pids, _) => "pids.max",
            (Self::Devices, _) => "devices.list",
            (Self::Cpuset, _) => "cpuset.cpus",
            (Self::Blkio, false) => "blkio.throttle.io_serviced_recursive",
            (Self::Blkio, true) => "io.stat",
            // Their other files have page sizes in their names, or do not exist.
            (Self::Hugetlb | Self::PerfEvent, _) => "cgroup.procs",
        }
    }
}

/// The host's cgroup hierarchies and the agent's cgroup in them.
#[derive(Debug, Clone)]
pub struct Cgroups {
    /// The mount point of each subsystem, in the order of [`Subsystem::ALL`].
    hierarchies: [PathBuf; 10],
    /// `<root>/<agent>`.
    base: PathBuf,
    is_unified: bool,
    /// The open CPU counters, by container id.
    cpu_files: Arc<Mutex<BTreeMap<String, File>>>,
}

impl Cgroups {
    /// Finds the mounted hierarchies without creating anything.
    pub fn find(mount: &Path, root: &str, work_dir: &Path) -> Result<Self, String> {
        let is_unified = mount.join("cgroup.controllers").exists();
        let has_any = is_unified
            || Subsystem::ALL
                .iter()
                .any(|subsystem| mount.join(subsystem.v1_name()).join("cgroup.procs").exists());
        if !has_any {
            return Err(format!("no cgroups are mounted at {}", mount.display()));
        }
        let agent = directory_id::identity(work_dir)
            .map_err(|error| format!("cannot inspect {}: {error}", work_dir.display()))?;
        let hierarchy = |subsystem: Subsystem| {
            if is_unified {
                return mount.to_owned();
            }
            let mount = mount.join(subsystem.v1_name());
            // Co-mounted subsystems are symlinks to one directory.
            mount.canonicalize().unwrap_or(mount)
        };
        let hierarchies = Subsystem::ALL.map(hierarchy);
        Ok(Self {
            hierarchies,
            base: Path::new(root).join(agent),
            is_unified,
            cpu_files: Arc::default(),
        })
    }

    /// Creates the agent's cgroup and locks it while the returned file is open. Waits for another agent that is
    /// removing it as abandoned.
    pub fn hold(&self) -> io::Result<File> {
        let top = self.top(Subsystem::Freezer);
        loop {
            fs::create_dir_all(&top)?;
            let held = match lock_of(&top) {
                Err(error) if files::is_gone(&error) => continue,
                held => held?,
            };
            held.lock()?;
            let is_same_file = |now: File| Ok(now.metadata()?.ino() == held.metadata()?.ino());
            if lock_of(&top).and_then(is_same_file).unwrap_or(false) {
                return Ok(held);
            }
        }
    }

    pub fn is_unified(&self) -> bool {
        self.is_unified
    }

    /// Creates the agent's cgroup in a subsystem's hierarchy, which also verifies that the subsystem is usable.
    pub fn open(&self, subsystem: Subsystem) -> Result<(), String> {
        let hierarchy = self.hierarchy(subsystem);
        if !hierarchy.join("cgroup.procs").exists() {
            let name = subsystem.v1_name();
            return Err(format!("the subsystem {name} is not mounted at {}", hierarchy.display()));
        }
        let base = self.top(subsystem);
        fs::create_dir_all(&base)
            .map_err(|error| format!("cannot create cgroup {}: {error}", base.display()))?;
        let mut chain: Vec<_> = base
            .ancestors()
            .take_while(|parent_cgroup| parent_cgroup.starts_with(hierarchy))
            .collect();
        chain.reverse();
        if self.is_unified {
            delegation::prepare(&chain, subsystem.v2_controller().is_some())?;
        }
        if subsystem == Subsystem::Cpuset && !self.is_unified {
            inherit_cpuset(&chain).map_err(|error| {
                format!("cannot initialize the cpuset of {}: {error}", base.display())
            })?;
        }
        if self.is_unified
            && let Some(controller) = subsystem.v2_controller()
        {
            let idle = self.idle_parent();
            for directory in
                chain.into_iter().chain([idle.as_path()].into_iter().filter(|idle| idle.exists()))
            {
                enable_controller(directory, controller).map_err(|error| {
                    let directory = directory.display();
                    format!("cannot enable controller {controller} in {directory}: {error}")
                })?;
            }
        }
        Ok(())
    }

    /// Returns the agent's cgroup in a subsystem's hierarchy.
    pub fn top(&self, subsystem: Subsystem) -> PathBuf {
        self.hierarchy(subsystem).join(&self.base)
    }

    fn hierarchy(&self, subsystem: Subsystem) -> &Path {
        &self.hierarchies[subsystem as usize]
    }

    /// Returns the path of the container's cgroup, which need not exist.
    pub fn directory(&self, subsystem: Subsystem, container_id: &str) -> PathBuf {
        let parent = self.parent_of(subsystem, container_id);
        container_id::path(container_id).fold(parent, |directory, part| directory.join(part))
    }

    /// Returns the cgroup whose limits apply to the container: its own, or its parent's if only that has limits.
    pub fn limiting(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let own = self.own(subsystem, container_id);
        let Some(parent) = container_id::parent(container_id) else { return own };
        let marker_file = subsystem.marker_file(self.is_unified);
        let is_limited = |own: &PathBuf| files::number(own, marker_file) != Some(u64::MAX);
        own.clone().filter(is_limited).or_else(|| self.own(subsystem, parent)).or(own)
    }

    /// Returns the container's cgroup if its limits may change. On v2, those of nested containers never do, and one
    /// that shares its parent's limits has the files as soon as a sibling has its own.
    pub fn resizable(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let is_fixed = self.is_unified && container_id::parent(container_id).is_some();
        self.own(subsystem, container_id).filter(|_| !is_fixed)
    }

    /// Returns the container's cgroup if the subsystem applies to it.
    pub fn own(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let directory = self.directory(subsystem, container_id);
        directory.join(subsystem.marker_file(self.is_unified)).exists().then_some(directory)
    }

    /// Creates the cgroup of a container with its own limits, including missing parents.
    pub fn make(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        match self.make_within(subsystem, container_id) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            created => return created,
        }
        let parent_cgroup = container_id::parent(container_id);
        fs::create_dir_all(
            parent_cgroup.map_or(self.top(subsystem), |it| self.directory(subsystem, it)),
        )?;
        self.make_within(subsystem, container_id)
    }

    /// Creates a cgroup inside a running parent. A terminated parent's is not created again, since nothing would remove
    /// it.
    pub fn make_within(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        if let Some(parent) = container_id::parent(container_id).filter(|_| self.is_unified)
            && let Some(controller) = subsystem.v2_controller()
        {
            leaf::enable_controller(&self.directory(subsystem, parent), controller)?;
        }
        let directory = self.directory(subsystem, container_id);
        leaf::make(&directory)?;
        Ok(directory)
    }

    /// Creates the cgroup for a container that shares its parent's limits. On v2 it is a child without limits.
    pub fn make_shared(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        let parent = container_id::parent(container_id).unwrap_or(container_id);
        let id = if self.is_unified { container_id } else { parent };
        let directory = self.directory(subsystem, id);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// Returns the file to which a single-threaded process writes `0` to enter a cgroup.
    ///
    /// On v1 that is `tasks`: moving one thread avoids the host-wide fork lock, which takes longer than the rest of a
    /// launch.
    pub fn entry_file(&self, directory: &Path) -> PathBuf {
        directory.join(if self.is_unified { "cgroup.procs" } else { "tasks" })
    }

    /// Returns the cgroup through which all of a container's processes are killed.
    pub fn tree(&self, container_id: &str) -> Tree {
        Tree::new(self.directory(Subsystem::Freezer, container_id), self.is_unified)
    }

    /// Removes a terminated container's cgroups from all hierarchies.
    pub fn remove(&self, container_id: &str) -> io::Result<()> {
        let removed = Subsystem::ALL
            .iter()
            .try_for_each(|subsystem| sweep::remove(&self.directory(*subsystem, container_id)));
        self.lock_cpu_files().remove(container_id);
        self.restore_idle_parent();
        removed
    }

    /// Removes the agent's cgroups if they are empty, so that only containers outlive the agent.
    pub fn leave(&self) {
        for top in Subsystem::ALL.map(|subsystem| self.top(subsystem)) {
            // Fails harmlessly if the cgroup is in use or missing.
            let _ = fs::remove_dir(top.join(idle::PARENT));
            let _ = fs::remove_dir(&top);
            let _ = top.parent().map(fs::remove_dir);
        }
    }
}

/// Opens the lock file of an agent's cgroup. It is private, because any user that can open it could lock it.
fn lock_of(top: &Path) -> io::Result<File> {
    let lock = top.join("cgroup.procs");
    fs::set_permissions(&lock, Permissions::from_mode(0o600))?;
    File::open(lock)
}

/// Makes the last cgroup of `chain` and its children inherit the CPUs and memory nodes of the first. A new v1 cpuset is
/// empty and cannot hold processes.
fn inherit_cpuset(chain: &[&Path]) -> io::Result<()> {
    for pair in chain.windows(2) {
        let [parent_cgroup, directory] = pair else { continue };
        for file in ["cpuset.cpus", "cpuset.mems"] {
            if fs::read_to_string(directory.join(file))?.trim().is_empty() {
                fs::write(directory.join(file), fs::read_to_string(parent_cgroup.join(file))?)?;
            }
        }
        fs::write(directory.join("cgroup.clone_children"), "1")?;
    }
    Ok(())
}

/// Enables a v2 controller for a cgroup's children, and returns once they have its files.
fn enable_controller(directory: &Path, controller: &str) -> io::Result<()> {
    let file = directory.join("cgroup.subtree_control");
    let is_enabled = || {
        let enabled = fs::read_to_string(&file).unwrap_or_default();
        enabled.split_whitespace().any(|enabled| enabled == controller)
    };
    // Writes even if it is enabled: the kernel lists the controller before the files exist, but blocks writers until
    // then.
    match fs::write(&file, format!("+{controller}")) {
        // The agent may lack permission to change its ancestors.
        Err(error) if leaf::is_internal_process_error(&error) || !is_enabled() => Err(error),
        _ => Ok(()),
    }
}
