//! Size limits of the messages and names that clients and agents can have stored. Mesos has none.

use prost::Message;
use protocol::agents::Hello;
use protocol::v1::Resource;
use protocol::v1::scheduler::Call;
use statemachine::Command;
use statemachine::framework::ROLE_BYTES_MAX;

/// Maximum encoded size of a `FrameworkInfo`, and of a framework's offer constraints.
pub(crate) const FRAMEWORK_BYTES_MAX: usize = 1 << 20;
/// Maximum encoded size of a `TaskInfo`, an `ExecutorInfo`, an `AgentInfo`, a `TaskStatus` or a resource estimate.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// Maximum length of an id or a name. Far above the 255 bytes of a valid task id, so that an id that is merely invalid
/// still gets its `TASK_ERROR`.
const NAME_BYTES_MAX: usize = 4 << 10;
/// Maximum number of entries in a call's list of roles, and of resource names in one quota.
const NAMES_MAX: usize = 10_000;
/// Maximum number of machines in the maintenance schedule.
const MACHINES_MAX: usize = 200_000;

/// Checks the encoded size of a message.
pub(crate) fn message(kind: &str, message: &impl Message, max: usize) -> Result<(), String> {
    bytes(kind, message.encoded_len(), max)
}

pub(crate) fn bytes(kind: &str, bytes: usize, max: usize) -> Result<(), String> {
    if bytes > max {
        Err(format!("{kind} has {bytes} bytes, and the limit is {max}"))
    } else {
        Ok(())
    }
}

fn count(kind: &str, count: usize, max: usize) -> Result<(), String> {
    if count > max { Err(format!("{count} {kind} exceed the limit of {max}")) } else { Ok(()) }
}

fn name(kind: &str, name: &str) -> Result<(), String> {
    bytes(kind, name.len(), NAME_BYTES_MAX)
}

fn role(role: &str) -> Result<(), String> {
    bytes("a role name", role.len(), ROLE_BYTES_MAX)
}

/// Checks the role names in reservations of either format.
#[expect(deprecated, reason = "the legacy format has the role in this field")]
pub(crate) fn reservations(resources: &[Resource]) -> Result<(), String> {
    let stacks =
        resources.iter().flat_map(|it| &it.reservations).filter_map(|it| it.role.as_deref());
    resources.iter().filter_map(|it| it.role.as_deref()).chain(stacks).try_for_each(role)
}

/// Checks the ids and role lists of a scheduler call. Status updates repeat even an invalid id, and are stored.
pub(super) fn scheduler_call(call: &Call) -> Result<(), String> {
    let id = |value: &str| name("an id", value);
    let task = |task: &str, agent: Option<&protocol::v1::AgentId>| {
        id(task).and_then(|()| agent.map_or(Ok(()), |agent| id(&agent.value)))
    };
    if let Some(accept) = &call.accept {
        accept.offer_ids.iter().try_for_each(|it| id(&it.value))?;
        for operation in &accept.operations {
            operation.id.iter().try_for_each(|it| id(&it.value))?;
            let single = operation.launch.iter().flat_map(|it| &it.task_infos);
            let grouped = operation.launch_group.iter().flat_map(|it| &it.task_group.tasks);
            single.chain(grouped).try_for_each(|it| task(&it.task_id.value, Some(&it.agent_id)))?;
        }
    }
    call.kill.iter().try_for_each(|it| task(&it.task_id.value, it.agent_id.as_ref()))?;
    call.shutdown.iter().try_for_each(|it| id(&it.executor_id.value))?;
    for it in call.reconcile.iter().flat_map(|it| &it.tasks) {
        task(&it.task_id.value, it.agent_id.as_ref())?;
    }
    for it in call.reconcile_operations.iter().flat_map(|it| &it.operations) {
        id(&it.operation_id.value)?;
    }
    let role_lists = [
        call.subscribe.as_ref().map(|it| &it.suppressed_roles),
        call.update_framework.as_ref().map(|it| &it.suppressed_roles),
        call.suppress.as_ref().map(|it| &it.roles),
        call.revive.as_ref().map(|it| &it.roles),
    ];
    role_lists.into_iter().flatten().try_for_each(|roles| count("roles", roles.len(), NAMES_MAX))
}

/// Checks what an agent's registration stores about the agent itself.
pub(crate) fn hello(hello: &Hello) -> Result<(), String> {
    name("the IP address", &hello.ip)?;
    name("the version", &hello.agent_version)?;
    name("the session id", &hello.session_id)?;
    let Some(info) = &hello.info else { return Ok(()) };
    name("the hostname", &info.hostname)?;
    message("AgentInfo", info, MESSAGE_BYTES_MAX)?;
    reservations(&info.resources)
}

/// Checks the names and counts in an operator's command.
pub(crate) fn operator_command(command: &Command) -> Result<(), String> {
    match command {
        Command::Weigh(update) => update.weights.iter().try_for_each(|(name, _)| role(name)),
        Command::SetQuotas(update) => update.quotas.iter().try_for_each(|(owner, quota)| {
            let mut names = quota.guarantees.keys().chain(quota.limits.keys());
            count("quota entries", quota.guarantees.len() + quota.limits.len(), NAMES_MAX)?;
            // An empty quota removes one, which may predate the limit.
            names.try_for_each(|it| role(owner).and_then(|()| name("a resource name", it.as_str())))
        }),
        Command::UpdateMaintenanceSchedule(update) => {
            let machines = || update.windows.iter().flat_map(|window| &window.machines);
            count("machines", machines().count(), MACHINES_MAX)?;
            machines().try_for_each(|it| {
                name("a hostname", &it.hostname).and(name("an IP address", &it.ip))
            })
        }
        _ => Ok(()),
    }
}
