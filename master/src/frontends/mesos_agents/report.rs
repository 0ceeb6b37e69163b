//! Converts a Mesos agent's registration to a `Hello` with an inventory.

use std::collections::BTreeMap;

use libprocess::Pid;
use libprocess::messages::agent::ReregisterSlave;
use protocol::agents::{
    ExecutorReport, FrameworkInventory, Hello, Inventory, TaskInventory, TaskReport,
};
use protocol::rpc;
use protocol::v1::{
    AgentInfo, CommandInfo, ExecutorInfo, FrameworkInfo, Resource, Task, TaskInfo, TaskState,
    TaskStatus, executor_info,
};
use uuid::Uuid;

use crate::wire::convert::agent::MESOS_VERSION_SUFFIX;
use crate::wire::convert::status::update_id;

/// Maximum size of a v0 message, the same as for a v1 request.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The start of the versions whose messages and behavior this front end relies on.
const SUPPORTED_VERSIONS: &str = "1.11.";

pub(super) fn too_large() -> String {
    format!(
        "the message exceeds the limit of {MESSAGE_BYTES_MAX} bytes; if it is a registration, stop some of the agent's \
         tasks that have large labels or containers"
    )
}

/// Converts the registration of the agent at `pid`, or returns why it is rejected.
pub(super) fn hello(message: ReregisterSlave, pid: &Pid, is_tls: bool) -> Result<Hello, String> {
    let version = message.version.as_deref().unwrap_or("unknown");
    if !version.starts_with(SUPPORTED_VERSIONS) {
        return Err(format!("Mesos version {version} is not supported; upgrade the agent to 1.11"));
    }
    let process = message.resource_version.and_then(|it| Uuid::from_slice(&it.value).ok());
    let mut hello = Hello {
        version: rpc::VERSION,
        agent_id: message.info.id.clone().unwrap_or_default().value,
        info: Some(AgentInfo { id: None, port: Some(pid.port().into()), ..message.info }),
        agent_version: format!("{version}{MESOS_VERSION_SUFFIX}"),
        capabilities: message.capabilities,
        tasks: message.tasks.iter().map(task_report).collect(),
        executors: message.executors.iter().map(executor_report).collect(),
        session_id: process.map_or_default(|it| it.to_string()),
        ip: pid.host().to_owned(),
        oversubscribed: revocable_in_use(&message.tasks, &message.executors),
        checkpointed_resources: message.checkpointed_resources.clone(),
        speaks_tls: is_tls,
        ..Hello::default()
    };
    if !hello.agent_id.is_empty() {
        let frameworks = frameworks(message.frameworks, message.executors, message.tasks)?;
        hello.inventory = Some(Inventory { resources: message.checkpointed_resources, frameworks });
    }
    Ok(hello)
}

fn task_report(task: &Task) -> TaskReport {
    TaskReport {
        framework_id: task.framework_id.value.clone(),
        task_id: task.task_id.value.clone(),
        executor_id: task.executor_id.clone().unwrap_or_default().value,
        state: task.state,
    }
}

fn executor_report(executor: &ExecutorInfo) -> ExecutorReport {
    ExecutorReport {
        framework_id: executor.framework_id.clone().unwrap_or_default().value,
        executor_id: executor.executor_id.value.clone(),
        container_id: String::new(),
    }
}

/// Returns the revocable resources that are allocated. The agent sends its estimate only after it has registered.
fn revocable_in_use(tasks: &[Task], executors: &[ExecutorInfo]) -> Vec<Resource> {
    let active = tasks.iter().filter(|task| !task.state().is_terminal());
    let used =
        active.flat_map(|it| &it.resources).chain(executors.iter().flat_map(|it| &it.resources));
    used.filter(|it| it.revocable.is_some()).cloned().collect()
}

/// Groups executors and tasks by framework, and omits frameworks that have neither.
fn frameworks(
    infos: Vec<FrameworkInfo>,
    executors: Vec<ExecutorInfo>,
    tasks: Vec<Task>,
) -> Result<Vec<FrameworkInventory>, String> {
    let entry = |info: FrameworkInfo| {
        let id = info.id.clone().unwrap_or_default().value;
        (id, FrameworkInventory { info: Some(info), ..FrameworkInventory::default() })
    };
    let mut frameworks: BTreeMap<_, _> = infos.into_iter().map(entry).collect();
    let missing =
        |id: &str| format!("the registration lacks the FrameworkInfo of framework '{id}'");
    let mut types = BTreeMap::new();
    for executor in executors {
        let id = executor.framework_id.clone().unwrap_or_default().value;
        let framework = frameworks.get_mut(&id).ok_or_else(|| missing(&id))?;
        types.insert((id, executor.executor_id.value.clone()), executor.r#type());
        framework.executors.push(executor);
    }
    for task in tasks {
        let id = task.framework_id.value.clone();
        let framework = frameworks.get_mut(&id).ok_or_else(|| missing(&id))?;
        let r#type = task.executor_id.as_ref().and_then(|it| types.get(&(id, it.value.clone())));
        framework.tasks.push(task_inventory(task, r#type == Some(&executor_info::Type::Default)));
    }
    let is_active = |it: &FrameworkInventory| !it.tasks.is_empty() || !it.executors.is_empty();
    Ok(frameworks.into_values().filter(is_active).collect())
}

/// Rebuilds a `TaskInfo`. Mesos agents do not report a task's command, data or check.
fn task_inventory(mut task: Task, is_grouped: bool) -> TaskInventory {
    let status = latest_status(&mut task);
    let command = task.user.map(|user| CommandInfo { user: Some(user), ..CommandInfo::default() });
    let mut info = TaskInfo {
        name: task.name,
        task_id: task.task_id,
        agent_id: task.agent_id,
        resources: task.resources,
        labels: task.labels,
        discovery: task.discovery,
        container: task.container,
        health_check: task.health_check,
        kill_policy: task.kill_policy,
        limits: task.limits,
        ..TaskInfo::default()
    };
    let executor =
        task.executor_id.map(|executor_id| ExecutorInfo { executor_id, ..ExecutorInfo::default() });
    let mut group_executor = None;
    match executor {
        Some(executor) if !is_grouped => info.executor = Some(ExecutorInfo { command, ..executor }),
        executor => (info.command, group_executor) = (command, executor),
    }
    TaskInventory { info: Some(info), status, group_executor }
}

/// Takes the status of a task's current state, or builds one if the agent has none.
fn latest_status(task: &mut Task) -> Option<TaskStatus> {
    if task.state() == TaskState::TaskStaging {
        return None;
    }
    let last = task.statuses.pop().filter(|status| status.state == task.state).unwrap_or_default();
    let uuid = last.uuid.filter(|uuid| update_id(uuid).is_some());
    Some(TaskStatus {
        task_id: task.task_id.clone(),
        state: task.state,
        uuid: uuid.or_else(|| Some(Uuid::new_v4().into_bytes().to_vec())),
        data: None,
        ..last
    })
}
