//! The rules for one container's command, resources, hooks and checks.

use scheduler_core::template::{
    Amount, Command, Container, Limit, Limits, PortReference, Probe, Runtime, Template, Variable,
};
use task_checks::CHECKS_MAX;

use super::Errors;
use crate::schema::ITEMS_MAX;

/// The maximum length of the `Host` header of a health check.
const HOST_BYTES_MAX: usize = 255;
const GPUS_MAX: u32 = 1024;

pub(super) fn check_sizes(container: &Container, error: Errors<'_>) {
    let lists = [
        ("ports", container.ports.len()),
        ("mounts", container.mounts.len()),
        ("artifacts", container.artifacts.len()),
    ];
    for (field, _) in lists.into_iter().filter(|(_, count)| *count > ITEMS_MAX) {
        error(field, &format!("must have at most {ITEMS_MAX} items"));
    }
}

pub(super) fn check_command(template: &Template, container: &Container, error: Errors<'_>) {
    let is_missing = match &container.command {
        Command::Shell(text) | Command::Exec { program: text, .. } => text.is_empty(),
        Command::Entrypoint(_) => container.image.is_none(),
    };
    if is_missing {
        error("command", "a command, an argument list or an image is required");
    }
    if container.user.as_deref() == Some("") {
        error("user", "must not be empty");
    }
    for (name, value) in &container.environment {
        if name.is_empty() || name.contains('=') {
            error(&format!("environment/{name}"), "the name must not be empty or contain '='");
        } else if matches!(value, Variable::Secret { secret } if secret.is_empty()) {
            error(&format!("environment/{name}"), "must refer to a secret");
        }
    }
    let Some(image) = &container.image else { return };
    if image.name.is_empty() {
        error("image/name", "must not be empty");
    }
    if image.pull_secret.as_deref() == Some("") {
        error("image/pullSecret", "must refer to a secret");
    }
    match image.runtime {
        Runtime::Mesos if image.privileged || !image.parameters.is_empty() => {
            error("image", "privileged and parameters require type DOCKER");
        }
        Runtime::Docker if template.pod.is_some() => error("image", "a pod requires type MESOS"),
        _ => {}
    }
}

pub(super) fn check_resources(container: &Container, error: Errors<'_>) {
    let (resources, none) = (container.resources, Amount::default());
    if resources.cpus == none && resources.mem == none {
        error("resources/cpus", "cpus or mem must be at least 0.001");
    }
    if resources.gpus > GPUS_MAX {
        error("resources/gpus", &format!("must be at most {GPUS_MAX}"));
    }
    for (name, limit) in container.limits.into_iter().flat_map(Limits::named) {
        let requested = if name == "cpus" { resources.cpus } else { resources.mem };
        if requested == none || matches!(limit, Limit::AtMost(it) if it < requested) {
            let cause = "must be at least the requested amount, which must not be 0";
            error(&format!("limits/{name}"), cause);
        }
    }
}

pub(super) fn check_hooks(container: &Container, error: Errors<'_>) {
    for (field, hooks) in [("postStart", &container.post_start), ("preStop", &container.pre_stop)] {
        for (index, hook) in hooks.iter().enumerate() {
            let texts = hook.command.iter().chain(&hook.user).chain(&hook.working_directory);
            let cause = if !container.is_docker() {
                "requires the runtime docker"
            } else if hook.command.first().is_none_or(String::is_empty) {
                "requires a command"
            } else if hook.working_directory.as_ref().is_some_and(|it| !it.starts_with('/')) {
                "its working directory must be absolute"
            } else if hook.environment.keys().any(|it| it.is_empty() || it.contains(['=', '\0'])) {
                "has an invalid variable name"
            } else if texts.chain(hook.environment.values()).any(|it| it.contains('\0')) {
                "must not contain a NUL character"
            } else {
                continue;
            };
            error(&format!("{field}({index})"), cause);
        }
    }
}

pub(super) fn check_probes(template: &Template, container: &Container, error: Errors<'_>) {
    let lists = [
        ("healthChecks", container.health_checks.len()),
        ("readinessChecks", container.readiness_checks.len()),
    ];
    for (field, _) in lists.into_iter().filter(|(_, count)| *count > CHECKS_MAX) {
        error(field, &format!("must have at most {CHECKS_MAX} items"));
    }
    for (index, check) in container.health_checks.iter().enumerate() {
        let field = |name: &str| format!("healthChecks({index})/probe/{name}");
        match &check.probe {
            Probe::Command(Command::Exec { argv0: Some(_), .. }) => {
                error(&field("command"), "cannot set argv0");
            }
            Probe::Command(Command::Shell(text) | Command::Exec { program: text, .. })
                if !text.is_empty() => {}
            Probe::Command(_) => error(&field("command"), "is required"),
            Probe::Image { .. } if container.image.is_some() => {}
            Probe::Image { .. } => error(&field("image"), "requires an image"),
            Probe::Http { path, .. } if !path.starts_with('/') => {
                error(&field("path"), "must start with '/'");
            }
            Probe::Http { host: Some(host), .. } if !is_authority(host) => {
                error(&field("host"), "must be a host name, with or without a port");
            }
            Probe::Http { port, .. } | Probe::Tcp { port, .. } => {
                if matches!(port, PortReference::Index(it) if *it >= template.ports().count()) {
                    error(&field("port"), "must refer to a declared port");
                }
            }
        }
    }
    for (index, check) in container.readiness_checks.iter().enumerate() {
        if template.pod.is_some() {
            error("readinessChecks", "is not supported in a pod");
        }
        if template.ports().all(|(_, it)| it.name.as_ref() != Some(&check.port)) {
            error(&format!("readinessChecks({index})/port"), "must be the name of a declared port");
        }
        if check.statuses.is_empty() {
            error(&format!("readinessChecks({index})/statuses"), "must not be empty");
        }
        if !check.path.starts_with('/') {
            error(&format!("readinessChecks({index})/path"), "must start with '/'");
        }
    }
}

fn is_authority(text: &str) -> bool {
    (1..=HOST_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._:[]".contains(&it))
}
