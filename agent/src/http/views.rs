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

/// Which containers are shown beside those of executors.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shown {
    pub(super) nested: bool,
    pub(super) standalone: bool,
}

/// A container as the views need it, copied so that nothing is locked while it is measured.
#[derive(Debug, Clone, Default)]
pub(super) struct RunningContainer {
    /// Without ids for a standalone one.
    pub(super) key: ExecutorKey,
    pub(super) container_id: String,
    pub(super) name: String,
    pub(super) source: String,
    pub(super) pid: Option<u32>,
    /// Those that live in it: a default executor has no process but theirs.
    pub(super) nested: Vec<String>,
}

/// Containers that run, that live in no other, and that may be seen.
pub(super) fn running(known: &AgentData, asker: &Caller) -> Vec<RunningContainer> {
    let executors = known.state.executors.iter().filter(|(_, executor)| !executor.has_ended);
    let executors = executors.filter(|(_, executor)| sees(known, asker, &executor.container_id));
    let running = executors.map(|(key, executor)| RunningContainer {
        key: key.clone(),
        container_id: executor.container_id.clone(),
        name: executor.info.name.clone().unwrap_or_default(),
        source: source(&executor.info),
        pid: pid(known, &executor.container_id),
        nested: executor.containers.values().cloned().collect(),
    });
    running.collect()
}

fn sees(known: &AgentData, asker: &Caller, id: &str) -> bool {
    let is_alone = container_id::parent(id).is_none() && known.state.guests.contains_key(id);
    let action = if is_alone { Action::ViewStandaloneContainers } else { Action::ViewContainers };
    asker.check(action, Some(&user_of_container(known, id))).is_ok()
}

/// The same, each followed by those that live in it, and the standalone ones.
fn all_running(known: &AgentData, asker: &Caller, shown: Shown) -> Vec<RunningContainer> {
    let guests = || known.state.guests.iter().filter(|(_, guest)| guest.end.is_none());
    let alone = guests().filter(|(id, _)| container_id::parent(id).is_none());
    let alone =
        alone.filter(|(id, _)| shown.standalone && sees(known, asker, id)).map(|(id, _)| {
            RunningContainer {
                container_id: id.clone(),
                pid: pid(known, id),
                ..RunningContainer::default()
            }
        });
    let with_nested = |whole: RunningContainer| {
        let guests = guests().map(|(id, _)| id);
        let guests = guests.filter(|id| **id != whole.container_id);
        let guests = guests.filter(|id| container_id::belongs(id, &whole.container_id));
        let nested = whole.nested.iter().chain(guests);
        let nested = nested.filter(|id| shown.nested && sees(known, asker, id));
        let nested = nested.cloned().map(|container_id| RunningContainer {
            pid: pid(known, &container_id),
            nested: Vec::new(),
            container_id,
            ..whole.clone()
        });
        let nested: Vec<_> = nested.collect();
        std::iter::once(whole).chain(nested)
    };
    running(known, asker).into_iter().chain(alone).flat_map(with_nested).collect()
}

pub(super) fn pid(known: &AgentData, container_id: &str) -> Option<u32> {
    let of_task = known.live.containers.get(container_id).map(|live| live.process);
    let of_client = || known.live.guests.get(container_id).map(|live| live.process);
    Some(of_task.or_else(of_client)??.pid as u32)
}

pub(super) fn source(executor: &v1::ExecutorInfo) -> String {
    #[expect(deprecated, reason = "clients still read it")]
    executor.source.clone().unwrap_or_default()
}

/// What a container uses, measured on a thread that may wait.
pub(super) async fn usage(
    api: &Api,
    container: &RunningContainer,
) -> Option<v1::ResourceStatistics> {
    let (containerizer, container) = (api.containerizer.clone(), container.clone());
    let measure = move || {
        let whole = containerizer.usage(&container.container_id);
        let parts = container.nested.iter().map(|id| containerizer.usage(id));
        match parts.reduce(|one, other| sum(&one, &other)) {
            Some(parts) => complete(whole, &parts),
            None => whole,
        }
    };
    tokio::task::spawn_blocking(measure).await.ok()
}

/// Where a container is. One in the machine's own network is told no address, as in Mesos.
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

/// What two containers of one executor use together, as far as that has to be added up.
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

