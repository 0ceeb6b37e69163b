//! A common interface to cgroups v1 and v2.
//!
//! | | v1 | v2 |
//! |---|---|---|
//! | container | `<mount>/<subsystem>/<root>/<agent>/<id>` | `<mount>/<root>/<agent>/<id>` |
//! | nested container | `<mount>/<subsystem>/<root>/<agent>/<id>/<own>` | `<mount>/<root>/<agent>/<id>/<own>` |
//!
//! `<agent>` is the device and inode of the work directory. It keeps agents on one host from removing each other's
//! cgroups.
//!
//! No state is stored: the kernel is queried instead, so an agent finds all its cgroups after a crash.

mod delegation;
pub mod files;
pub(crate) mod leaf;
mod sweep;
pub(crate) mod systemd;
#[cfg(test)]
mod tests;
pub(crate) mod tree;

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use agent_model::container_id;
use agent_sys::directory_id;

use self::tree::Tree;

/// A part of the kernel that groups hold to something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subsystem {
    /// First, since what is to be removed has to be killed before.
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
    /// In the order in which they are declared.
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

    /// What its hierarchy is called in v1.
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

    /// The controller that has to be switched on in v2; nothing where every group has it.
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

    /// A file that groups have if and only if they hold to this subsystem.
    fn mark(self, is_unified: bool) -> &'static str {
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
            // the sizes of pages are in the names of all other files, or there are none
            (Self::Hugetlb | Self::PerfEvent, _) => "cgroup.procs",
        }
    }
}

/// The hierarchies of this machine, and our place in them.
#[derive(Debug, Clone)]
pub struct Cgroups {
    /// Where each subsystem's hierarchy is, in the order of [`Subsystem::ALL`].
    hierarchies: [PathBuf; 10],
    /// `<root>/<agent>`.
    base: PathBuf,
    is_unified: bool,
}

