//! The durable state of the agent.

pub mod apply;
pub mod event;
mod unacknowledged;
pub mod wire;

use std::collections::{BTreeMap, BTreeSet};

use agent_model::allocation::{Allocation, Limits};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::volume::Volume;
use protocol::v1;
use protocol::v1::agent::call::LaunchContainer;
use protocol::v1::agent::response::WaitContainer;
use serde::{Deserialize, Serialize};
use task_launch::LaunchMessage;

use self::unacknowledged::Unacknowledged;
use self::wire::Wire;

/// The result of applying all checkpointed events.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct State {
    pub identity: Option<Identity>,
    /// Whether the agent was marked gone.
    #[serde(default)]
    pub is_gone: bool,
    /// The highest term of a leader that admitted the agent.
    pub term: u64,
    pub boot_id: String,
    /// The `AgentInfo` of the latest start, without an id.
    pub info: Option<Wire<v1::AgentInfo>>,
    /// The `AgentInfo` that a master last admitted, so that a rejected change can be reverted.
    #[serde(default)]
    pub taken: Option<Wire<v1::AgentInfo>>,
    pub last_launch_index: u64,
    /// Tasks launched at `last_launch_index`. Several launches can share one journal index.
    pub last_launches: BTreeSet<TaskKey>,
    pub launch_count: u64,
    pub last_directive_index: u64,
    /// Reserved resources and volumes as the master has them.
    pub total: Vec<Wire<v1::Resource>>,
    /// The directive that created each persistent volume, or 0 for volumes that predate this field.
    #[serde(default)]
    pub renewed: Vec<(Volume, u64)>,
    pub frameworks: BTreeMap<String, Wire<v1::FrameworkInfo>>,
    pub executors: BTreeMap<ExecutorKey, Executor>,
    pub tasks: BTreeMap<TaskKey, Task>,
    /// Containers that clients launched, by id.
    #[serde(default, rename = "guests")]
    pub client_containers: BTreeMap<String, ClientContainer>,
}

/// A nested or standalone container that a client launched.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClientContainer {
    pub launch: Wire<LaunchContainer>,
    /// Whether it ends with its client's connection.
    pub is_session: bool,
    /// Its exit status, once it has terminated.
    pub end: Option<Wire<WaitContainer>>,
}

/// The agent's cluster and id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster_id: String,
    pub agent_id: String,
}

/// One executor and its container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "facts that come in any order, and that checkpoints store as fields"
)]
pub struct Executor {
    pub info: Wire<v1::ExecutorInfo>,
    pub is_command: bool,
    pub container_id: String,
    /// Ids of its tasks that have not been pruned.
    pub tasks: BTreeSet<String>,
    pub is_shut_down: bool,
    /// Its container has terminated. It stays listed until its tasks' terminal updates are acknowledged.
    pub has_ended: bool,
    /// For a default executor: the running container of each task.
    #[serde(default)]
    pub containers: BTreeMap<String, String>,
    /// Preempted containers that have not terminated yet.
    #[serde(default)]
    pub preempted: BTreeSet<String>,
    /// Whether it has not sent any status update yet.
    #[serde(default)]
    pub is_silent: bool,
}

impl Executor {
    /// Returns whether this is the default executor, which the agent emulates. It has a sandbox but no process, and
    /// each of its tasks runs under its own shim.
    pub fn is_default(&self) -> bool {
        !self.is_command && self.info.r#type() == v1::executor_info::Type::Default
    }

    /// Returns whether this is a framework's own executor process.
    pub fn is_custom(&self) -> bool {
        !self.is_command && !self.is_default()
    }

    /// Returns a task's own container, if it has one.
    pub(crate) fn container_of(&self, task_id: &str) -> Option<&str> {
        if self.is_command {
            return Some(&self.container_id);
        }
        self.containers.get(task_id).map(String::as_str)
    }

