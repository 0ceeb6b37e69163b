//! Launch requests that the core passes to the containerizer, and their results.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Duration;

use protocol::v1;
use serde::{Deserialize, Serialize};
use task_launch::LaunchMessage;

use crate::allocation::Allocation;
use crate::exit::Exit;
use crate::keys::TaskKey;

/// A request to launch a task, executor or standalone container.
#[derive(Debug, Clone, Default)]
pub struct ContainerLaunch {
    pub id: String,
    pub sandbox: PathBuf,
    /// Whether it is a standalone container.
    pub is_standalone: bool,
    /// The task that it runs, unless it is an executor or a client's container.
    pub task: Option<TaskKey>,
    /// The parent, if it is nested in a default executor.
    pub parent: Option<ParentExecutor>,
    pub command: v1::CommandInfo,
    pub info: Option<v1::ContainerInfo>,
    /// The user to run as.
    pub user: String,
    /// The total of the executor and its tasks, or the task's own if it has a parent.
    pub share: Allocation,
    /// The agent's variables. The command's environment overrides them.
    pub environment: Vec<(String, String)>,
    pub max_completion: Option<Duration>,
    /// Grace period of a kill that the agent did not order, such as at host shutdown.
    pub grace: Duration,
    /// The container of [`LaunchMessage::network_of`], if that task runs.
    pub network_of: Option<String>,
    /// The launch message of its task.
    pub message: LaunchMessage,
    /// The log that stores its output.
    pub log: Option<WorkloadLog>,
    /// Set if it runs in a slot of its framework.
    pub slot: Option<TaskSlot>,
}

/// The network, shim and mount template that one task of a framework leaves to the next with the same settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskSlot {
    /// Nothing is prepared yet.
    New,
    /// That of this terminated container, which is removed only after the launch has ended.
    After(String),
}

/// The place of a container's output among the stored logs.
#[derive(Debug, Clone)]
pub struct WorkloadLog {
    pub framework_id: String,
    pub workload: String,
    /// The id of its task, or of a custom executor.
    pub source: String,
}

impl ContainerLaunch {
    /// Returns whether the launch first needs URIs, an image, a network or a volume source, which may be slow or fail.
    pub fn needs_provisioning(&self) -> bool {
        let has_image = |info: &v1::ContainerInfo| {
            let image = info.mesos.as_ref().and_then(|mesos| mesos.image.as_ref());
            let is_docker = info.r#type() == v1::container_info::Type::Docker;
            is_docker && info.docker.is_some() || image.is_some_and(|image| image.docker.is_some())
        };
        let infos = self.info.iter().chain(self.parent.iter().flat_map(|parent| &parent.info));
        !self.command.uris.is_empty()
            || self.info.as_ref().is_some_and(has_image)
            || infos.flat_map(|info| &info.network_infos).any(|network| network.name.is_some())
            || self.info.iter().flat_map(|info| &info.volumes).any(|it| it.source.is_some())
    }
}

/// A default executor as the parent of its tasks' containers. It has a sandbox but no process.
#[derive(Debug, Clone, Default)]
pub struct ParentExecutor {
    pub sandbox: PathBuf,
    /// The owner of its output files.
    pub user: String,
    /// The executor's own resources.
    pub resources: Vec<v1::Resource>,
    /// The executor's `ContainerInfo`.
    pub info: Option<v1::ContainerInfo>,
    /// The task that runs in the container, or `None` for a client container.
    pub task_id: Option<String>,
}

/// Why a container was not launched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LaunchFailure {
    /// The container was killed before it started.
    #[error("the container was killed while it was being launched")]
    Cancelled,
    /// The id is that of an earlier container, whose sandbox must be preserved.
    #[error("the sandbox of an earlier container with this ID still exists; use another ID")]
    SandboxExists,
    /// The error and its causes, as text.
    #[error("{0}")]
    Failed(String),
    /// Its kept writable layer must not grow during a shortage of disk space.
    #[error("{0}")]
    LayerFull(String),
    /// It belongs to a job, which has to wait for disk space.
    #[error("Not started: {0}")]
    DiskFull(String),
    /// The agent cannot run any task at present, for this reason.
    #[error("The agent cannot run tasks: {0}")]
    Unhealthy(String),
}

/// The result of adding one persistent volume to a running container.
pub type VolumeOutcome = (v1::Resource, Result<(), LaunchFailure>);

/// The failure of an isolator.
#[derive(Debug, thiserror::Error)]
pub enum IsolateError {
    #[error("{0}")]
    Refused(String),
    #[error("{doing}")]
    Io { doing: String, source: std::io::Error },
}

/// A request to launch a nested container.
#[derive(Debug)]
pub struct NestedLaunch {
    pub id: String,
    pub command: v1::CommandInfo,
    pub info: Option<v1::ContainerInfo>,
    /// Empty unless it has its own cgroups.
    pub share: Allocation,
    /// For a session: the client's connection. The container is killed when it closes.
    pub owner: Option<OwnedFd>,
}

/// A process, whose start time distinguishes it from a later one with the same pid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pub pid: i32,
    /// Clock ticks between boot and the start of the process (`/proc/<pid>/stat`, field 22).
    pub start_time_ticks: u64,
}

/// The state in which recovery finds a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveredContainer {
    /// It has a shim: it is starting or running, or its exit status is still unread.
    Adopted { process: Option<Process> },
    /// It never started and never will, so its task may be launched in another container.
    NeverRan,
    /// It terminated in an earlier boot of the host.
    Gone(Exit),
}
