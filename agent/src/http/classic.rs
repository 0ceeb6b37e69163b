//! The classic read-only endpoints, such as `/state`, which use the term "slave".

use std::collections::{BTreeMap, BTreeSet};

use agent_core::decide::CAPABILITIES;
use agent_core::state::{Executor, Task};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::sandbox_layout;
use agent_model::volume::Volume;
use protocol::access::Action;
use protocol::agents::Draining;
use protocol::{build_info, v1};
use serde_json::{Map, Value, json};

use super::Api;
use super::access::Caller;
use super::flat::{allocation_role, flat, reservation};
use super::reply::{self, Reply};
use super::request::Query;
use super::routes::PREFIXES;
use super::views::{self, RunningContainer, Stage};
use crate::runtime::event_loop::AgentData;

pub(super) fn version() -> Value {
    wire(&build_info::version())
}

pub(super) fn routes(caller: &Caller, query: &Query) -> Result<Reply, Box<Reply>> {
    caller.check(Action::ViewFlags, None)?;
    Ok(reply::view(&json!({"prefixes": PREFIXES}), query))
}

pub(super) fn flags(api: &Api) -> Value {
    json!({ "flags": flags_value(api) })
}

fn flags_value(api: &Api) -> Value {
    let flags = api.config.list().into_iter();
    Value::Object(flags.map(|(name, value)| (name, json!(value))).collect())
}

/// Converts a v1 message to a JSON value.
fn wire<M: serde::Serialize>(message: &M) -> Value {
    // All map keys are strings, so this cannot fail.
    serde_json::to_value(message).unwrap_or_default()
}

pub(super) fn state(api: &Api, caller: &Caller) -> Result<Value, Box<Reply>> {
    let data = caller.visible_state(api)?;
    let can_view_flags = caller.rights()?.may(Action::ViewFlags, None);
    let flags = if can_view_flags { flags_value(api) } else { json!({}) };
    let logs = ["log_dir", "external_log_file"];
    let logs = logs.map(|name| (name.to_owned(), flags.get(name).cloned()));
    let info = data.state.info.as_ref().map_or_default(|info| info.0.clone());
    let total = total(&data, &info);
    let used = used(&data);
    let frameworks = data.state.frameworks.iter();
    let frameworks: Vec<Value> =
        frameworks.map(|(id, framework)| self::framework(api, &data, id, framework)).collect();
    let completed = views::completed_frameworks(&data).map(|framework| {
        let id = framework.id.as_ref().map_or("", |id| &id.value);
        self::framework(api, &data, id, framework)
    });
    let capabilities = CAPABILITIES.iter().map(v1::agent_info::capability::Type::as_str_name);
    let mut state = json!({
        "start_time": api.start_time,
        "id": data.state.agent_id(),
        "pid": format!("slave(1)@{}", api.address),
        "hostname": info.hostname,
        "capabilities": capabilities.collect::<Vec<_>>(),
        "attributes": attributes(&info),
        "resource_providers": [],
        "flags": flags,
        "completed_frameworks": completed.collect::<Vec<_>>(),
        "frameworks": frameworks,
    });
    if let (Value::Object(fields), Value::Object(version)) = (&mut state, version()) {
        fields.extend(version);
        fields.extend(resources(&total, &used));
        fields.extend(logs.into_iter().filter_map(|(name, value)| Some((name, value?))));
    }
    if let Some(domain) = &info.domain {
        state["domain"] = wire(domain);
    }
    if let Draining { config: Some(config), started: Some(started) } = &data.live.draining {
        state["drain_config"] = wire(config);
        state["estimated_drain_start_time_seconds"] = json!(started.nanoseconds as f64 / 1e9);
    }
    if let Some(hostname) = &data.live.master_hostname {
        state["master_hostname"] = json!(hostname);
    }
    Ok(state)
}

/// Returns the agent's total resources, with the reservations and volumes that the master sent.
fn total(data: &AgentData, info: &v1::AgentInfo) -> Vec<v1::Resource> {
    if data.state.total.is_empty() {
        return info.resources.clone();
    }
    data.state.total.iter().map(|resource| resource.0.clone()).collect()
}

/// Returns the resources of executors and non-terminal tasks. A shared volume counts once.
pub(super) fn used(data: &AgentData) -> Vec<v1::Resource> {
    let executors = data.state.executors.values().filter(|executor| !executor.has_ended);
    let of_executors = executors.flat_map(|executor| executor.info.resources.iter());
    let tasks = data.state.tasks.values().filter(|task| !task.is_terminal());
    let of_tasks = tasks.filter_map(|task| task.info.as_ref()).flat_map(|info| &info.resources);
    let mut shared = BTreeSet::new();
    let is_first = |it: &&v1::Resource| it.shared.is_none() || shared.insert(Volume::of(it));
    of_executors.chain(of_tasks).filter(is_first).cloned().collect()
}

