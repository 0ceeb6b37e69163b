//! Converts tasks and executors.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::access::user_of;
use protocol::v1::offer::operation::LaunchGroup;
use protocol::v1::{self, CommandInfo, ExecutorInfo, TaskInfo, TaskStatus};
use statemachine::framework::Framework;
use statemachine::resources::Resources;
use statemachine::task::{Executor, ExecutorSpec, Fault, GroupSpec, Task, TaskSpec};
use statemachine::{ExecutorId, State};

use super::{decode_own, resources, status};
use crate::wire::validate::{self, ValidationContext};

/// Converts a task to launch. A validation error is passed along, because the state machine decides which error is
/// reported first.
pub(crate) fn read(state: &State, context: ValidationContext<'_>, mut info: TaskInfo) -> TaskSpec {
    validate::complete(&mut info, context.wire_id);
    let fault = validate::task(&info, context);
    read_checked(state, info, None, fault)
}

/// Converts a task group to launch.
pub(crate) fn read_group(
    state: &State,
    context: ValidationContext<'_>,
    group: LaunchGroup,
) -> GroupSpec {
    let executor = group.executor;
    let mut tasks = group.task_group.tasks;
    let mut commands = executor.command.iter();
    let unauthorized = commands
        .find_map(|command| context.permissions.check_command(context.user, Some(command)).err());
    let fault = validate::group(&executor, &tasks, context).err();
    let read = read_executor(&executor);
    let fault = fault.or_else(|| read.as_ref().err().map(ToString::to_string));
    // Errors of the tasks are reported before errors of the executor.
    let read_task = |mut info: TaskInfo| {
        validate::complete(&mut info, context.wire_id);
        info.executor = None;
        let fault = validate::grouped_task(&info, context);
        read_checked(state, info, Some(&executor), fault)
    };
    GroupSpec {
        tasks: tasks.drain(..).map(read_task).collect(),
        executor: read.unwrap_or_else(|_| ExecutorSpec {
            id: executor.executor_id.value.as_str().into(),
            resources: Resources::default(),
            payload: Bytes::new(),
        }),
        fault: match unauthorized {
            Some(reason) => Some(Fault::Unauthorized(reason.into())),
            None => fault.map(|fault| Fault::Shape(fault.into())),
        },
    }
}

pub(super) fn read_checked(
    state: &State,
    mut info: TaskInfo,
    of_group: Option<&ExecutorInfo>,
    fault: Option<Fault>,
) -> TaskSpec {
    let own = info.executor.take();
    info.executor = own.as_ref().or(of_group).and_then(id_and_user);
    let executor = own.map(|executor| read_executor(&executor));
    let read = resources::read(&std::mem::take(&mut info.resources));
    let fault = fault.or_else(|| {
        let broken = read.as_ref().err().or(executor.as_ref().and_then(|it| it.as_ref().err()));
        broken.map(|error| Fault::Shape(error.to_string().into()))
    });
    let agent = state.parse_agent(&info.agent_id.value);
    let fault = match fault {
        Some(Fault::Id(_) | Fault::Unauthorized(_)) => fault,
        _ if agent.is_none() => Some(Fault::Agent(info.agent_id.value.as_str().into())),
        _ => fault,
    };
    TaskSpec {
        id: info.task_id.value.as_str().into(),
        agent,
        resources: read.unwrap_or_default(),
        executor: executor.and_then(Result::ok),
        payload: info.encode_to_vec().into(),
        fault,
    }
}

/// Reduces an executor to its id and user, if it has one. Its tasks need the user after the executor has terminated.
fn id_and_user(executor: &ExecutorInfo) -> Option<ExecutorInfo> {
    let user = Some(user_of(executor.command.as_ref())?.to_owned());
    let command = Some(CommandInfo { user, ..CommandInfo::default() });
    let executor_id = executor.executor_id.clone();
    Some(ExecutorInfo { executor_id, command, ..ExecutorInfo::default() })
}

/// Returns the user in the command of a task or of its executor.
pub(crate) fn user(info: &TaskInfo) -> Option<&str> {
    let of_executor = || user_of(info.executor.as_ref()?.command.as_ref());
    user_of(info.command.as_ref()).or_else(of_executor)
}

