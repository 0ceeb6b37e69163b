//! Checkpoint events. Their serialized names are part of the stored format.

use std::collections::BTreeSet;

use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::volume::Volume;
use protocol::v1;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::agent::response::WaitContainer;
use serde::{Deserialize, Serialize};

use super::State;
use super::wire::Wire;

/// One committed fact. Variants and fields are only ever added: old checkpoints must always be
/// read.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The agent process started, on this boot of the machine, offering this.
    Started { boot_id: String, info: Wire<v1::AgentInfo> },
    /// A leader took the agent in.
    Welcomed { cluster_id: String, agent_id: String, term: u64 },
    /// A task is to run. `executor` and `container_id` count if the executor does not run yet.
    TaskLaunched(Box<TaskLaunched>),
    /// Tasks are to run together. `executor` and `container_id` count if the executor does not run yet.
    GroupLaunched(Box<GroupLaunched>),
    /// A task was not launched; the framework is told by an update of its own.
    LaunchRefused { index: u64, framework: Wire<v1::FrameworkInfo>, task: TaskKey },
    /// A task or group was not launched, and there is no room to remember more than that it never must be.
    LaunchPassed { index: u64, task: TaskKey },
    /// A container was given up before it ran anything; this one takes its place. It is that of the
    /// task, or else the executor's.
    ContainerReplaced {
        executor: ExecutorKey,
        container_id: String,
        #[serde(default)]
        task_id: Option<String>,
    },
    /// The container that a task of a default executor had to itself is gone.
    TaskContainerEnded { executor: ExecutorKey, task_id: String },
    /// A task of this group failed or was killed: those that are not over are to be killed.
    GroupDoomed { executor: ExecutorKey, group: u64 },
    /// A status update is owed to the framework.
    UpdateStored { framework_id: String, status: Wire<v1::TaskStatus> },
    /// The framework has acknowledged the oldest update of this task.
    UpdateAcknowledged { framework_id: String, task_id: String },
    /// This container has to go because others need what it holds.
    ContainerPreempted { executor: ExecutorKey, container_id: String },
    /// The executor's container is gone.
    ExecutorEnded { executor: ExecutorKey },
    /// The executor is to end; no task is launched on it any more.
    ExecutorShutDown { executor: ExecutorKey, directive_index: u64 },
    /// The framework is to end, and its tasks with it; nothing is owed to it any more.
    FrameworkShutDown { framework_id: String, directive_index: u64 },
    /// The framework changed its description.
    FrameworkChanged { framework: Wire<v1::FrameworkInfo> },
    /// The master's view of the agent's reservations and persistent volumes.
    ResourcesChanged {
        total: Vec<Wire<v1::Resource>>,
        directive_index: u64,
        /// Volumes that begin with it, whether or not there was one of the same name.
        #[serde(default)]
        renewed: Vec<Volume>,
    },
    /// These are gone, and there is no room to remember what else has changed with that.
    VolumesDestroyed { volumes: BTreeSet<Volume> },
    /// Something has become of a container that a client launched.
    Guest { container_id: String, change: ClientContainerChange },
    /// The agent has left its cluster for good: the next run of it registers as a new one, with the reservations and
    /// volumes of this one.
    Unregistered,
    /// The agent was marked gone: no run of it may register any more.
    Gone,
    /// Everything before, in one: what a compacted log begins with.
    Compacted(Box<State>),
}

/// See [`Event::Guest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ClientContainerChange {
    /// It is to run, in another container or standalone.
    Launched { launch: Box<Wire<LaunchContainer>>, is_session: bool },
    /// It has ended in this way.
    Ended(Wire<WaitContainer>),
    /// Nothing is left of it.
    Removed,
}

/// See [`Event::GroupLaunched`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupLaunched {
    pub index: u64,
    pub framework: Wire<v1::FrameworkInfo>,
    pub executor: Wire<v1::ExecutorInfo>,
    pub container_id: String,
    pub tasks: Vec<GroupedTask>,
}

/// One task of a group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupedTask {
    pub task: Wire<v1::TaskInfo>,
    /// The container that it has to itself, unless its executor is a custom one.
    pub container_id: Option<String>,
}

/// See [`Event::TaskLaunched`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TaskLaunched {
    pub index: u64,
    pub framework: Wire<v1::FrameworkInfo>,
    pub task: Wire<v1::TaskInfo>,
    pub executor: Wire<v1::ExecutorInfo>,
    /// A command task's executor exists in name only: the task runs straight under its shim.
    pub is_command: bool,
    pub container_id: String,
}
