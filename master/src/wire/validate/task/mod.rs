//! Validates `TaskInfo`, reporting errors in the same order as Mesos.

use protocol::v1::{
    CheckInfo, DurationInfo, HealthCheck, KillPolicy, LinuxInfo, Resource, TaskInfo, check_info,
    health_check,
};
use protocol::{id, resource};
use statemachine::task::Fault;

use super::{ValidationContext, allocation, command, executor};

/// Fills in the optional framework id of the executor and the type of the health check.
pub(crate) fn complete(task: &mut TaskInfo, wire_id: &str) {
    if let Some(executor) = &mut task.executor
        && executor.framework_id.is_none()
    {
        executor.framework_id = Some(wire_id.into());
    }
    if let Some(check) = &mut task.health_check
        && check.r#type.is_none()
    {
        check.r#type = match (&check.command, &check.http) {
            (Some(_), None) => Some(health_check::Type::Command as i32),
            (None, Some(_)) => Some(health_check::Type::Http as i32),
            _ => None,
        };
    }
}

/// Returns the first stateless validation error of a task in a LAUNCH.
pub(crate) fn task(task: &TaskInfo, context: ValidationContext<'_>) -> Option<Fault> {
    first_error(task, context, || {
        check_command(task)?;
        check_container(task, context)?;
        let executor = task.executor.as_ref();
        executor.map_or(Ok(()), |executor| {
            executor::check_of_launch(executor, context)?;
            executor::check_disjoint(&[&executor.resources, &task.resources])
                .map_err(|kind| format!("Task and its executor use the same {kind}"))
        })?;
        if shares_cgroups(task) {
            Ok(())
        } else {
            Err("Only tasks in a task group may have 'share_cgroups' set to 'false'".to_owned())
        }
    })
}

/// Checks authorization, then the task id, then the rules for all tasks, then `rest`.
pub(super) fn first_error(
    task: &TaskInfo,
    context: ValidationContext<'_>,
    rest: impl FnOnce() -> Result<(), String>,
) -> Option<Fault> {
    if let Err(reason) = context.permissions.check_task(context.user, task) {
        return Some(Fault::Unauthorized(reason.into()));
    }
    if let Err(error) = id::validate(&task.task_id.value) {
        return Some(Fault::Id(format!("Task has an invalid id: {error}").into()));
    }
    let checked = check(task, context).and_then(|()| rest());
    checked.err().map(|cause| Fault::Shape(cause.into()))
}

/// Checks whether the task shares its executor's cgroups, which is the default.
pub(super) fn shares_cgroups(task: &TaskInfo) -> bool {
    let linux = task.container.as_ref().and_then(|container| container.linux_info.as_ref());
    linux.is_none_or(LinuxInfo::share_cgroups)
}

fn check(task: &TaskInfo, context: ValidationContext<'_>) -> Result<(), String> {
    super::size::message("TaskInfo", task, super::size::MESSAGE_BYTES_MAX)?;
    if !context.is_builtin && task_launch::Form::of(task) == task_launch::Form::Typed {
        return Err("Only the built-in scheduler can put a launch message into 'data'".to_owned());
    }
    check_kill_policy(task.kill_policy.as_ref())?;
    not_negative("Task", "max_completion_time", task.max_completion_time.as_ref())?;
    let invalid = |kind: &str, cause: &str| format!("Task uses invalid {kind}: {cause}");
    let checked = task.check.as_ref().map_or(Ok(()), check_check);
    checked.map_err(|cause| invalid("check", &cause))?;
    let checked = task.health_check.as_ref().map_or(Ok(()), check_health_check);
    checked.map_err(|cause| invalid("health check", &cause))?;
    if task.resources.is_empty() {
        return Err("Task uses no resources".to_owned());
    }
    check_each("Task", &task.resources, context)
}

/// Validates a task's container and resource limits.
pub(super) fn check_container(
    task: &TaskInfo,
    context: ValidationContext<'_>,
) -> Result<(), String> {
    task.container.as_ref().map_or(Ok(()), |info| command::container(info, context.is_builtin))?;
    check_limits(task, context)
}

fn check_kill_policy(policy: Option<&KillPolicy>) -> Result<(), String> {
    let grace_period = policy.and_then(|policy| policy.grace_period.as_ref());
    not_negative("Task", "kill_policy.grace_period", grace_period)
}

pub(super) fn not_negative(
    owner: &str,
    name: &str,
    duration: Option<&DurationInfo>,
) -> Result<(), String> {
    match duration {
        Some(duration) if duration.nanoseconds < 0 => {
            Err(format!("{owner}'s '{name}' must not be negative"))
        }
        _ => Ok(()),
    }
}

