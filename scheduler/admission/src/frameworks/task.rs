//! Translates a `TaskInfo` to a template, and a task group to that of a pod.

use protocol::v1::offer::operation::LaunchGroup;
use protocol::v1::{self, CommandInfo, ExecutorInfo, TaskInfo};
use scheduler_core::template::{
    Amount, Artifact, Command, Container, HealthCheck, Limit, Limits, Pod, PortReference, Probe,
    Seconds, Template, Vantage, Variable,
};

use super::fields::Fields;
use super::{container, resources};
use crate::context::Context;

pub(super) fn template(context: Context<'_>, task: &TaskInfo, fields: &mut Fields) -> Template {
    let mut template = Template::default();
    let container = translate(task, &mut template, fields);
    template.containers.push(container);
    template.network = container::network(context, task.container.as_ref(), fields);
    template
}

/// Translates a custom executor, in whose container the task runs.
#[expect(deprecated, reason = "every field needs a decision")]
pub(super) fn of_executor(
    context: Context<'_>,
    executor: &ExecutorInfo,
    task: &TaskInfo,
    fields: &mut Fields,
) -> Template {
    let ExecutorInfo {
        executor_id,
        command,
        container: info,
        resources: given,
        // These only describe it, or reach only its own process.
        r#type: _,
        framework_id: _,
        name: _,
        source: _,
        data: _,
        discovery: _,
        shutdown_grace_period: _,
        labels: _,
    } = executor;
    let mut template = Template::default();
    if task.container.is_some() || task.command.is_some() {
        fields.refuse("container", "the task runs in the container of its executor; set only that");
    }
    translate(
        &TaskInfo { command: None, container: None, data: None, ..task.clone() },
        &mut template,
        fields,
    );
    fields.prefix = "executor.".into();
    check_id("executor_id", &executor_id.value, fields);
    let process = TaskInfo {
        command: command.clone(),
        container: info.clone(),
        resources: given.clone(),
        ..TaskInfo::default()
    };
    let container = translate(&process, &mut template, fields);
    template.containers.push(container);
    template.network = container::network(context, info.as_ref(), fields);
    template
}

#[expect(deprecated, reason = "every field needs a decision")]
pub(super) fn pod(context: Context<'_>, group: &LaunchGroup, fields: &mut Fields) -> Template {
    let ExecutorInfo {
        r#type: _,
        executor_id,
        command,
        container: info,
        resources: given,
        data,
        shutdown_grace_period,
        // These only describe it.
        framework_id: _,
        name: _,
        source: _,
        discovery: _,
        labels: _,
    } = &group.executor;
    let mut template = Template::default();
    fields.prefix = "executor.".into();
    check_id("executor_id", &executor_id.value, fields);
    if command.is_some() {
        fields.refuse("command", "a custom executor cannot launch the nested containers of a group; use the type DEFAULT");
    }
    let unknown =
        [("data", data.is_some()), ("shutdown_grace_period", shutdown_grace_period.is_some())];
    fields.unsupported("", &unknown);
    let resources = resources::translate(given, &mut template.volumes, fields);
    let linux = container::of_executor(info.as_ref(), fields);
    template.pod = Some(Box::new(Pod { resources, linux, ..Pod::default() }));
    template.network = container::network(context, info.as_ref(), fields);
    for (index, task) in group.task_group.tasks.iter().enumerate() {
        fields.prefix = format!("tasks[{index}].");
        if task.container.as_ref().is_some_and(|own| !own.network_infos.is_empty()) {
            let cause = "the tasks of a group share the network of their executor; remove it";
            fields.refuse("container.network_infos", cause);
        }
        let container = translate(task, &mut template, fields);
        template.containers.push(Container { name: Some(format!("task-{index}")), ..container });
    }
    template
}

/// Refuses the ids that the history, the logs and the agents take for those of a service or job.
fn check_id(field: &str, id: &str, fields: &mut Fields) {
    if id.contains(".instance-") || id.starts_with("ct~") || id.starts_with("ct:") {
        let cause = "ids with '.instance-', and those that start with 'ct:' or 'ct~', are those of services and jobs; use another";
        fields.refuse(field, cause);
    }
}

