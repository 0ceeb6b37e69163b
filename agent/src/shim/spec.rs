//! What an agent and a shim tell each other, by the files of a [runtime directory](super::runtime_directory).

use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::sys::stat::fstat;
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

use super::capabilities::Capabilities;
use super::file_system::{FileSystem, open};
use super::image_root::SANDBOX;
use super::log::Rotations;
use super::process::Process;
use super::seccomp::Filter;
use crate::cgroups::tree::Tree;
use crate::containerizer::Limitation;

/// What a shim is to run. Everything is resolved: the shim looks nothing up but the program in
/// the `PATH` of `environment`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Spec {
    /// Where the agent is reached that launched it.
    #[serde(default)]
    pub(crate) agent: String,
    /// What is run; the first of the arguments when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) program: Option<String>,
    /// The name by which the program calls itself, and its arguments; never empty.
    pub(crate) arguments: Vec<String>,
    /// The whole environment, nothing is inherited.
    pub(crate) environment: Vec<(String, String)>,
    /// What its image has given of that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) image_environment: Vec<(String, String)>,
    /// The sandbox, as the machine has it.
    pub(crate) directory: PathBuf,
    /// The device and the inode of that, as its shim finds it: in the container something else may have its name.
    #[serde(skip)]
    pub(crate) sandbox_inode: Option<Inode>,
    /// Where the container finds its sandbox, if that is another's, or in another's.
    #[serde(default)]
    pub(crate) sandbox_inside: Option<PathBuf>,
    /// The first process of the container that it lives in, with whose namespaces it makes do and with which it
    /// ends. It has its own when unset.
    #[serde(default)]
    pub(crate) host: Option<Process>,
    /// The container with which it ends, though it has namespaces of its own.
    #[serde(default)]
    pub(crate) ends_with: Option<Above>,
    /// Whom its program talks to, if it does not only write to its sandbox.
    #[serde(default)]
    pub(crate) streams: Option<Streams>,
    /// How long the files may grow that it writes to, if it has streams.
    #[serde(default)]
    pub(crate) rotations: Rotations,
    /// Where the program starts, in the container; in the sandbox when unset.
    #[serde(default)]
    pub(crate) working_directory: Option<PathBuf>,
    /// Who the container runs as; as the agent itself when unset.
    pub(crate) user: Option<Credentials>,
    /// Files by which the container enters its cgroups before anything of it runs, by writing `0`.
    #[serde(default)]
    pub(crate) cgroups: Vec<PathBuf>,
    /// All of its processes as the kernel counts them, if it does.
    #[serde(default)]
    pub(crate) tree: Option<Tree>,
    /// Whether it has process ids of its own, and a first process that ends all others with it.
    #[serde(default)]
    pub(crate) has_own_pids: bool,
    /// The file system that it has to itself; the machine's when unset.
    #[serde(default)]
    pub(crate) file_system: Option<FileSystem>,
    /// The persistent volumes that it starts with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) volumes: Vec<(ShownVolume, Inode)>,
    /// The file that stands for its network namespace; the machine's network when unset.
    #[serde(default)]
    pub(crate) network: Option<PathBuf>,
    /// Whether the machine does not share its queues, semaphores and shared memory of System V.
    #[serde(default)]
    pub(crate) has_own_ipc: bool,
    /// The file that stands for the namespace of these, if it shares them with other containers.
    #[serde(default)]
    pub(crate) ipc: Option<PathBuf>,
    /// What it calls the machine, if that is not the machine's name.
    #[serde(default)]
    pub(crate) hostname: Option<String>,
    /// Whether no program can give it more rights than it starts with, whomever that belongs to.
    #[serde(default)]
    pub(crate) no_new_privileges: bool,
    /// What it may do beyond its user's rights; as its user has it when unset.
    #[serde(default)]
    pub(crate) capabilities: Option<Capabilities>,
    /// Which system calls it can make; of what they say the strictest counts.
    #[serde(default)]
    pub(crate) seccomp: Vec<Filter>,
    /// The profile that these were made from, if the container has named one.
    #[serde(default)]
    pub(crate) seccomp_profile: Option<String>,
    /// How soon the kernel kills it when the machine has no memory left (`oom_score_adj`); as the shim
    /// when unset.
    #[serde(default)]
    pub(crate) oom_score: Option<i32>,
    /// Resource limits, in the order given.
    pub(crate) limits: Vec<Limit>,
    /// The container is killed, and its exit marked so, when it runs for longer.
    pub(crate) max_completion_ms: Option<u64>,
    /// The signal by which its program is asked to end; all of its processes get SIGTERM when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stop_signal: Option<i32>,
    /// Grace of a kill that the shim decides on by itself.
    pub(crate) grace_ms: u64,
}

