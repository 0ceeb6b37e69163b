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

/// What a shim is to run. Everything is resolved: the shim looks nothing up but the program in
/// the `PATH` of `environment`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Spec {
    /// Where the agent is reached that launched it.
    #[serde(default)]
    pub agent: String,
    /// What is run; the first of the arguments when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// The name by which the program calls itself, and its arguments; never empty.
    pub arguments: Vec<String>,
    /// The whole environment, nothing is inherited.
    pub environment: Vec<(String, String)>,
    /// What its image has given of that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_environment: Vec<(String, String)>,
    /// The sandbox, as the machine has it.
    pub directory: PathBuf,
    /// The device and the inode of that, as its shim finds it: in the container something else may have its name.
    #[serde(skip)]
    pub sandbox_inode: Option<Inode>,
    /// Where the container finds its sandbox, if that is another's, or in another's.
    #[serde(default)]
    pub sandbox_inside: Option<PathBuf>,
    /// The first process of the container that it lives in, with whose namespaces it makes do and with which it
    /// ends. It has its own when unset.
    #[serde(default)]
    pub host: Option<Process>,
    /// The container with which it ends, though it has namespaces of its own.
    #[serde(default)]
    pub ends_with: Option<ParentProcess>,
    /// Whom its program talks to, if it does not only write to its sandbox.
    #[serde(default)]
    pub streams: Option<Streams>,
    /// How long the files may grow that it writes to, if it has streams.
    #[serde(default)]
    pub rotations: Rotations,
    /// Where the program starts, in the container; in the sandbox when unset.
    #[serde(default)]
    pub working_directory: Option<PathBuf>,
    /// Who the container runs as; as the agent itself when unset.
    pub user: Option<Credentials>,
    /// Files by which the container enters its cgroups before anything of it runs, by writing `0`.
    #[serde(default)]
    pub cgroups: Vec<PathBuf>,
    /// All of its processes as the kernel counts them, if it does.
    #[serde(default)]
    pub tree: Option<Tree>,
    /// Whether it has process ids of its own, and a first process that ends all others with it.
    #[serde(default)]
    pub has_own_pids: bool,
    /// The file system that it has to itself; the machine's when unset.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// The persistent volumes that it starts with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<(MountedVolume, Inode)>,
    /// The file that stands for its network namespace; the machine's network when unset.
    #[serde(default)]
    pub network: Option<PathBuf>,
    /// Whether the machine does not share its queues, semaphores and shared memory of System V.
    #[serde(default)]
    pub has_own_ipc: bool,
    /// The file that stands for the namespace of these, if it shares them with other containers.
    #[serde(default)]
    pub ipc: Option<PathBuf>,
    /// What it calls the machine, if that is not the machine's name.
    #[serde(default)]
    pub hostname: Option<String>,
    /// Whether no program can give it more rights than it starts with, whomever that belongs to.
    #[serde(default)]
    pub no_new_privileges: bool,
    /// What it may do beyond its user's rights; as its user has it when unset.
    #[serde(default)]
    pub capabilities: Option<Capabilities>,
    /// Which system calls it can make; of what they say the strictest counts.
    #[serde(default)]
    pub seccomp: Vec<Filter>,
    /// The profile that these were made from, if the container has named one.
    #[serde(default)]
    pub seccomp_profile: Option<String>,
    /// How soon the kernel kills it when the machine has no memory left (`oom_score_adj`); as the shim
    /// when unset.
    #[serde(default)]
    pub oom_score: Option<i32>,
    /// Resource limits, in the order given.
    pub limits: Vec<Limit>,
    /// The container is killed, and its exit marked so, when it runs for longer.
    pub max_completion_ms: Option<u64>,
    /// The signal by which its program is asked to end; all of its processes get SIGTERM when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<i32>,
    /// Grace of a kill that the shim decides on by itself.
    pub grace_ms: u64,
    /// Present for DOCKER containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker: Option<DockerSpec>,
}

impl Spec {
    /// Whether the machine's files are read-only to it, and it has directories of its own for temporary ones.
    pub fn is_sealed(&self) -> bool {
        self.file_system.as_ref().is_some_and(FileSystem::is_sealed)
    }

    /// Where the container finds its sandbox.
    pub fn sandbox(&self) -> &Path {
        let is_image = self.file_system.as_ref().is_some_and(FileSystem::is_image);
        let own = if is_image { Path::new(SANDBOX) } else { &self.directory };
        self.sandbox_inside.as_deref().unwrap_or(own)
    }