fn resources(total: &[v1::Resource], used: &[v1::Resource]) -> Map<String, Value> {
    let endpoint = |resource: &v1::Resource| {
        let mut resource = resource.clone();
        protocol::resource::for_endpoint(&mut resource);
        wire(&resource)
    };
    let is_free = |resource: &&v1::Resource| reservation(resource).is_none();
    let by_role = |resources: &[v1::Resource], show: &dyn Fn(Vec<&v1::Resource>) -> Value| {
        let mut roles: BTreeMap<String, Vec<v1::Resource>> = BTreeMap::new();
        for resource in resources {
            if let Some(role) = reservation(resource) {
                roles.entry(role.to_owned()).or_default().push(resource.clone());
            }
        }
        let roles = roles.into_iter().map(|(role, of_role)| (role, show(of_role.iter().collect())));
        Value::Object(roles.collect())
    };
    let flatten = |resources: Vec<&v1::Resource>| flat(resources);
    let full = |resources: Vec<&v1::Resource>| resources.into_iter().map(endpoint).collect();
    let fields = [
        ("resources", flat(total)),
        ("reserved_resources", by_role(total, &flatten)),
        ("unreserved_resources", flat(total.iter().filter(is_free))),
        ("reserved_resources_full", by_role(total, &full)),
        ("unreserved_resources_full", full(total.iter().filter(is_free).collect())),
        ("reserved_resources_allocated", by_role(used, &flatten)),
        ("unreserved_resources_allocated", flat(used.iter().filter(is_free))),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn attributes(info: &v1::AgentInfo) -> Value {
    let value = |attribute: &v1::Attribute| {
        if let Some(scalar) = &attribute.scalar {
            return json!(scalar.value);
        }
        if let Some(text) = &attribute.text {
            return json!(text.value);
        }
        let ranges = attribute.ranges.iter().flat_map(|ranges| &ranges.range);
        let parts: Vec<String> =
            ranges.map(|range| format!("{}-{}", range.begin, range.end)).collect();
        json!(format!("[{}]", parts.join(", ")))
    };
    let attributes = info.attributes.iter();
    Value::Object(attributes.map(|attribute| (attribute.name.clone(), value(attribute))).collect())
}

fn framework(api: &Api, data: &AgentData, id: &str, framework: &v1::FrameworkInfo) -> Value {
    let running = data.state.executors_of(id).map(|(key, running)| {
        let tasks = running.tasks.iter().filter_map(|task_id| {
            let key = TaskKey { framework_id: id.to_owned(), task_id: task_id.clone() };
            data.state.tasks.get(&key).map(|task| (key, task))
        });
        let tasks: Vec<(TaskKey, &Task)> = tasks.collect();
        let ended: Vec<_> = data.history.tasks_of(key).collect();
        executor(api, data, key, running, &tasks, &ended)
    });
    let executors: Vec<Value> = running.collect();
    let ended = data.history.executors.iter().filter(|ended| ended.key.framework_id == id);
    let completed = ended.map(|ended| {
        executor(
            api,
            data,
            &ended.key,
            &ended.executor,
            &[],
            &ended.tasks.iter().collect::<Vec<_>>(),
        )
    });
    let mut rendered = json!({
        "id": id,
        "name": framework.name,
        "user": framework.user,
        "failover_timeout": framework.failover_timeout(),
        "checkpoint": framework.checkpoint(),
        "hostname": framework.hostname(),
        "executors": executors,
        "completed_executors": completed.collect::<Vec<_>>(),
    });
    if let Some(principal) = &framework.principal {
        rendered["principal"] = json!(principal);
    }
    if framework
        .capabilities
        .iter()
        .any(|it| it.r#type() == v1::framework_info::capability::Type::MultiRole)
    {
        rendered["roles"] = json!(framework.roles);
    } else {
        let role = framework.role();
        rendered["role"] = json!(role);
    }
    rendered
}

fn executor(
    api: &Api,
    data: &AgentData,
    key: &ExecutorKey,
    executor: &Executor,
    tasks: &[(TaskKey, &Task)],
    ended: &[&(TaskKey, Task)],
) -> Value {
    let agent_id = data.state.agent_id();
    let directory =
        sandbox_layout::path(&api.config.work_dir, agent_id, key, &executor.container_id);
    let unfinished = tasks.iter().filter(|(_, task)| !task.is_terminal());
    let of_tasks =
        unfinished.filter_map(|(_, task)| task.info.as_ref()).flat_map(|info| &info.resources);
    let of_ended = ended.iter().filter_map(|(_, task)| task.info.as_ref());
    let resources: Vec<v1::Resource> =
        executor.info.resources.iter().chain(of_tasks).cloned().collect();
    let role = allocation_role(&resources).map(str::to_owned);
    let role = role.or_else(|| {
        of_ended.clone().find_map(|info| allocation_role(&info.resources).map(str::to_owned))
    });
    let show = |(key, task): &(TaskKey, &Task)| self::task(key, task, agent_id);
    let at = |stage: Stage| {
        tasks.iter().filter(move |(key, task)| views::stage(data, key, task) == stage)
    };
    let completed = ended.iter().map(|(key, task)| self::task(key, task, agent_id));
    // Terminal tasks with unacknowledged updates are listed as completed.
    let completed = completed.chain(at(Stage::Terminated).map(show));
    let mut rendered = json!({
        "id": key.executor_id,
        "name": executor.info.name(),
        "source": views::source(&executor.info),
        "container": executor.container_id,
        "directory": directory,
        "resources": flat(&resources),
        "tasks": at(Stage::Launched).map(show).collect::<Vec<_>>(),
        "queued_tasks": at(Stage::Queued).map(show).collect::<Vec<_>>(),
        "completed_tasks": completed.collect::<Vec<_>>(),
    });
    if let Some(role) = role {
        rendered["role"] = json!(role);
    }
    if let Some(labels) = &executor.info.labels {
        rendered["labels"] = wire(&labels.labels);
    }
    if let Some(kind) = executor.info.r#type {
        rendered["type"] =
            json!(v1::executor_info::Type::try_from(kind).unwrap_or_default().as_str_name());
    }
    rendered
}

fn task(key: &TaskKey, task: &Task, agent_id: &str) -> Value {
    let info = task.info.as_ref().map_or_default(|info| info.0.clone());
    let executor_id = task.executor_id.as_deref().filter(|_| !task.is_command);
    let mut rendered = json!({
        "id": key.task_id,
        "name": info.name,
        "framework_id": key.framework_id,
        "executor_id": executor_id.unwrap_or_default(),
        "slave_id": agent_id,
        "state": task.state().as_str_name(),
        "resources": flat(&info.resources),
        "statuses": task.statuses.iter().map(|status| self::status(status)).collect::<Vec<_>>(),
    });
    if let Some(role) = allocation_role(&info.resources) {
        rendered["role"] = json!(role);
    }
    if let Some(labels) = &info.labels {
        rendered["labels"] = wire(&labels.labels);
    }
    for (name, limit) in &info.limits {
        // JSON cannot represent infinity.
        rendered["limits"][name] =
            if limit.value.is_finite() { json!(limit.value) } else { json!("Infinity") };
    }
    let described = [
        ("discovery", info.discovery.as_ref().map(wire)),
        ("container", info.container.as_ref().map(wire)),
        ("health_check", info.health_check.as_ref().map(wire)),
        ("user", info.command.as_ref().and_then(|command| command.user.as_ref()).map(wire)),
    ];
    for (name, value) in described {
        if let Some(value) = value {
            rendered[name] = value;
        }
    }
    rendered
}

fn status(status: &v1::TaskStatus) -> Value {
    let mut rendered =
        json!({ "state": status.state().as_str_name(), "timestamp": status.timestamp() });
    if let Some(labels) = &status.labels {
        rendered["labels"] = wire(&labels.labels);
    }
    if let Some(container) = &status.container_status {
        // The classic endpoint leaves the pid out.
        let container = v1::ContainerStatus { executor_pid: None, ..container.clone() };
        rendered["container_status"] = wire(&container);
    }
    if let Some(healthy) = status.healthy {
        rendered["healthy"] = json!(healthy);
    }
    rendered
}

pub(super) async fn statistics(api: &Api, caller: &Caller) -> Value {
    let running = views::running(&api.data.read(), caller);
    let mut all = Vec::with_capacity(running.len());
    for container in running {
        let mut rendered = described(&container);
        if let Some(usage) = views::usage(api, &container).await {
            rendered["statistics"] = wire(&usage);
        }
        all.push(rendered);
    }
    Value::Array(all)
}

fn described(container: &RunningContainer) -> Value {
    json!({
        "executor_id": container.key.executor_id,
        "executor_name": container.name,
        "framework_id": container.key.framework_id,
        "source": container.source,
    })
}

/// Lists containers, optionally filtered by container, by framework, or by a framework's executor.
pub(super) async fn containers(
    api: &Api,
    caller: &Caller,
    query: &Query,
) -> Result<Value, Box<Reply>> {
    let filters = (query.get("container_id"), query.get("framework_id"), query.get("executor_id"));
    if matches!(filters, (Some(_), Some(_), _) | (Some(_), _, Some(_)) | (None, None, Some(_))) {
        return Err(Box::new(reply::bad_request(
            "Expecting 'container_id' alone, 'framework_id' alone, \
             or 'executor_id' with 'framework_id'",
        )));
    }
    let (container_id, framework_id, executor_id) = filters;
    let matches = |container: &RunningContainer| {
        container_id.is_none_or(|id| id == container.container_id)
            && framework_id.is_none_or(|id| id == container.key.framework_id)
            && executor_id.is_none_or(|id| id == container.key.executor_id)
    };
    let running = views::running(&api.data.read(), caller);
    let mut all = Vec::new();
    for container in running.into_iter().filter(matches) {
        let mut rendered = described(&container);
        rendered["container_id"] = json!(container.container_id);
        rendered["status"] = wire(&views::status(api, &container).await);
        if let Some(usage) = views::usage(api, &container).await {
            rendered["statistics"] = wire(&usage);
        }
        all.push(rendered);
    }
    Ok(Value::Array(all))
}