impl Spec {
    /// Whether the machine's files are read-only to it, and it has directories of its own for temporary ones.
    pub(crate) fn is_sealed(&self) -> bool {
        self.file_system.as_ref().is_some_and(FileSystem::is_sealed)
    }

    /// Where the container finds its sandbox.
    pub(crate) fn sandbox(&self) -> &Path {
        let is_image = self.file_system.as_ref().is_some_and(FileSystem::is_image);
        let own = if is_image { Path::new(SANDBOX) } else { &self.directory };
        self.sandbox_inside.as_deref().unwrap_or(own)
    }

    /// Looks which directory its sandbox is, before anything else can be there.
    pub(super) fn find_sandbox(&mut self) {
        self.sandbox_inode = open(&self.directory).ok().as_ref().and_then(inode);
    }

    pub(super) fn is_sandbox(&self, found: &OwnedFd) -> bool {
        self.sandbox_inode.is_some() && inode(found) == self.sandbox_inode
    }

    /// Where its programs start.
    pub(crate) fn start(&self) -> &Path {
        self.working_directory.as_deref().unwrap_or(self.sandbox())
    }

    /// Whether the container starts as root.
    pub(crate) fn is_root(&self) -> bool {
        self.user.as_ref().map_or_else(|| geteuid().as_raw(), |user| user.user) == 0
    }
}

/// A persistent volume in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownVolume {
    /// Where the machine has it.
    pub(crate) directory: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub(crate) inside: String,
    pub(crate) is_read_only: bool,
}

/// The device and the number by which a file is known, whatever it is called.
pub(crate) type Inode = (u64, u64);

pub(crate) fn inode(file: impl AsFd) -> Option<Inode> {
    fstat(file).ok().map(|found| (found.st_dev, found.st_ino))
}

/// A container in which another one has a place of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Above {
    pub(crate) first: Process,
    /// Whether both have the same process ids.
    pub(crate) shares_pids: bool,
    /// Whether both have the same queues, semaphores and shared memory.
    #[serde(default)]
    pub(crate) shares_ipc: bool,
}

/// Standard streams that others can take part in while the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Streams {
    /// The size of its terminal; it has pipes when unset.
    pub(crate) terminal: Option<WindowSize>,
    /// Whether the container is for one client, who reads all that it writes: the shim's standard input is a
    /// connection to that one, and the container ends with it. Nothing is written to its sandbox.
    pub(crate) is_session: bool,
    /// Whether the program finds the end of its input at once.
    #[serde(default)]
    pub(crate) has_no_input: bool,
}

impl Streams {
    /// Pipes for what the program writes, and nothing else.
    pub(crate) const OUTPUT: Self = Self { terminal: None, is_session: false, has_no_input: true };
}

/// How large a terminal is, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct WindowSize {
    pub(crate) rows: u16,
    pub(crate) columns: u16,
}

/// Numeric identity of a user, as the kernel wants it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials {
    pub(crate) user: u32,
    pub(crate) group: u32,
    /// Supplementary groups.
    pub(crate) groups: Vec<u32>,
}

/// One resource limit by its Linux number (`RLIMIT_*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limit {
    pub(crate) resource: u32,
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Exit {
    /// Raw wait status of the container's first process; unset if it never ran or was lost.
    pub(crate) status: Option<i32>,
    /// What ended it, if it did not end by itself.
    pub(crate) killed: Option<Killed>,
    /// Why it could not be run, or how it was lost.
    pub(crate) failure: Option<String>,
    /// What it used too much of. The shim does not know: the agent finds out.
    #[serde(skip)]
    pub(crate) limitation: Option<Limitation>,
}

/// Why a container was killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Killed {
    /// The agent ordered it.
    Ordered,
    /// It ran for longer than `max_completion_ms`.
    MaxCompletionTime,
    /// The machine was restarted, or is about to be.
    Reboot,
}

/// What the agent tells a running shim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// SIGTERM to every process, SIGKILL when the grace is over. Repeating it never lengthens the
    /// grace; a shorter one counts from the first kill (semantics 262).
    Kill { grace_ms: u64 },
    /// This signal to the program alone.
    Signal { number: i32 },
}
