//! Builds the v1 messages of the operator API from the agent's state.

use agent_core::state::Task;
use agent_model::container_id;
use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::access::Action;
use protocol::v1;
use protocol::v1::agent::response::{
    GetContainers, GetExecutors, GetFrameworks, GetTasks, get_containers, get_executors,
    get_frameworks,
};

use super::Api;
use super::access::{Caller, user_of_container};
use crate::runtime::event_loop::AgentData;

/// The kinds of container to list in addition to those of executors.
#[derive(Debug, Clone, Copy)]
pub(super) struct ContainerFilter {
    pub(super) nested: bool,
    pub(super) standalone: bool,
}

/// A copy of a container's description, so that no lock is held while its usage is measured.
#[derive(Debug, Clone, Default)]
pub(super) struct RunningContainer {
    /// Empty for a standalone container.
    pub(super) key: ExecutorKey,
    pub(super) container_id: String,
    pub(super) name: String,
    pub(super) source: String,
    pub(super) pid: Option<u32>,
    /// The containers of its tasks, which hold all processes of a default executor.
    pub(super) nested: Vec<String>,
}

/// Returns the running executor containers that the caller may view.
pub(super) fn running(data: &AgentData, caller: &Caller) -> Vec<RunningContainer> {
    let executors = data.state.executors.iter().filter(|(_, executor)| !executor.has_ended);
    let executors =
        executors.filter(|(_, executor)| can_view(data, caller, &executor.container_id));
    let running = executors.map(|(key, executor)| RunningContainer {
        key: key.clone(),
        container_id: executor.container_id.clone(),
        name: executor.info.name.clone().unwrap_or_default(),
        source: source(&executor.info),
        pid: data.pid(&executor.container_id),
        nested: executor.containers.values().cloned().collect(),
    });
    running.collect()
}

fn can_view(data: &AgentData, caller: &Caller, id: &str) -> bool {
    let is_standalone =
        container_id::parent(id).is_none() && data.state.client_containers.contains_key(id);
    let action =
        if is_standalone { Action::ViewStandaloneContainers } else { Action::ViewContainers };
    caller.check(action, Some(&user_of_container(data, id))).is_ok()
}

/// Returns those containers and the standalone ones, each followed by its nested containers.
fn all_running(data: &AgentData, caller: &Caller, shown: ContainerFilter) -> Vec<RunningContainer> {
    let client_containers =
        || data.state.client_containers.iter().filter(|(_, client)| client.end.is_none());
    let standalone = client_containers().filter(|(id, _)| container_id::parent(id).is_none());
    let standalone = standalone
        .filter(|(id, _)| shown.standalone && can_view(data, caller, id))
        .map(|(id, _)| RunningContainer {
            container_id: id.clone(),
            pid: data.pid(id),
            ..RunningContainer::default()
        });
    let with_nested = |outer: RunningContainer| {
        let client_containers = client_containers().map(|(id, _)| id);
        let client_containers = client_containers.filter(|id| **id != outer.container_id);
        let client_containers =
            client_containers.filter(|id| container_id::belongs(id, &outer.container_id));
        let nested = outer.nested.iter().chain(client_containers);
        let nested = nested.filter(|id| shown.nested && can_view(data, caller, id));
        let nested = nested.cloned().map(|container_id| RunningContainer {
            pid: data.pid(&container_id),
            nested: Vec::new(),
            container_id,
            ..outer.clone()
        });
        let nested: Vec<_> = nested.collect();
        std::iter::once(outer).chain(nested)
    };
    running(data, caller).into_iter().chain(standalone).flat_map(with_nested).collect()
}

pub(super) fn source(executor: &v1::ExecutorInfo) -> String {
    #[expect(deprecated, reason = "clients still read it")]
    executor.source.clone().unwrap_or_default()
}