impl Cgroups {
    /// Looks where cgroups are mounted. Nothing is made yet. Errors say in words what is missing.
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
            // subsystems that are mounted together have links to one directory
            mount.canonicalize().unwrap_or(mount)
        };
        let hierarchies = Subsystem::ALL.map(hierarchy);
        Ok(Self { hierarchies, base: Path::new(root).join(agent), is_unified })
    }

    /// Makes our place, and shows that its agent runs for as long as the file is open. Waits for an agent that is just
    /// removing what it takes for abandoned.
    pub fn hold(&self) -> io::Result<File> {
        let top = self.top(Subsystem::Freezer);
        loop {
            fs::create_dir_all(&top)?;
            let held = match lock_of(&top) {
                Err(error) if files::is_gone(&error) => continue,
                held => held?,
            };
            held.lock()?;
            let is_there = |now: File| Ok(now.metadata()?.ino() == held.metadata()?.ino());
            if lock_of(&top).and_then(is_there).unwrap_or(false) {
                return Ok(held);
            }
        }
    }

    pub fn is_unified(&self) -> bool {
        self.is_unified
    }

    /// Makes our place in a subsystem's hierarchy, and proves by it that the subsystem can be used.
    /// Errors say in words what is missing.
    pub fn open(&self, subsystem: Subsystem) -> Result<(), String> {
        let hierarchy = self.hierarchy(subsystem);
        if !hierarchy.join("cgroup.procs").exists() {
            let name = subsystem.v1_name();
            return Err(format!("the subsystem {name} is not mounted at {}", hierarchy.display()));
        }
        let base = self.top(subsystem);
        fs::create_dir_all(&base)
            .map_err(|error| format!("cannot create cgroup {}: {error}", base.display()))?;
        let mut chain: Vec<_> =
            base.ancestors().take_while(|above| above.starts_with(hierarchy)).collect();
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
            for directory in chain {
                switch_on(directory, controller).map_err(|error| {
                    let directory = directory.display();
                    format!("cannot enable controller {controller} in {directory}: {error}")
                })?;
            }
        }
        Ok(())
    }

    /// Where all of ours is in a subsystem's hierarchy.
    pub fn top(&self, subsystem: Subsystem) -> PathBuf {
        self.hierarchy(subsystem).join(&self.base)
    }

    fn hierarchy(&self, subsystem: Subsystem) -> &Path {
        &self.hierarchies[subsystem as usize]
    }

    /// The container's own directory, whether it exists or not.
    pub fn directory(&self, subsystem: Subsystem, container_id: &str) -> PathBuf {
        let top = self.top(subsystem);
        container_id::path(container_id).fold(top, |directory, part| directory.join(part))
    }

    /// The directory whose limits hold for the container: its own, or that of what it lives in if only
    /// that has any. Nothing if there is neither.
    pub fn place(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let own = self.own(subsystem, container_id);
        let Some(parent) = container_id::parent(container_id) else { return own };
        let mark = subsystem.mark(self.is_unified);
        let is_limited = |own: &PathBuf| files::number(own, mark) != Some(u64::MAX);
        own.clone().filter(is_limited).or_else(|| self.own(subsystem, parent)).or(own)
    }

    /// The container's own directory, if its limits may change. In v2 those of one in another never do,
    /// and one that shares the limits of all has files for its own as soon as another there has some.
    pub fn resizable(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let is_fixed = self.is_unified && container_id::parent(container_id).is_some();
        self.own(subsystem, container_id).filter(|_| !is_fixed)
    }

    /// The container's own directory, if that holds to the subsystem.
    pub fn own(&self, subsystem: Subsystem, container_id: &str) -> Option<PathBuf> {
        let directory = self.directory(subsystem, container_id);
        directory.join(subsystem.mark(self.is_unified)).exists().then_some(directory)
    }

    /// Makes a directory for a container that has limits of its own, so that they can be set.
    pub fn make(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        match self.make_within(subsystem, container_id) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            made => return made,
        }
        let above = container_id::parent(container_id);
        fs::create_dir_all(above.map_or(self.top(subsystem), |it| self.directory(subsystem, it)))?;
        self.make_within(subsystem, container_id)
    }

    /// The same in a container that has processes. One that has ended gets no new directory, which nobody would remove.
    pub fn make_within(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        if let Some(parent) = container_id::parent(container_id).filter(|_| self.is_unified)
            && let Some(controller) = subsystem.v2_controller()
        {
            leaf::switch_on(&self.directory(subsystem, parent), controller)?;
        }
        let directory = self.directory(subsystem, container_id);
        leaf::make(&directory)?;
        Ok(directory)
    }

    /// The directory into which the processes go of a container that shares the limits of what it
    /// lives in. In v2 it is one of its own, without limits.
    pub fn make_shared(&self, subsystem: Subsystem, container_id: &str) -> io::Result<PathBuf> {
        let parent = container_id::parent(container_id).unwrap_or(container_id);
        let id = if self.is_unified { container_id } else { parent };
        let directory = self.directory(subsystem, id);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// The file of a directory by which a process with one thread enters it, by writing `0`.
    ///
    /// In v1 that is `tasks`: a thread that moves itself alone does not have to wait until nobody
    /// forks on the whole machine, which takes longer than all the rest of a launch.
    pub fn entrance(&self, directory: &Path) -> PathBuf {
        directory.join(if self.is_unified { "cgroup.procs" } else { "tasks" })
    }

    /// The processes of a container as one, to be killed.
    pub fn tree(&self, container_id: &str) -> Tree {
        Tree::new(self.directory(Subsystem::Freezer, container_id), self.is_unified)
    }

    /// Removes what a container that has ended has left in all hierarchies.
    pub fn remove(&self, container_id: &str) -> io::Result<()> {
        Subsystem::ALL
            .iter()
            .try_for_each(|subsystem| sweep::remove(&self.directory(*subsystem, container_id)))
    }

    /// Removes our place if it is empty: an agent that ends leaves its containers, and nothing else.
    pub fn leave(&self) {
        for top in Subsystem::ALL.map(|subsystem| self.top(subsystem)) {
            // Not empty, or not there: either is fine.
            let _ = fs::remove_dir(&top);
            let _ = top.parent().map(fs::remove_dir);
        }
    }
}

/// The file by which the place of an agent is held. Whoever can open it could do that, so others cannot.
fn lock_of(top: &Path) -> io::Result<File> {
    let lock = top.join("cgroup.procs");
    fs::set_permissions(&lock, Permissions::from_mode(0o600))?;
    File::open(lock)
}

/// Has all groups of the last directory, and that itself, begin with the processors and memory of the first (v1, where
/// a group has none at first, and can hold no process).
fn inherit_cpuset(chain: &[&Path]) -> io::Result<()> {
    for pair in chain.windows(2) {
        let [above, directory] = pair else { continue };
        for file in ["cpuset.cpus", "cpuset.mems"] {
            if fs::read_to_string(directory.join(file))?.trim().is_empty() {
                fs::write(directory.join(file), fs::read_to_string(above.join(file))?)?;
            }
        }
        fs::write(directory.join("cgroup.clone_children"), "1")?;
    }
    Ok(())
}

/// Lets the groups in a directory have a controller (v2), and returns when they have it.
fn switch_on(directory: &Path, controller: &str) -> io::Result<()> {
    let file = directory.join("cgroup.subtree_control");
    let is_on = || {
        let on = fs::read_to_string(&file).unwrap_or_default();
        on.split_whitespace().any(|on| on == controller)
    };
    // Even if it is on: the kernel says so before the groups have their files, and has who writes wait
    // for them.
    match fs::write(&file, format!("+{controller}")) {
        // Above us nothing may be ours to change.
        Err(error) if leaf::is_refusal(&error) || !is_on() => Err(error),
        _ => Ok(()),
    }
}
