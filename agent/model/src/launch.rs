//! Launch requests that the core passes to the containerizer, and their results.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Duration;

use protocol::v1;
use serde::{Deserialize, Serialize};

use crate::allocation::Allocation;
use crate::exit::Exit;

/// A request to launch a task, executor or standalone container.
#[derive(Debug, Clone, Default)]
pub struct ContainerLaunch {
    pub id: String,
    pub sandbox: PathBuf,
    /// Whether a client launched it for itself.
    pub is_standalone: bool,
    /// What it lives in, if it is a task's beside others of a default executor.
    pub parent: Option<ParentExecutor>,
    pub command: v1::CommandInfo,
    pub info: Option<v1::ContainerInfo>,
    /// Name of the user it is to run as.
    pub user: String,
    /// Of the executor and its tasks together, or a task's own if it has a parent.
    pub share: Allocation,
    /// What the agent tells the container; the command's own environment comes on top.
    pub environment: Vec<(String, String)>,
    pub max_completion: Option<Duration>,
    /// Grace of a kill that nobody ordered (the machine goes down).
    pub grace: Duration,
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

/// The sandbox of a default executor, in which its tasks' containers live. No process of it runs there.
#[derive(Debug, Clone, Default)]
pub struct ParentExecutor {
    pub sandbox: PathBuf,
    /// Name of the user whom its output files belong to.
    pub user: String,
    /// The executor's own.
    pub resources: Vec<v1::Resource>,
    /// The executor's container as it was asked for.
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
}

/// The result of adding one persistent volume to a running container.
pub type VolumeOutcome = (v1::Resource, Result<(), LaunchFailure>);

/// Why an isolator cannot do its part.
#[derive(Debug, thiserror::Error)]
pub enum IsolateError {
    #[error("{0}")]
    Refused(String),
    #[error("{doing}")]
    Io { doing: String, source: std::io::Error },
}

/// What a guest is made from.
#[derive(Debug)]
pub struct NestedLaunch {
    pub id: String,
    pub command: v1::CommandInfo,
    pub info: Option<v1::ContainerInfo>,
    /// Its own, if it has cgroups of its own.
    pub share: Allocation,
    /// The connection of the client whose session it is, if it is one: it ends with that.
    pub owner: Option<OwnedFd>,
}

/// One process, told apart from a later one with the same pid by when it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    pub pid: i32,
    /// Clock ticks between boot and the start of the process (`/proc/<pid>/stat`, field 22).
    pub start_time_ticks: u64,
}

/// What became of a container that an earlier agent process launched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveredContainer {
    /// A shim has it: it runs, is being started, or its end is still to be read.
    Adopted { process: Option<Process> },
    /// It never ran, and now never will: its task may be launched in another container.
    NeverRan,
    /// It ended with an earlier boot of the machine.
    Gone(Exit),
}
