//! Tasks and task groups to launch, after syntactic validation.

use std::sync::Arc;

use bytes::Bytes;

use crate::types::id::{AgentId, ExecutorId, TaskId};
use crate::types::resources::Resources;

/// A task to launch, after syntactic validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSpec {
    /// The task id.
    pub id: TaskId,
    /// The named agent; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
    /// The task's resources, without its executor's.
    pub resources: Resources,
    /// Its custom executor; none for a command task.
    pub executor: Option<ExecutorSpec>,
    /// The encoded v1 `TaskInfo`, without resources.
    pub payload: Bytes,
    /// The syntactic validation error, if any.
    pub fault: Option<Fault>,
}

/// The custom executor of a task to launch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorSpec {
    /// The executor id.
    pub id: ExecutorId,
    /// The executor's own resources.
    pub resources: Resources,
    /// The encoded v1 `ExecutorInfo`, without resources; equal executors are equal bytes.
    pub payload: Bytes,
}

/// A validation error that does not depend on the cluster's state. Mesos validates in a fixed order, so the variant
/// says where the error ranks among the state-dependent checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The task id is invalid. This is reported first.
    Id(Arc<str>),
    /// The task names this agent id, which is not of this cluster.
    Agent(Arc<str>),
    /// Any other error. This is reported after the checks of uniqueness and agent.
    Shape(Arc<str>),
    /// The framework is not authorized to launch the task. No other check is made.
    Unauthorized(Arc<str>),
}

/// A task group to launch on one executor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// The executor.
    pub executor: ExecutorSpec,
    /// The tasks. Their own `executor` fields are ignored.
    pub tasks: Vec<TaskSpec>,
    /// An error of the operation ([`Fault::Id`], [`Fault::Unauthorized`]), reported before errors of the tasks, or an
    /// error of the executor, reported after them.
    pub fault: Option<Fault>,
}