    /// Returns the task that owns this container.
    pub fn task_in<'a>(&'a self, key: &'a ExecutorKey, container_id: &str) -> Option<&'a str> {
        if self.is_command {
            return (self.container_id == container_id).then_some(key.executor_id.as_str());
        }
        let mut containers = self.containers.iter();
        containers.find(|(_, known)| *known == container_id).map(|(task_id, _)| task_id.as_str())
    }

    /// Returns its containers that have not terminated.
    pub fn running_containers(&self) -> Vec<String> {
        if self.has_ended {
            Vec::new()
        } else if self.is_default() {
            self.containers.values().cloned().collect()
        } else {
            vec![self.container_id.clone()]
        }
    }
}

/// One task, until its terminal update is acknowledged.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Task {
    /// Unset for a rejected or unknown task, for which the agent only sends updates.
    pub info: Option<Wire<v1::TaskInfo>>,
    /// Position among all launches. Tasks are delivered to their executor in this order.
    pub launch_order: u64,
    /// Unset if no executor was involved.
    pub executor_id: Option<String>,
    pub is_command: bool,
    /// The index of its group's launch, which identifies the group.
    #[serde(default)]
    pub group: Option<u64>,
    /// Whether it must be killed because another task of its group failed or was killed.
    #[serde(default)]
    pub is_doomed: bool,
    /// The number of consecutive reported health check failures.
    #[serde(default)]
    pub failures: u32,
    /// The latest updates, oldest first, acknowledged or not; at most `STATUS_LIMIT`.
    pub statuses: Vec<Wire<v1::TaskStatus>>,
    pub unacknowledged: Unacknowledged,
}

/// Statuses of one task that are kept for views and to recognise repeated updates.
pub(crate) const STATUS_LIMIT: usize = 32;

impl Task {
    /// Returns its launch message. That of a later release reads as empty.
    pub fn message(&self, executor: Option<&v1::ExecutorInfo>) -> LaunchMessage {
        let info = self.info.as_ref();
        info.and_then(|info| LaunchMessage::of(info, executor).ok()).unwrap_or_default()
    }

    /// Returns the latest state.
    pub fn state(&self) -> v1::TaskState {
        self.statuses.last().map_or(v1::TaskState::TaskStaging, |status| status.state())
    }

    pub fn is_terminal(&self) -> bool {
        self.state().is_terminal()
    }

    /// Returns whether an update with this UUID was stored before.
    pub fn has_update(&self, uuid: &[u8]) -> bool {
        let mut latest = self.statuses.iter();
        self.unacknowledged.has(uuid) || latest.any(|status| status.uuid.as_deref() == Some(uuid))
    }
}

/// Returns whether a task of a default executor has its own cgroups.
fn has_own_cgroups(task: &v1::TaskInfo) -> bool {
    let linux = task.container.as_ref().and_then(|container| container.linux_info.as_ref());
    linux.is_some_and(|linux| !linux.share_cgroups())
}