/// An executor's own cgroup counts what all of its tasks use, with those that have ended. What it does not count is
/// that of those that run.
fn complete(
    whole: v1::ResourceStatistics,
    parts: &v1::ResourceStatistics,
) -> v1::ResourceStatistics {
    v1::ResourceStatistics {
        processes: whole.processes.or(parts.processes),
        threads: whole.threads.or(parts.threads),
        cpus_user_time_secs: whole.cpus_user_time_secs.or(parts.cpus_user_time_secs),
        cpus_system_time_secs: whole.cpus_system_time_secs.or(parts.cpus_system_time_secs),
        mem_rss_bytes: whole.mem_rss_bytes.or(parts.mem_rss_bytes),
        ..whole
    }
}

/// Unset when no container runs, as Mesos leaves it.
pub(super) async fn get_containers(
    api: &Api,
    asker: &Caller,
    shown: Shown,
) -> Option<GetContainers> {
    let running = all_running(&api.known.read(), asker, shown);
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

pub(super) fn get_frameworks(known: &AgentData) -> GetFrameworks {
    let framework = |framework_info: &v1::FrameworkInfo| get_frameworks::Framework {
        framework_info: framework_info.clone(),
    };
    GetFrameworks {
        frameworks: known.state.frameworks.values().map(|info| framework(info)).collect(),
        completed_frameworks: completed_frameworks(known).map(framework).collect(),
    }
}

/// Frameworks that are over and have not come back.
pub(super) fn completed_frameworks(known: &AgentData) -> impl Iterator<Item = &v1::FrameworkInfo> {
    let is_over = |framework: &&v1::FrameworkInfo| {
        let id = framework.id.as_ref().map_or("", |id| &id.value);
        !known.state.frameworks.contains_key(id)
    };
    known.history.frameworks.iter().filter(is_over)
}

pub(super) fn get_executors(known: &AgentData) -> GetExecutors {
    let executor = |key: &ExecutorKey, info: &v1::ExecutorInfo| {
        let mut executor_info = info.clone();
        executor_info.framework_id = Some(key.framework_id.as_str().into());
        get_executors::Executor { executor_info }
    };
    let running = known.state.executors.iter();
    let ended = known.history.executors.iter();
    GetExecutors {
        executors: running.map(|(key, known)| executor(key, &known.info)).collect(),
        completed_executors: ended
            .map(|ended| executor(&ended.key, &ended.executor.info))
            .collect(),
    }
}

/// Where a task is on its way through the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its executor has not got it yet.
    Queued,
    Launched,
    /// It ended, and its framework has not acknowledged that.
    Terminated,
}

pub(super) fn stage(known: &AgentData, key: &TaskKey, task: &Task) -> Stage {
    let was_given = || {
        let (framework_id, executor_id) = (key.framework_id.clone(), task.executor_id.clone()?);
        let live = known.live.executors.get(&ExecutorKey { framework_id, executor_id })?;
        live.delivered.get(&key.task_id)
    };
    if task.is_terminal() {
        Stage::Terminated
    } else if task.statuses.is_empty() && was_given().is_none() {
        Stage::Queued
    } else {
        Stage::Launched
    }
}

pub(super) fn get_tasks(known: &AgentData) -> GetTasks {
    let agent_id = known.state.agent_id();
    let of = |wanted: Stage| {
        let tasks =
            known.state.tasks.iter().filter(move |(key, task)| stage(known, key, task) == wanted);
        tasks.map(|(key, known)| task(key, known, agent_id)).collect()
    };
    let ended = known.history.executors.iter().flat_map(|ended| &ended.tasks);
    let of_running = known.state.executors.keys().flat_map(|key| known.history.tasks_of(key));
    let completed = ended.chain(of_running);
    GetTasks {
        pending_tasks: Vec::new(),
        queued_tasks: of(Stage::Queued),
        launched_tasks: of(Stage::Launched),
        terminated_tasks: of(Stage::Terminated),
        completed_tasks: completed.map(|(key, known)| task(key, known, agent_id)).collect(),
    }
}

/// One task as v1 shows it; a command task's executor is not named.
pub(super) fn task(key: &TaskKey, task: &Task, agent_id: &str) -> v1::Task {
    let info = task.info.as_ref().map(|info| info.0.clone()).unwrap_or_default();
    let executor_id = task.executor_id.as_deref().filter(|_| !task.is_command);
    let on_its_way = task.unacknowledged.first().or(task.statuses.last().map(|it| &it.0));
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
        status_update_state: on_its_way.map(|status| status.state),
        status_update_uuid: on_its_way.and_then(|status| status.uuid.clone()),
        labels: info.labels,
        discovery: info.discovery,
        container: info.container,
        health_check: info.health_check,
        kill_policy: info.kill_policy,
        user: info.command.and_then(|command| command.user),
        limits: info.limits,
    }
}