pub(super) fn read_executor(
    info: &ExecutorInfo,
) -> Result<ExecutorSpec, protocol::resource::ResourceError> {
    let payload = ExecutorInfo { resources: Vec::new(), ..info.clone() };
    Ok(ExecutorSpec {
        id: info.executor_id.value.as_str().into(),
        resources: resources::read(&info.resources)?,
        payload: payload.encode_to_vec().into(),
    })
}

/// Returns the `TaskInfo` for the agent. It names even a terminated executor, or the agent would launch the task as a
/// command task.
pub(crate) fn write_info(task: &Task, executor: Option<&Executor>) -> TaskInfo {
    TaskInfo { executor: write_executor_of(task, executor), ..write_grouped(task) }
}

/// Returns the `TaskInfo` of a group member, which has no executor.
pub(crate) fn write_grouped(task: &Task) -> TaskInfo {
    TaskInfo {
        resources: resources::write(&task.resources, Some(&task.role)),
        executor: None,
        ..decode_own(&task.payload)
    }
}

/// Returns a task's executor, or only its id if it has terminated.
pub(crate) fn write_executor_of(task: &Task, executor: Option<&Executor>) -> Option<ExecutorInfo> {
    let named = || {
        let executor_id = task.executor.as_deref()?.into();
        Some(ExecutorInfo { executor_id, ..ExecutorInfo::default() })
    };
    executor.map(write_executor).or_else(named)
}

/// Returns the complete `ExecutorInfo`.
pub(crate) fn write_executor(executor: &Executor) -> ExecutorInfo {
    ExecutorInfo {
        resources: resources::write(&executor.resources, Some(&executor.role)),
        ..decode_own(&executor.payload)
    }
}

/// Converts a task for operators. The framework is a parameter because it may be completed.
pub(crate) fn write(state: &State, framework: &Framework, task: &Task) -> v1::Task {
    let info: TaskInfo = decode_own(&task.payload);
    let user = user(&info).map(str::to_owned);
    v1::Task {
        name: info.name,
        task_id: info.task_id,
        framework_id: (*framework.wire_id).into(),
        executor_id: task.executor.as_ref().map(|executor: &ExecutorId| (**executor).into()),
        agent_id: state.agent_text(task.agent).into(),
        state: task.state as i32,
        resources: resources::write(&task.resources, Some(&task.role)),
        statuses: statuses(state, task),
        status_update_state: task.statuses.last().map(|status| status.state as i32),
        status_update_uuid: task
            .statuses
            .last()
            .and_then(|status| status.update)
            .map(|update| update.0.to_vec()),
        labels: info.labels,
        discovery: info.discovery,
        container: info.container,
        health_check: info.health_check,
        kill_policy: info.kill_policy,
        user,
        limits: info.limits,
    }
}

/// Returns the statuses that were sent for a task.
pub(crate) fn statuses(state: &State, task: &Task) -> Vec<TaskStatus> {
    let subject = status::Subject::of_task(task);
    let write = |stored: &Arc<statemachine::Status>| status::write(state, &subject, stored);
    task.statuses.iter().map(write).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::validate::CONTEXT;
    use protocol::json;

    /// Checks the user that is stored with a task, given its command and its executor's command.
    fn check(command: &str, of_executor: &str, expected: Option<&str>) {
        let executor = format!(r#"{{"executor_id":{{"value":"e"}},"command":{of_executor}}}"#);
        let info = format!(
            r#"{{"name":"t","task_id":{{"value":"t"}},"agent_id":{{"value":"a"}},"command":{command},"executor":{executor}}}"#
        );
        let info: TaskInfo = json::from_slice(info.as_bytes()).expect("a task");
        let task = read(&State::default(), CONTEXT, info);
        assert_eq!(user(&decode_own(&task.payload)), expected);
        assert_eq!(task.executor.expect("an executor").id, "e".into());
    }

    #[test]
    fn a_task_records_its_user() {
        check("null", r#"{"value":"x","user":"bob"}"#, Some("bob"));
        check(r#"{"user":"ann"}"#, r#"{"value":"x","user":"bob"}"#, Some("ann"));
        check("null", r#"{"value":"x"}"#, None);
    }
}
