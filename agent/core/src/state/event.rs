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

/// One checkpointed state change. Variants and fields are only ever added, so that old checkpoints stay readable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The agent started with this boot id and `AgentInfo`.
    Started { boot_id: String, info: Wire<v1::AgentInfo> },
    /// A leader admitted the agent.
    Welcomed { cluster_id: String, agent_id: String, term: u64 },
    /// A task was accepted. `executor` and `container_id` apply if the executor is not running yet.
    TaskLaunched(Box<TaskLaunched>),
    /// A task group was accepted. `executor` and `container_id` apply if the executor is not running yet.
    GroupLaunched(Box<GroupLaunched>),
    /// A launch was rejected. A separate status update informs the framework.
    LaunchRefused { index: u64, framework: Wire<v1::FrameworkInfo>, task: TaskKey },
    /// A launch was rejected without disk space. Only its index is stored, so that it never runs.
    LaunchPassed { index: u64, task: TaskKey },
    /// This container replaces one that never started: the task's if there is one, otherwise the executor's.
    ContainerReplaced {
        executor: ExecutorKey,
        container_id: String,
        #[serde(default)]
        task_id: Option<String>,
    },
    /// The container of a default executor's task terminated.
    TaskContainerEnded { executor: ExecutorKey, task_id: String },
    /// A task of this group failed or was killed, so the others must be killed.
    GroupDoomed { executor: ExecutorKey, group: u64 },
    /// A status update awaits the framework's acknowledgement.
    UpdateStored { framework_id: String, status: Wire<v1::TaskStatus> },
    /// The framework has acknowledged the oldest update of this task.
    UpdateAcknowledged { framework_id: String, task_id: String },
    /// This container was preempted.
    ContainerPreempted { executor: ExecutorKey, container_id: String },
    /// The executor's container terminated.
    ExecutorEnded { executor: ExecutorKey },
    /// The executor is shutting down and accepts no more tasks.
    ExecutorShutDown { executor: ExecutorKey, directive_index: u64 },
    /// The framework is shutting down. Its tasks and pending updates are dropped.
    FrameworkShutDown { framework_id: String, directive_index: u64 },
    /// The `FrameworkInfo` changed.
    FrameworkChanged { framework: Wire<v1::FrameworkInfo> },
    /// The master's view of the agent's reservations and persistent volumes.
    ResourcesChanged {
        total: Vec<Wire<v1::Resource>>,
        directive_index: u64,
        /// The volumes that this directive creates, including recreated ones.
        #[serde(default)]
        renewed: Vec<Volume>,
    },
    /// These volumes were destroyed, and there was no space to checkpoint the rest of the change.
    VolumesDestroyed { volumes: BTreeSet<Volume> },
    /// A client container changed.
    Guest { container_id: String, change: ClientContainerChange },
    /// The agent left its cluster. After a restart it registers as a new agent, with the same reservations and volumes.
    Unregistered,
    /// The agent was marked gone and may never register again.
    Gone,
    /// A snapshot of the state, which starts a compacted log.
    Compacted(Box<State>),
}

/// See [`Event::Guest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ClientContainerChange {
    /// It was launched as a nested or standalone container.
    Launched { launch: Box<Wire<LaunchContainer>>, is_session: bool },
    /// It terminated with this status.
    Ended(Wire<WaitContainer>),
    /// Its removal is complete.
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
    /// The task's own container. Unset under a custom executor.
    pub container_id: Option<String>,
}

/// See [`Event::TaskLaunched`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TaskLaunched {
    pub index: u64,
    pub framework: Wire<v1::FrameworkInfo>,
    pub task: Wire<v1::TaskInfo>,
    pub executor: Wire<v1::ExecutorInfo>,
    /// A command task's executor is nominal: the task runs directly under its shim.
    pub is_command: bool,
    pub container_id: String,
}
