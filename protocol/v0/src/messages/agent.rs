//! The messages between a Mesos agent and its master that no scheduler or executor uses.

use protocol::pb::{Checked, Content, Field, Table};
use protocol::v1::agent_info::Capability;
use protocol::v1::{
    AgentId, AgentInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, OperationStatus,
    Resource, Task, TaskGroupInfo, TaskInfo, TaskStatus, Uuid,
};

use super::Named;
use super::define::{Container, messages};

// Agent to master.
messages! {
    /// Registers an agent that has no id. `resource_version` is random and new for each agent process.
    RegisterSlave {
        1 required message info: AgentInfo,
        2 optional string version: Option<String>,
        3 repeated message checkpointed_resources: Vec<Resource>,
        4 repeated message capabilities: Vec<Capability>,
        5 optional message resource_version: Option<Uuid>,
    }
    /// Registers an agent that has an id. Its completed frameworks (field 5) are dropped as they arrive.
    ReregisterSlave {
        2 required message info: AgentInfo,
        3 repeated message tasks: Vec<Task>,
        4 repeated message executors: Vec<ExecutorInfo>,
        6 optional string version: Option<String>,
        7 repeated message checkpointed_resources: Vec<Resource>,
        8 repeated message frameworks: Vec<FrameworkInfo>,
        9 repeated message capabilities: Vec<Capability>,
        10 optional message resource_version: Option<Uuid>,
    }
    /// Removes the agent from the cluster.
    UnregisterSlave {
        1 required message agent_id: AgentId,
    }
    /// Reports revocable resources, unless `has_estimate` is false. Operations and resource providers are not decoded.
    UpdateSlave {
        1 required message agent_id: AgentId,
        2 repeated message estimate: Vec<Resource>,
        5 optional bool has_estimate: Option<bool>,
    }
    /// A task status with the task's latest state, which only agents set.
    Update = "mesos.internal.StatusUpdate" {
        1 required message framework_id: FrameworkId,
        2 optional message executor_id: Option<ExecutorId>,
        4 required message status: TaskStatus,
        5 required double timestamp: f64,
        6 optional bytes uuid: Option<Vec<u8>>,
        7 optional int32 latest_state: Option<i32>,
    }
    /// Carries an update. The agent resends it until it is acknowledged.
    StatusUpdate {
        1 required message update: Update,
    }
    /// Reports the status of an operation.
    UpdateOperationStatus {
        3 required message status: OperationStatus,
        5 optional message operation_uuid: Option<Uuid>,
    }
    /// Responds to [`PingSlave`], and is addressed to its sender.
    PongSlave {}
}

// Master to agent.
messages! {
    /// The time without a ping after which the agent registers again.
    PingTimeout = "mesos.internal.MasterSlaveConnection" {
        1 optional double seconds: Option<f64>,
    }
    /// Confirms [`RegisterSlave`].
    SlaveRegistered {
        1 required message agent_id: AgentId,
        2 optional message ping_timeout: Option<PingTimeout>,
    }
    /// Lists tasks that the agent reports as dropped or lost if it does not have them.
    Reconciliation = "mesos.internal.ReconcileTasksMessage" {
        1 required message framework_id: FrameworkId,
        2 repeated message statuses: Vec<TaskStatus>,
        3 optional message framework: Option<FrameworkInfo>,
    }
    /// Confirms [`ReregisterSlave`]. An agent that is already registered only reconciles.
    SlaveReregistered {
        1 required message agent_id: AgentId,
        2 repeated message reconciliations: Vec<Reconciliation>,
        3 optional message ping_timeout: Option<PingTimeout>,
    }
    /// Requests a [`PongSlave`]. Unless `connected` is set, the agent also registers again.
    PingSlave {
        1 required bool connected: bool,
    }
    /// Launches a task. Without a scheduler `pid`, the agent sends framework messages through the master.
    RunTask {
        2 required message framework: FrameworkInfo,
        3 optional string pid: Option<String>,
        4 required message task: TaskInfo,
        6 optional bool launch_executor: Option<bool>,
    }
    /// Launches a task group.
    RunTaskGroup {
        1 required message framework: FrameworkInfo,
        2 required message executor: ExecutorInfo,
        3 required message task_group: TaskGroupInfo,
        5 optional bool launch_executor: Option<bool>,
    }
    /// Shuts an executor down.
    ShutdownExecutor {
        1 optional message executor_id: Option<ExecutorId>,
        2 optional message framework_id: Option<FrameworkId>,
    }
    /// Shuts down all executors of a framework.
    ShutdownFramework {
        1 required message framework_id: FrameworkId,
    }
    /// Replaces a framework's scheduler `pid`, and its `FrameworkInfo` if that is set.
    UpdateFramework {
        1 required message framework_id: FrameworkId,
        2 optional string pid: Option<String>,
        3 optional message framework: Option<FrameworkInfo>,
    }
    /// Replaces all dynamic reservations and persistent volumes. The agent deletes the data of omitted volumes.
    CheckpointResources {
        1 repeated message resources: Vec<Resource>,
    }
    /// Acknowledges [`UpdateOperationStatus`].
    AcknowledgeOperationStatus {
        1 required message status_uuid: Uuid,
        2 required message operation_uuid: Uuid,
    }
    /// Makes the agent kill all its tasks and exit.
    Shutdown {
        1 optional string message: Option<String>,
    }
}
