//! The container spec and the commands that the agent passes to a shim through its [runtime
//! directory](crate::runtime_directory).

use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use agent_model::launch::{IsolateError, Process};
use agent_sys::capabilities::Capabilities;
use agent_sys::file::open;
use agent_sys::impersonate::Credentials;
use agent_sys::rlimit::Limit;
use nix::sys::stat::fstat;
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

use super::docker::DockerSpec;
use super::filesystem::FileSystem;
use super::image_root::SANDBOX;
use super::log::Rotations;
use super::seccomp::Filter;
use crate::cgroups::tree::Tree;

/// The container that a shim runs. Everything is resolved, except the program in the `PATH` of `environment`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent stored setting")]
pub struct Spec {
    /// The address of the agent that launched it.
    #[serde(default)]
    pub agent: String,
    /// The program; defaults to the first argument.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The complete argv, which is never empty.
    pub arguments: Vec<String>,
    /// What the container prints before it exits with 0, instead of running its program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
    /// What a container that joins its parent does before, or instead of, running its program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub builtin: Option<crate::tools::Builtin>,
    /// The complete environment. Nothing is inherited.
    pub environment: Vec<(String, String)>,
    /// Whether `environment` has secrets, and is therefore stored in memory instead of with the other fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_secrets: bool,
    /// The names of the variables whose values are masked in the output of checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secret_variables: Vec<String>,
    /// The variables that came from the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_environment: Vec<(String, String)>,
    /// The image's `HEALTHCHECK`, which the agent runs if the task requests that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_check: Option<agent_model::image_check::ImageCheck>,
    /// The sandbox's host path.
    pub directory: PathBuf,
    /// The sandbox's device and inode, which the shim reads first: inside the container, its path may name something
    /// else.
    #[serde(skip)]
    pub sandbox_inode: Option<Inode>,
    /// The sandbox path inside the container, if it differs from the default.
    #[serde(default)]
    pub sandbox_inside: Option<PathBuf>,
    /// The init process of the parent whose namespaces this container joins, and with which it terminates.
    #[serde(default, rename = "host")]
    pub joined_parent: Option<Process>,
    /// The parent with which it terminates, if it has its own namespaces.
    #[serde(default)]
    pub ends_with: Option<ParentProcess>,
    /// Set if the shim relays the standard streams. Otherwise the program writes directly to the sandbox.
    #[serde(default)]
    pub streams: Option<Streams>,
    /// Whether the first client that attaches to its `streams` owns it, as the client of a session does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_owner: bool,
    /// The rotation of its output files, if it has `streams`.
    #[serde(default)]
    pub rotations: Rotations,
    /// Set if its output also goes to the log of its workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_log: Option<StoredLog>,
    /// The working directory inside the container; defaults to the sandbox.
    #[serde(default)]
    pub working_directory: Option<PathBuf>,
    /// The user to run as; defaults to the agent's.
    pub user: Option<Credentials>,
    /// The files to which the container writes `0` to enter its cgroups before it starts.
    #[serde(default)]
    pub cgroups: Vec<PathBuf>,
    /// The cgroup that tracks all its processes, if any.
    #[serde(default)]
    pub tree: Option<Tree>,
    /// Whether it has a PID namespace, whose processes die with its init.
    #[serde(default)]
    pub has_own_pids: bool,
    /// Its mounts; `None` is the host's mount namespace.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// The persistent volumes that it starts with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<(MountedVolume, Inode)>,
    /// Path of its network namespace; `None` is the host network.
    #[serde(default)]
    pub network: Option<PathBuf>,
    /// Whether its IPC namespace differs from the host's.
    #[serde(default)]
    pub has_own_ipc: bool,
    /// Path of an IPC namespace that it shares with other containers.
    #[serde(default)]
    pub ipc: Option<PathBuf>,
    /// Its hostname, if it has a UTS namespace.
    #[serde(default)]
    pub hostname: Option<String>,
    /// Whether `no_new_privs` is set.
    #[serde(default)]
    pub no_new_privileges: bool,
    /// Its capabilities; `None` keeps its user's defaults.
    #[serde(default)]
    pub capabilities: Option<Capabilities>,
    /// Its seccomp filters, of which the strictest result applies.
    #[serde(default)]
    pub seccomp: Vec<Filter>,
    /// How many of the first filters permit every call of a shim.
    #[serde(default)]
    pub shared_filters: usize,
    /// Whether this process has installed those filters and the bounding set, which its programs inherit.
    #[serde(skip)]
    pub is_shim_confined: bool,
    /// The name of the profile that the container requested, if any.
    #[serde(default)]
    pub seccomp_profile: Option<String>,
    /// Its `oom_score_adj`; `None` inherits the shim's.
    #[serde(default)]
    pub oom_score: Option<i32>,
    /// Whether it counts towards its namespace's quota. One that started without `--protect-reservations` does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_metered: bool,
    /// Resource limits, applied in order.
    pub limits: Vec<Limit>,
    /// The maximum run time, after which the container is killed with that reason.
    pub max_completion_ms: Option<u64>,
    /// The [file](crate::lease) of the lease without which it is killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<PathBuf>,
    /// The signal that stops its program. If unset, all its processes get SIGTERM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<i32>,
    /// Grace period of a kill that the shim initiates.
    pub grace_ms: u64,
    /// The commands that precede the stop signal when the host shuts down. The shim does not run them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_stop: Vec<task_checks::Hook>,
    /// Present for DOCKER containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker: Option<DockerSpec>,
    /// Whether it is a job's task, whose usage is measured.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_job: bool,
    /// The host path of the job's values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<PathBuf>,
    /// Whether it may run further indexes of its array: see [`task_slots`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_slot: bool,
    /// Whether a later task of its framework may take over its [slot](agent_model::launch::TaskSlot).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_leave_slot: bool,
}