fn translate(task: &TaskInfo, template: &mut Template, fields: &mut Fields) -> Container {
    let TaskInfo {
        task_id,
        resources: given,
        command,
        container: info,
        health_check,
        check,
        kill_policy,
        data,
        limits,
        // The caller decides about it.
        executor: _,
        // These grant nothing, and the rendered task keeps them.
        name: _,
        agent_id: _,
        labels: _,
        discovery: _,
        max_completion_time: _,
    } = task;
    check_id("task_id", &task_id.value, fields);
    if data.as_ref().is_some_and(|data| !data.is_empty()) {
        fields.refuse("data", "only a custom executor reads it; use a variable of the command");
    }
    let limit = |name: &str| {
        let value = limits.get(name)?.value;
        Some(if value.is_finite() { Limit::AtMost(Amount::of(value)) } else { Limit::Unlimited })
    };
    let grace_period = kill_policy.as_ref().and_then(|policy| policy.grace_period);
    let mut container = Container {
        resources: resources::translate(given, &mut template.volumes, fields),
        limits: (!limits.is_empty()).then(|| Limits { cpus: limit("cpus"), mem: limit("mem") }),
        kill_grace_period: grace_period.map(|it| Seconds::of(it.nanoseconds as f64 / 1e9)),
        health_checks: probes(health_check.as_ref(), check.as_ref(), fields),
        ..Container::default()
    };
    if let Some(info) = info {
        container::add(info, template, &mut container, fields);
    }
    if let Some(command) = command {
        add_command(command, &mut container, fields);
    }
    container
}

fn add_command(given: &CommandInfo, container: &mut Container, fields: &mut Fields) {
    let CommandInfo { uris, environment, user, shell: _, value: _, arguments: _ } = given;
    container.command = invocation(given, container.is_docker());
    container.user = user.clone().filter(|user| !user.is_empty());
    let artifact = |uri: &v1::command_info::Uri| Artifact {
        uri: uri.value.clone(),
        extract: uri.extract(),
        executable: uri.executable(),
        cache: uri.cache(),
        destination: uri.output_file.clone(),
    };
    container.artifacts = uris.iter().map(artifact).collect();
    for variable in environment.iter().flat_map(|all| &all.variables) {
        let v1::environment::Variable { name, value, secret, r#type: _ } = variable;
        let value = match secret {
            Some(secret) => Variable::Secret {
                secret: container::secret("command.environment", secret, fields),
            },
            None => Variable::Text(value.clone().unwrap_or_default()),
        };
        container.environment.insert(name.clone(), value);
    }
}

fn invocation(given: &CommandInfo, is_docker: bool) -> Command {
    let mut arguments = given.arguments.clone();
    match given.value.clone() {
        None => Command::Entrypoint(arguments),
        Some(text) if given.shell() => Command::Shell(text),
        Some(program) => {
            // Outside Docker, the first argument is the program's own name.
            let first = (!is_docker && !arguments.is_empty()).then(|| arguments.remove(0));
            let argv0 = first.filter(|name| *name != program);
            Command::Exec { program, arguments, argv0 }
        }
    }
}

/// Lists what both kinds of checks run or connect to. Their timing affects only the task.
fn probes(
    health: Option<&v1::HealthCheck>,
    general: Option<&v1::CheckInfo>,
    fields: &mut Fields,
) -> Vec<HealthCheck> {
    let of_general = general.and_then(|check| Some(&check.command.as_ref()?.command));
    let commands = [
        ("health_check.command.", health.and_then(|check| check.command.as_ref())),
        ("check.command.command.", of_general),
    ];
    let mut probes = Vec::new();
    for (field, command) in commands {
        let Some(command) = command else { continue };
        let CommandInfo { uris, environment, user, shell: _, value: _, arguments: _ } = command;
        let has_variables = environment.as_ref().is_some_and(|all| !all.variables.is_empty());
        let unknown =
            [("uris", !uris.is_empty()), ("environment", has_variables), ("user", user.is_some())];
        fields.unsupported(field, &unknown);
        probes.push(Probe::Command(invocation(command, false)));
    }
    let ports = [
        health.and_then(|check| Some(check.http.as_ref()?.port)),
        health.and_then(|check| Some(check.tcp.as_ref()?.port)),
        general.and_then(|check| Some(check.http.as_ref()?.port)),
        general.and_then(|check| Some(check.tcp.as_ref()?.port)),
    ];
    for port in ports.into_iter().flatten() {
        match u16::try_from(port).map(PortReference::Number) {
            Ok(port) => probes.push(Probe::Tcp { port, ipv6: false, from: Vantage::Container }),
            Err(_) => fields.refuse("health_check", "its port must be at most 65535"),
        }
    }
    probes.into_iter().map(HealthCheck::frequent).collect()
}
