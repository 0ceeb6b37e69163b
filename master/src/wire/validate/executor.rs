//! Validates `ExecutorInfo`.

use protocol::id;
use protocol::v1::executor_info::Type;
use protocol::v1::{ExecutorInfo, Resource, container_info};

use super::task::{check_each, not_negative};
use super::{ValidationContext, command};

/// The minimum CPUs, in thousandths, and memory of a task group's executor.
const MIN_MILLI_CPUS: f64 = 10.0;
const MIN_MEM_MB: f64 = 32.0;

/// Checks the executor of a LAUNCH, which is a custom executor even without a type.
pub(super) fn check_of_launch(
    executor: &ExecutorInfo,
    context: ValidationContext<'_>,
) -> Result<(), String> {
    check_id(executor)?;
    if executor.r#type.is_some() && executor.r#type() != Type::Custom {
        return Err("'ExecutorInfo.type' must be 'CUSTOM' for LAUNCH".to_owned());
    }
    check_custom(executor)?;
    check_rest(executor, context)?;
    let linux = executor.container.as_ref().and_then(|container| container.linux_info.as_ref());
    if linux.and_then(|linux| linux.share_cgroups) == Some(true) {
        return Err("Executor's 'share_cgroups' must not be true".to_owned());
    }
    Ok(())
}

/// Checks the executor of a task group.
pub(super) fn check_of_group(
    executor: &ExecutorInfo,
    context: ValidationContext<'_>,
) -> Result<(), String> {
    check_id(executor)?;
    super::size::message("ExecutorInfo", executor, super::size::MESSAGE_BYTES_MAX)?;
    if executor.r#type.is_none() {
        return Err("'ExecutorInfo.type' must be set".to_owned());
    }
    match executor.r#type() {
        Type::Unknown => return Err("Unknown executor type".to_owned()),
        Type::Custom => check_custom(executor)?,
        Type::Default => check_default(executor)?,
    }
    check_rest(executor, context)?;
    let container = executor.container.as_ref();
    if container.is_some_and(|it| it.r#type() == container_info::Type::Docker) {
        return Err("Docker ContainerInfo is not supported on the executor".to_owned());
    }
    check_size(executor)
}

fn check_id(executor: &ExecutorInfo) -> Result<(), String> {
    id::validate(&executor.executor_id.value)
        .map_err(|error| format!("Executor has an invalid id: {error}"))
}

fn check_custom(executor: &ExecutorInfo) -> Result<(), String> {
    match &executor.command {
        Some(command) => command::command(command),
        None => Err("'ExecutorInfo.command' must be set for 'CUSTOM' executor".to_owned()),
    }
}

fn check_default(executor: &ExecutorInfo) -> Result<(), String> {
    if executor.command.is_some() {
        return Err("'ExecutorInfo.command' must not be set for 'DEFAULT' executor".to_owned());
    }
    let Some(container) = &executor.container else { return Ok(()) };
    if container.r#type() != container_info::Type::Mesos {
        return Err(
            "'ExecutorInfo.container.type' must be 'MESOS' for 'DEFAULT' executor".to_owned()
        );
    }
    if container.mesos.as_ref().is_some_and(|mesos| mesos.image.is_some()) {
        return Err("'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor"
            .to_owned());
    }
    Ok(())
}

fn check_rest(executor: &ExecutorInfo, context: ValidationContext<'_>) -> Result<(), String> {
    match &executor.framework_id {
        None => return Err("'ExecutorInfo.framework_id' must be set".to_owned()),
        Some(framework) if framework.value != context.wire_id => {
            return Err(format!(
                "ExecutorInfo has an invalid FrameworkID (Actual: {} vs Expected: {})",
                framework.value, context.wire_id
            ));
        }
        Some(_) => {}
    }
    if !context.is_builtin && task_launch::executor::has_message(executor) {
        return Err(
            "Only the masters can put a launch message into an executor's labels".to_owned()
        );
    }
    let grace_period = executor.shutdown_grace_period.as_ref();
    not_negative("Executor", "shutdown_grace_period", grace_period)?;
    executor
        .container
        .as_ref()
        .map_or(Ok(()), |info| command::container(info, context.is_builtin))?;
    check_each("Executor", &executor.resources, context)?;
    if executor.resources.iter().any(|resource| resource.shared.is_some()) {
        return Err("Executor uses shared resources".to_owned());
    }
    Ok(())
}

/// Checks the minimum resources of a group's executor. For a custom executor of a LAUNCH they are only advisory.
fn check_size(executor: &ExecutorInfo) -> Result<(), String> {
    let sum = |name: &str| -> f64 {
        let named = executor.resources.iter().filter(|resource| resource.name == name);
        named.filter_map(|resource| resource.scalar.as_ref()).map(|scalar| scalar.value).sum()
    };
    let id = &executor.executor_id.value;
    let (cpus, mem) = (sum("cpus"), sum("mem"));
    if (cpus * 1000.0).round() < MIN_MILLI_CPUS {
        return Err(format!("Executor '{id}' uses less CPUs ({cpus}) than the minimum (0.01)"));
    }
    if mem < MIN_MEM_MB {
        return Err(format!(
            "Executor '{id}' uses less memory ({mem} MB) than the minimum (32 MB)"
        ));
    }
    if sum("disk") <= 0.0 {
        return Err(format!("Executor '{id}' uses no disk"));
    }
    Ok(())
}

/// Checks that no port or set item is used twice. The error is the resource's name.
pub(super) fn check_disjoint(users: &[&[Resource]]) -> Result<(), String> {
    let mut ranges: Vec<(&str, u64, u64)> = Vec::new();
    let mut items: Vec<(&str, &str)> = Vec::new();
    for resource in users.iter().copied().flatten() {
        let name = resource.name.as_str();
        for range in resource.ranges.iter().flat_map(|ranges| &ranges.range) {
            let overlaps = |(known, begin, end): &(&str, u64, u64)| {
                *known == name && range.begin <= *end && *begin <= range.end
            };
            if ranges.iter().any(overlaps) {
                return Err(name.to_owned());
            }
            ranges.push((name, range.begin, range.end));
        }
        for item in resource.set.iter().flat_map(|set| &set.item) {
            if items.contains(&(name, item)) {
                return Err(name.to_owned());
            }
            items.push((name, item));
        }
    }
    Ok(())
}