impl Spec {
    /// Returns whether the shim can run another container afterwards: it relays at most the output of a job without an image,
    /// and enters or creates no PID namespace.
    pub fn leaves_shim_reusable(&self) -> bool {
        let is_image = self.file_system.as_ref().is_some_and(FileSystem::is_image);
        let is_plain_job = self.is_job && !is_image && !self.awaits_owner;
        !self.has_own_pids
            && self.lease.is_none()
            && self.joined_parent.is_none()
            && self.ends_with.is_none()
            && self.streams.is_none_or(|streams| is_plain_job && streams == Streams::OUTPUT)
    }

    /// Returns whether it runs in a framework's slot. A nested container's spec is derived from its parent's.
    pub(crate) fn has_framework_slot(&self) -> bool {
        self.may_leave_slot
            && self.has_own_pids
            && self.joined_parent.is_none()
            && self.ends_with.is_none()
    }

    /// Returns whether the shim can start the next task of its slot. An init process is a fork of the shim, and would have
    /// the variables of earlier tasks in its memory.
    fn keeps_shim_in_slot(&self) -> bool {
        self.has_framework_slot() && self.docker.as_ref().is_some_and(|it| !it.has_init)
    }

    /// Returns whether its shim may keep running after it has terminated.
    pub fn may_keep_shim(&self) -> bool {
        self.leaves_shim_reusable() || self.keeps_shim_in_slot()
    }

    /// Returns whether the host filesystem is read-only, with private temporary directories.
    pub fn is_sealed(&self) -> bool {
        self.file_system.as_ref().is_some_and(FileSystem::is_sealed)
    }

    /// Returns the id of its user, unless that is root or the agent's.
    pub fn other_user(&self) -> Option<u32> {
        let user = self.user.as_ref()?.user;
        (user != 0 && user != nix::unistd::geteuid().as_raw()).then_some(user)
    }

    /// Returns whether it has no mount namespace.
    pub fn uses_host_mounts(&self) -> bool {
        self.file_system.is_none()
    }

    /// Returns whether the path of its sandbox leads through the agent's directories, instead of through mount points.
    pub fn traverses_sandbox_parents(&self) -> bool {
        let shows_others = |own: &FileSystem| {
            let mut parents = own.written().filter(|path| own.hides(path));
            !own.is_image()
                && parents.any(|path| path != self.directory && self.directory.starts_with(path))
        };
        self.uses_host_mounts() || self.file_system.as_ref().is_some_and(shows_others)
    }

    /// Returns the sandbox path inside the container.
    pub fn sandbox(&self) -> &Path {
        let is_image = self.file_system.as_ref().is_some_and(FileSystem::is_image);
        let own = if is_image { Path::new(SANDBOX) } else { &self.directory };
        self.sandbox_inside.as_deref().unwrap_or(own)
    }

    /// Records the sandbox's inode, before a mount can cover it.
    pub(crate) fn find_sandbox(&mut self) {
        self.sandbox_inode = open(&self.directory).ok().as_ref().and_then(inode);
    }

    pub(crate) fn is_sandbox(&self, found: &OwnedFd) -> bool {
        self.sandbox_inode.is_some() && inode(found) == self.sandbox_inode
    }

    /// Returns the working directory of its programs.
    pub fn start(&self) -> &Path {
        self.working_directory.as_deref().unwrap_or(self.sandbox())
    }

    /// Returns whether the container may become root, even if it starts as another user.
    pub fn has_root_authority(&self) -> bool {
        self.is_root() || self.is_docker_of_root()
    }