fn check_check(check: &CheckInfo) -> Result<(), String> {
    use check_info::Type;
    let is_complete = match check.r#type() {
        Type::Command => check.command.is_some(),
        Type::Http => check.http.is_some(),
        Type::Tcp => check.tcp.is_some(),
        Type::Unknown => return Err("its type is unknown".to_owned()),
    };
    if !is_complete {
        return Err("the field that matches its type is not set".to_owned());
    }
    if let (Type::Command, Some(run)) = (check.r#type(), &check.command) {
        if run.command.value.is_none() {
            return Err("its command has no value".to_owned());
        }
        command::command(&run.command)?;
    }
    if let (Type::Http, Some(http)) = (check.r#type(), &check.http) {
        check_path(http.path.as_deref())?;
    }
    seconds_not_negative([check.delay_seconds, check.interval_seconds, check.timeout_seconds])
}

fn check_health_check(check: &HealthCheck) -> Result<(), String> {
    use health_check::Type;
    let r#type = check.r#type.and_then(|number| Type::try_from(number).ok());
    match r#type {
        Some(Type::Command) => match &check.command {
            Some(run) if run.value.is_some() => command::command(run)?,
            Some(_) => return Err("its command has no value".to_owned()),
            None => return Err("'command' is not set".to_owned()),
        },
        Some(Type::Http) => check_http(check)?,
        Some(Type::Tcp) if check.tcp.is_some() => {}
        Some(Type::Tcp) => return Err("'tcp' is not set".to_owned()),
        Some(Type::Unknown) | None => return Err("its type is unknown".to_owned()),
    }
    seconds_not_negative([check.delay_seconds, check.interval_seconds, check.timeout_seconds])?;
    seconds_not_negative([check.grace_period_seconds])
}

fn check_http(check: &HealthCheck) -> Result<(), String> {
    let Some(http) = &check.http else {
        return Err("'http' is not set".to_owned());
    };
    if !matches!(http.scheme.as_deref(), None | Some("http" | "https")) {
        return Err("its scheme is neither http nor https".to_owned());
    }
    check_path(http.path.as_deref())
}

fn check_path(path: Option<&str>) -> Result<(), String> {
    if path.is_some_and(|path| !path.starts_with('/')) {
        return Err("its path does not start with '/'".to_owned());
    }
    Ok(())
}

fn seconds_not_negative<const N: usize>(seconds: [Option<f64>; N]) -> Result<(), String> {
    if seconds.iter().flatten().any(|seconds| *seconds < 0.0 || seconds.is_nan()) {
        return Err("its durations must not be negative".to_owned());
    }
    Ok(())
}

pub(super) fn check_each(
    owner: &str,
    resources: &[Resource],
    context: ValidationContext<'_>,
) -> Result<(), String> {
    resource::validate_all(resources)
        .map_err(|error| error.to_string())
        .and_then(|()| allocation(resources, Some(context.role)))
        .map_err(|cause| format!("{owner} uses invalid resources: {cause}"))
}

fn check_command(task: &TaskInfo) -> Result<(), String> {
    if task.command.is_some() == task.executor.is_some() {
        return Err("Task should have at least one (but not both) of CommandInfo or ExecutorInfo \
                    present"
            .to_owned());
    }
    task.command.as_ref().map_or(Ok(()), command::command)
}

/// Checks that only requested CPUs and memory are limited, and not below their requests.
fn check_limits(task: &TaskInfo, context: ValidationContext<'_>) -> Result<(), String> {
    if !task.limits.is_empty() && !context.has_limits {
        return Err(
            "Task has 'limits', and the agent lacks the capability TASK_RESOURCE_LIMITS".to_owned()
        );
    }
    for (name, limit) in &task.limits {
        let requested: f64 = task
            .resources
            .iter()
            .filter(|resource| resource.name == *name)
            .filter_map(|resource| resource.scalar.as_ref())
            .map(|scalar| scalar.value)
            .sum();
        if name != "cpus" && name != "mem" {
            return Err(format!(
                "Task has a limit on '{name}'; only 'cpus' and 'mem' can be limited"
            ));
        }
        if requested == 0.0 {
            return Err(format!("Task has a limit on '{name}', and requests none of it"));
        }
        if limit.value.is_nan() || limit.value < requested {
            return Err(format!(
                "Task's limit on '{name}' ({}) is below its request ({requested})",
                limit.value
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests;