    /// Looks which directory its sandbox is, before anything else can be there.
    pub(crate) fn find_sandbox(&mut self) {
        self.sandbox_inode = open(&self.directory).ok().as_ref().and_then(inode);
    }

    pub(crate) fn is_sandbox(&self, found: &OwnedFd) -> bool {
        self.sandbox_inode.is_some() && inode(found) == self.sandbox_inode
    }

    /// Where its programs start.
    pub fn start(&self) -> &Path {
        self.working_directory.as_deref().unwrap_or(self.sandbox())
    }

    /// Returns whether the container may become root, even if it starts as another user.
    pub fn has_root_authority(&self) -> bool {
        self.is_root() || self.is_docker_of_root()
    }

    /// Returns the user whose permissions apply to the sources and mount points of volumes; `None` is the agent's.
    pub fn mounting_user(&self) -> Option<&Credentials> {
        self.user.as_ref().filter(|_| !self.is_docker_of_root())
    }

    /// Returns whether volumes must not expose the host's `/proc`. Docker images for monitoring mount it on purpose.
    pub fn hides_host_processes(&self) -> bool {
        self.has_own_pids && !self.is_docker_of_root()
    }

    pub fn is_privileged(&self) -> bool {
        self.docker.as_ref().is_some_and(|docker| docker.is_privileged)
    }

    fn is_docker_of_root(&self) -> bool {
        self.docker.as_ref().is_some_and(|docker| docker.has_root_authority)
    }

    /// Whether the container starts as root.
    pub fn is_root(&self) -> bool {
        self.user.as_ref().map_or_else(|| geteuid().as_raw(), |user| user.user) == 0
    }
}

/// A persistent volume in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountedVolume {
    /// Where the machine has it.
    pub directory: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub inside: String,
    pub is_read_only: bool,
}

/// The device and the number by which a file is known, whatever it is called.
pub type Inode = (u64, u64);

pub fn inode(file: impl AsFd) -> Option<Inode> {
    fstat(file).ok().map(|found| (found.st_dev, found.st_ino))
}

/// A container in which another one has a place of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParentProcess {
    pub first: Process,
    /// Whether both have the same process ids.
    pub shares_pids: bool,
    /// Whether both have the same queues, semaphores and shared memory.
    #[serde(default)]
    pub shares_ipc: bool,
}

/// Standard streams that others can take part in while the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Streams {
    /// The size of its terminal; it has pipes when unset.
    pub terminal: Option<WindowSize>,
    /// Whether the container is for one client, who reads all that it writes: the shim's standard input is a
    /// connection to that one, and the container ends with it. Nothing is written to its sandbox.
    pub is_session: bool,
    /// Whether the program finds the end of its input at once.
    #[serde(default)]
    pub has_no_input: bool,
}

impl Streams {
    /// Pipes for what the program writes, and nothing else.
    pub const OUTPUT: Self = Self { terminal: None, is_session: false, has_no_input: true };
}

/// How large a terminal is, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WindowSize {
    pub rows: u16,
    pub columns: u16,
}

/// What the agent tells a running shim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShimCommand {
    /// SIGTERM to every process, SIGKILL when the grace is over. Repeating it never lengthens the
    /// grace; a shorter one counts from the first kill (semantics 262).
    Kill { grace_ms: u64 },
    /// This signal to the program alone.
    Signal { number: i32 },
}

/// Has the kernel count its processes apart from its host's, if it counts those: they are killed alone.
pub fn nest_cgroup(spec: Spec, own: &str) -> Result<Spec, IsolateError> {
    let Some(host) = &spec.tree else { return Ok(spec) };
    let tree = host.within(own);
    match fs::create_dir(tree.directory()) {
        Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
            let doing = format!("cannot create cgroup {}", tree.directory().display());
            return Err(IsolateError::Io { doing, source });
        }
        _ => {}
    }
    let enter = |entrance: &PathBuf| match entrance.strip_prefix(host.directory()) {
        Ok(file) => tree.directory().join(file),
        Err(_) => entrance.clone(),
    };
    let cgroups = spec.cgroups.iter().map(enter).collect();
    Ok(Spec { cgroups, tree: Some(tree), ..spec })
}