/// Measures a container's usage on a blocking thread.
pub(super) async fn usage(
    api: &Api,
    container: &RunningContainer,
) -> Option<v1::ResourceStatistics> {
    let (containerizer, container) = (api.containerizer.clone(), container.clone());
    let measure = move || {
        let outer = containerizer.usage(&container.container_id);
        let parts = container.nested.iter().map(|id| containerizer.usage(id));
        match parts.reduce(|one, other| sum(&one, &other)) {
            Some(parts) => complete(outer, &parts),
            None => outer,
        }
    };
    tokio::task::spawn_blocking(measure).await.ok()
}

/// Returns a container's status. As in Mesos, one on the host network has no address.
pub(super) async fn status(api: &Api, container: &RunningContainer) -> v1::ContainerStatus {
    let (containerizer, id) = (api.containerizer.clone(), container.container_id.clone());
    let networks = tokio::task::spawn_blocking(move || containerizer.networks(&id)).await;
    v1::ContainerStatus {
        container_id: Some(container_id::on_wire(&container.container_id)),
        network_infos: networks.unwrap_or_default(),
        executor_pid: container.pid,
        cgroup_info: None,
    }
}

/// Adds up the additive statistics of two containers.
fn sum(one: &v1::ResourceStatistics, other: &v1::ResourceStatistics) -> v1::ResourceStatistics {
    fn add<T: std::ops::Add<Output = T>>(one: Option<T>, other: Option<T>) -> Option<T> {
        match (one, other) {
            (Some(one), Some(other)) => Some(one + other),
            (one, other) => one.or(other),
        }
    }
    v1::ResourceStatistics {
        processes: add(one.processes, other.processes),
        threads: add(one.threads, other.threads),
        cpus_user_time_secs: add(one.cpus_user_time_secs, other.cpus_user_time_secs),
        cpus_system_time_secs: add(one.cpus_system_time_secs, other.cpus_system_time_secs),
        mem_rss_bytes: add(one.mem_rss_bytes, other.mem_rss_bytes),
        ..v1::ResourceStatistics::default()
    }
}

/// Fills in the statistics that the executor's cgroup lacks from its running tasks. The cgroup takes precedence, since
/// it includes terminated tasks.
fn complete(
    outer: v1::ResourceStatistics,
    parts: &v1::ResourceStatistics,
) -> v1::ResourceStatistics {
    v1::ResourceStatistics {
        processes: outer.processes.or(parts.processes),
        threads: outer.threads.or(parts.threads),
        cpus_user_time_secs: outer.cpus_user_time_secs.or(parts.cpus_user_time_secs),
        cpus_system_time_secs: outer.cpus_system_time_secs.or(parts.cpus_system_time_secs),
        mem_rss_bytes: outer.mem_rss_bytes.or(parts.mem_rss_bytes),
        ..outer
    }
}

/// Builds `GET_CONTAINERS`, which is unset when no container runs, as in Mesos.
pub(super) async fn get_containers(
    api: &Api,
    caller: &Caller,
    shown: ContainerFilter,
) -> Option<GetContainers> {
    let running = all_running(&api.data.read(), caller, shown);
    let mut containers = Vec::with_capacity(running.len());
    for container in running {
        let container_status = Some(status(api, &container).await);
        let resource_statistics = usage(api, &container).await;
        let key = Some(container.key).filter(|key| !key.framework_id.is_empty());
        let (framework_id, executor_id) =
            key.map(|key| (key.framework_id.into(), key.executor_id.into())).unzip();
        containers.push(get_containers::Container {
            executor_name: executor_id.is_some().then_some(container.name),
            framework_id,
            executor_id,
            resource_statistics,
            container_id: container_id::on_wire(&container.container_id),
            container_status,
        });
    }
    Some(GetContainers { containers }).filter(|found| !found.containers.is_empty())
}

pub(super) fn get_frameworks(data: &AgentData) -> GetFrameworks {
    let framework = |framework_info: &v1::FrameworkInfo| get_frameworks::Framework {
        framework_info: framework_info.clone(),
    };
    GetFrameworks {
        frameworks: data.state.frameworks.values().map(|info| framework(info)).collect(),
        completed_frameworks: completed_frameworks(data).map(framework).collect(),
    }
}