    /// Returns whether one of its processes is root, or could become root through a setuid program.
    pub fn may_be_root(&self) -> bool {
        // Outside a DOCKER container, a seccomp filter implies `no_new_privs`.
        let has_filter = self.docker.is_none() && !self.seccomp.is_empty();
        self.is_root() || !(self.no_new_privileges || has_filter)
    }

    /// Returns whether one of its processes has or could gain any of these capabilities.
    pub fn may_hold(&self, mask: u64) -> bool {
        let is_root = self.may_be_root();
        let held = |it: Capabilities| if is_root { it.bounding } else { it.effective };
        self.capabilities.map_or(is_root, |it| held(it) & mask != 0)
    }

    /// Returns the user whose permissions apply to the sources and mount points of volumes; `None` is the agent's.
    pub fn mounting_user(&self) -> Option<&Credentials> {
        self.user.as_ref().filter(|_| !self.is_docker_of_root())
    }

    /// Returns whether volumes must not expose the host's `/proc`. Docker images for monitoring mount it on purpose.
    pub fn hides_host_processes(&self) -> bool {
        self.has_own_pids && !self.is_docker_of_root()
    }

    /// Returns whether the background processes of a session or hook outlive it, as in Docker. They become children of
    /// the container's init.
    pub(crate) fn adopts_orphans(&self) -> bool {
        self.docker.is_some() && self.has_own_pids
    }

    pub fn is_privileged(&self) -> bool {
        self.docker.as_ref().is_some_and(|docker| docker.is_privileged)
    }

    fn is_docker_of_root(&self) -> bool {
        self.docker.as_ref().is_some_and(|docker| docker.has_root_authority)
    }

    /// Returns whether the container starts as root.
    pub fn is_root(&self) -> bool {
        self.user.as_ref().map_or_else(|| geteuid().as_raw(), |user| user.user) == 0
    }
}

/// The log of a workload, and the task whose lines a container adds to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLog {
    pub target: task_logs::write::Target,
    pub task: String,
}

/// A persistent volume in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountedVolume {
    /// Its host path.
    pub directory: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub inside: String,
    pub is_read_only: bool,
}

/// A file's device and inode number.
pub type Inode = (u64, u64);

pub fn inode(file: impl AsFd) -> Option<Inode> {
    fstat(file).ok().map(|found| (found.st_dev, found.st_ino))
}

/// The parent of a nested container that has its own namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentProcess {
    pub first: Process,
    /// Whether they share a PID namespace.
    pub shares_pids: bool,
    /// Whether they share an IPC namespace.
    #[serde(default)]
    pub shares_ipc: bool,
}

/// Standard streams to which clients can attach while the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Streams {
    /// The terminal's size; `None` means pipes.
    pub terminal: Option<WindowSize>,
    /// Whether the container is a session: the shim's standard input is the connection of a client that reads all
    /// output, and the container terminates with it. Nothing is written to the sandbox.
    pub is_session: bool,
    /// Whether the program's standard input is empty.
    #[serde(default)]
    pub has_no_input: bool,
}

impl Streams {
    /// Pipes for the output, and no input.
    pub const OUTPUT: Self = Self { terminal: None, is_session: false, has_no_input: true };
}

/// A terminal's size in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WindowSize {
    pub rows: u16,
    pub columns: u16,
}

/// A command from the agent to a running shim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShimCommand {
    /// Sends SIGTERM to every process, and SIGKILL after the grace period. A repeated command never extends the grace
    /// period; a shorter one counts from the first command.
    Kill { grace_ms: u64 },
    /// Sends this signal to the program only.
    Signal { number: i32 },
    /// Queues further indexes in a task slot, or closes it.
    Assign(task_slots::Assignment),
}

/// Gives a nested container a child of its parent's cgroup, if that has one, so that it can be killed separately.
pub fn nest_cgroup(spec: Spec, own: &str) -> Result<Spec, IsolateError> {
    let Some(parent) = &spec.tree else { return Ok(spec) };
    let tree = parent.within(own);
    match fs::create_dir(tree.directory()) {
        Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
            let doing = format!("cannot create cgroup {}", tree.directory().display());
            return Err(IsolateError::Io { doing, source });
        }
        _ => {}
    }
    let enter = |entry_file: &PathBuf| match entry_file.strip_prefix(parent.directory()) {
        Ok(file) => tree.directory().join(file),
        Err(_) => entry_file.clone(),
    };
    let cgroups = spec.cgroups.iter().map(enter).collect();
    Ok(Spec { cgroups, tree: Some(tree), ..spec })
}
