//! Renders one container as a task, without its id and resources.

use std::borrow::Cow;

use protocol::v1::environment::variable;
use protocol::v1::{self, command_info};
use scheduler_core::template::{Artifact, Command, Container, Limit, Limits, Variable, expand};
use task_launch::LaunchMessage;

use crate::container::{self, Shared, invocation, labels, secret};
use crate::environment::Variables;
use crate::{checks, identity, message};

/// Renders a container. Its own name replaces `name`, and its own variables replace those in `generated`.
pub(crate) fn render(
    shared: &Shared<'_>,
    of: &Container,
    name: &str,
    mut generated: Variables,
) -> (v1::TaskInfo, LaunchMessage) {
    let expanded = identity::add(expand_hostname(shared, of), shared.prefix, &mut generated);
    let of = &*expanded;
    let Container {
        name: own_name,
        command,
        user,
        image,
        // The scheduler allocates these two, and `shared` has the ports.
        resources: _,
        ports: _,
        // The launch of a job has appended these.
        default_arguments: _,
        limits,
        environment,
        labels: own_labels,
        mounts,
        artifacts,
        // A service's task also gets a plan of all checks.
        health_checks,
        readiness_checks,
        // The launch message has the hooks.
        post_start: _,
        pre_stop: _,
        expands_hostname: _,
        prints_digest: _,
        identity: _,
        required_paths: _,
        shared_paths: _,
        kill_grace_period,
        tty,
        linux,
    } = of;
    generated.retain(|name, _| !environment.contains_key(name));
    // Programs bind to `HOST`, and no port of the agent leads to a container on the cluster network.
    // The scripts of jobs read it, as under Chronos. Compose's jobs have no shell command.
    let is_script = shared.workload.starts_with("job:")
        && (!shared.is_typed || matches!(command, Command::Shell(_)));
    if shared.template.network.cluster().is_some() && !is_script {
        generated.remove("HOST");
    }
    let message = message::of(shared, of, &generated);
    let substitute = shared.substitute_user.filter(|_| user.as_deref().is_none_or(str::is_empty));
    let generated = generated.into_iter().map(|(name, value)| plain(name, value));
    let variables = generated.chain(environment.iter().map(variable)).collect();
    let limit = |(name, limit): (&str, Limit)| {
        let value = if let Limit::AtMost(amount) = limit { amount.into() } else { f64::INFINITY };
        (name.to_owned(), v1::value::Scalar { value })
    };
    let grace_period =
        kill_grace_period.map(|it| v1::DurationInfo { nanoseconds: it.ms as i64 * 1_000_000 });
    let task = v1::TaskInfo {
        name: own_name.as_deref().unwrap_or(name).to_owned(),
        command: Some(v1::CommandInfo {
            uris: artifacts.iter().map(uri).collect(),
            environment: Some(v1::Environment { variables }),
            user: substitute.or(user.as_deref()).map(str::to_owned),
            ..invocation(command, of.is_docker())
        }),
        container: container::of_task(shared, image.as_deref(), mounts, linux.as_ref(), *tty),
        health_check: health_checks.first().map(|it| checks::health(it, &shared.ports)),
        check: readiness_checks.first().map(|it| checks::readiness(it, &shared.ports)),
        kill_policy: grace_period.map(|it| v1::KillPolicy { grace_period: Some(it) }),
        labels: labels(own_labels),
        limits: limits.iter().copied().flat_map(Limits::named).map(limit).collect(),
        ..v1::TaskInfo::default()
    };
    (task, message)
}

fn expand_hostname<'a>(shared: &Shared<'_>, container: &'a Container) -> Cow<'a, Container> {
    let Some(agent) = shared.agent.filter(|_| container.expands_hostname) else {
        return Cow::Borrowed(container);
    };
    let mut container = container.clone();
    let hostname = &agent.description.hostname;
    for variable in container.environment.values_mut() {
        if let Variable::Text(text) = variable {
            *text = expand(text, hostname, shared.slot);
        }
    }
    for parameter in container.image.iter_mut().flat_map(|image| &mut image.parameters) {
        parameter.expand_hostname(hostname, shared.slot);
    }
    Cow::Owned(container)
}

fn plain(name: String, value: String) -> v1::environment::Variable {
    v1::environment::Variable { name, value: Some(value), ..v1::environment::Variable::default() }
}

fn variable((name, value): (&String, &Variable)) -> v1::environment::Variable {
    match value {
        Variable::Text(text) => plain(name.clone(), text.clone()),
        Variable::Secret { secret: source } => v1::environment::Variable {
            name: name.clone(),
            r#type: Some(variable::Type::Secret as i32),
            secret: Some(secret(source)),
            value: None,
        },
    }
}

fn uri(Artifact { uri, extract, executable, cache, destination }: &Artifact) -> command_info::Uri {
    command_info::Uri {
        value: uri.clone(),
        executable: Some(*executable),
        extract: Some(*extract),
        cache: Some(*cache),
        output_file: destination.clone(),
    }
}