/// Returns the completed frameworks that are not active again.
pub(super) fn completed_frameworks(data: &AgentData) -> impl Iterator<Item = &v1::FrameworkInfo> {
    let is_completed = |framework: &&v1::FrameworkInfo| {
        let id = framework.id.as_ref().map_or("", |id| &id.value);
        !data.state.frameworks.contains_key(id)
    };
    data.history.frameworks.iter().filter(is_completed)
}

pub(super) fn get_executors(data: &AgentData) -> GetExecutors {
    let executor = |key: &ExecutorKey, info: &v1::ExecutorInfo| {
        let mut executor_info = info.clone();
        executor_info.framework_id = Some(key.framework_id.as_str().into());
        get_executors::Executor { executor_info }
    };
    let running = data.state.executors.iter();
    let ended = data.history.executors.iter();
    GetExecutors {
        executors: running.map(|(key, it)| executor(key, &it.info)).collect(),
        completed_executors: ended
            .map(|ended| executor(&ended.key, &ended.executor.info))
            .collect(),
    }
}

/// The stage of a task on the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has not been delivered to its executor.
    Queued,
    Launched,
    /// It is terminal, but the update is unacknowledged.
    Terminated,
}

pub(super) fn stage(data: &AgentData, key: &TaskKey, task: &Task) -> Stage {
    let delivered = || {
        let (framework_id, executor_id) = (key.framework_id.clone(), task.executor_id.clone()?);
        let live = data.live.executors.get(&ExecutorKey { framework_id, executor_id })?;
        live.delivered.get(&key.task_id)
    };
    if task.is_terminal() {
        Stage::Terminated
    } else if task.statuses.is_empty() && delivered().is_none() {
        Stage::Queued
    } else {
        Stage::Launched
    }
}

pub(super) fn get_tasks(data: &AgentData) -> GetTasks {
    let agent_id = data.state.agent_id();
    let of = |selected: Stage| {
        let tasks =
            data.state.tasks.iter().filter(move |(key, task)| stage(data, key, task) == selected);
        tasks.map(|(key, it)| task(key, it, agent_id)).collect()
    };
    let ended = data.history.executors.iter().flat_map(|ended| &ended.tasks);
    let of_running = data.state.executors.keys().flat_map(|key| data.history.tasks_of(key));
    let completed = ended.chain(of_running);
    GetTasks {
        pending_tasks: Vec::new(),
        queued_tasks: of(Stage::Queued),
        launched_tasks: of(Stage::Launched),
        terminated_tasks: of(Stage::Terminated),
        completed_tasks: completed.map(|(key, it)| task(key, it, agent_id)).collect(),
    }
}

/// Converts a task to v1. A command task has no executor id.
pub(super) fn task(key: &TaskKey, task: &Task, agent_id: &str) -> v1::Task {
    let info = task.info.as_ref().map_or_default(|info| info.0.clone());
    let executor_id = task.executor_id.as_deref().filter(|_| !task.is_command);
    let in_flight = task.unacknowledged.first().or(task.statuses.last().map(|it| &it.0));
    let statuses =
        task.statuses.iter().map(|status| v1::TaskStatus { data: None, ..status.0.clone() });
    v1::Task {
        name: info.name,
        task_id: key.task_id.as_str().into(),
        framework_id: key.framework_id.as_str().into(),
        executor_id: executor_id.map(Into::into),
        agent_id: agent_id.into(),
        state: task.state().into(),
        resources: info.resources,
        statuses: statuses.collect(),
        status_update_state: in_flight.map(|status| status.state),
        status_update_uuid: in_flight.and_then(|status| status.uuid.clone()),
        labels: info.labels,
        discovery: info.discovery,
        container: info.container,
        health_check: info.health_check,
        kill_policy: info.kill_policy,
        user: info.command.and_then(|command| command.user),
        limits: info.limits,
    }
}