impl State {
    /// Returns the tasks of a framework.
    pub fn tasks_of<'a>(
        &'a self,
        framework_id: &'a str,
    ) -> impl Iterator<Item = (&'a TaskKey, &'a Task)> {
        let first = TaskKey { framework_id: framework_id.to_owned(), task_id: String::new() };
        self.tasks.range(first..).take_while(move |(key, _)| key.framework_id == framework_id)
    }

    /// Returns the executors of a framework.
    pub fn executors_of<'a>(
        &'a self,
        framework_id: &'a str,
    ) -> impl Iterator<Item = (&'a ExecutorKey, &'a Executor)> {
        let first =
            ExecutorKey { framework_id: framework_id.to_owned(), executor_id: String::new() };
        self.executors.range(first..).take_while(move |(key, _)| key.framework_id == framework_id)
    }

    /// Returns the containers that have not terminated, with their executors.
    pub fn containers(&self) -> Vec<(ExecutorKey, String)> {
        let of = |(key, executor): (&ExecutorKey, &Executor)| {
            let containers = executor.running_containers().into_iter();
            containers.map(|container_id| (key.clone(), container_id)).collect::<Vec<_>>()
        };
        self.executors.iter().flat_map(of).collect()
    }

    /// Returns a container's resources: the task's under a default executor, otherwise the executor's total.
    pub fn resources_in(&self, key: &ExecutorKey, container_id: &str) -> Vec<v1::Resource> {
        if !self.executors.get(key).is_some_and(Executor::is_default) {
            return self.resources_of(key);
        }
        let task = self.task_in(key, container_id);
        let task = task.and_then(|task| self.tasks.get(&task)?.info.as_deref());
        task.map_or_default(|task| task.resources.clone())
    }

    /// Returns a container's resources and limits.
    pub(crate) fn share_in(&self, key: &ExecutorKey, container_id: &str) -> Allocation {
        if !self.executors.get(key).is_some_and(Executor::is_default) {
            return self.share_of(key);
        }
        let task = self.task_in(key, container_id);
        let task = task.and_then(|task| self.tasks.get(&task)?.info.as_deref());
        task.map_or_default(|task| Allocation {
            resources: task.resources.clone(),
            limits: Limits::of(task),
            unreserved: 0,
        })
    }

    /// Returns the combined resources and limits of an executor and its non-terminal tasks.
    pub fn share_of(&self, key: &ExecutorKey) -> Allocation {
        let resources = self.resources_of(key);
        let Some(executor) = self.executors.get(key) else { return Allocation::default() };
        let tasks: Vec<&v1::TaskInfo> = self.unfinished_of(key).map(|info| &**info).collect();
        let mut limits = Limits::together(&executor.info.resources, &tasks);
        // Tasks with their own cgroups need no limit on the parent.
        if executor.is_default() && tasks.iter().any(|task| has_own_cgroups(task)) {
            limits.cpus = Some(f64::INFINITY);
        }
        let unreserved = if executor.is_command { executor.info.resources.len() } else { 0 };
        Allocation { resources, limits, unreserved }
    }

    /// Returns the resources of an executor and its non-terminal tasks.
    pub(crate) fn resources_of(&self, key: &ExecutorKey) -> Vec<v1::Resource> {
        let Some(executor) = self.executors.get(key) else { return Vec::new() };
        let of_tasks = self.unfinished_of(key).flat_map(|info| &info.resources);
        executor.info.resources.iter().chain(of_tasks).cloned().collect()
    }

    /// Returns the `TaskInfo` of an executor's non-terminal tasks.
    pub fn unfinished_of<'a>(
        &'a self,
        key: &'a ExecutorKey,
    ) -> impl Iterator<Item = &'a Wire<v1::TaskInfo>> {
        let executor = self.executors.get(key).into_iter();
        executor.flat_map(|executor| &executor.tasks).filter_map(|task_id| {
            let (framework_id, task_id) = (key.framework_id.clone(), task_id.clone());
            let task = self.tasks.get(&TaskKey { framework_id, task_id })?;
            task.info.as_ref().filter(|_| !task.is_terminal())
        })
    }

    /// Returns the task that owns this container of an executor.
    pub fn task_in(&self, key: &ExecutorKey, container_id: &str) -> Option<TaskKey> {
        let task_id = self.executors.get(key)?.task_in(key, container_id)?.to_owned();
        Some(TaskKey { framework_id: key.framework_id.clone(), task_id })
    }

    /// Returns the workload that a framework is listed as, if it belongs to a namespace.
    pub fn framework_workload(&self, framework_id: &str) -> Option<String> {
        let framework = self.frameworks.get(framework_id)?;
        task_usage::names::of_framework(framework.principal(), &framework.name)
    }

    /// Returns whether the framework has `capability`. An unknown framework has none.
    pub(crate) fn has_capability(
        &self,
        framework_id: &str,
        capability: v1::framework_info::capability::Type,
    ) -> bool {
        let framework = self.frameworks.get(framework_id);
        framework.is_some_and(|framework| {
            framework.capabilities.iter().any(|offered| offered.r#type() == capability)
        })
    }

    /// Returns the agent's id, which is empty before the first registration.
    pub fn agent_id(&self) -> &str {
        self.identity.as_ref().map_or("", |identity| &identity.agent_id)
    }
}
