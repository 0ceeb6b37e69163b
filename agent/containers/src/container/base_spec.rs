//! Builds a container's initial shim spec, which the isolators then extend.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use agent_model::environment::{self, set, set_sandbox};
use agent_model::launch::IsolateError;
use agent_shim::container::docker::DockerSpec;
use agent_shim::container::spec::{Spec, Streams};
use agent_sys::kernel_files;
use container_model::{ProcessOptions, signal};
use protocol::v1;

use super::Container;
use crate::images::Runtime;

/// The score of a container that no isolator gives one. It is set if the OOM killer spares the agent, which containers
/// must not inherit.
pub(crate) static DEFAULT_OOM_SCORE: LazyLock<Option<i32>> = LazyLock::new(|| {
    let own = kernel_files::read("/proc/self/oom_score_adj").unwrap_or_default();
    own.starts_with('-').then_some(0)
});

pub(crate) fn specify(container: &Container) -> Result<Spec, IsolateError> {
    let runtime = container.image.as_ref().map(|image| &image.runtime);
    let options = &container.settings.process;
    let overridden =
        runtime.filter(|_| container.is_docker()).map(|it| with_parameters(it, options));
    let (is_docker, runtime) = (overridden.is_some(), overridden.as_ref().or(runtime));
    let directory = runtime.map(|runtime| &runtime.working_dir).filter(|it| !it.is_empty());
    let prefers_sandbox =
        container.message.starts_in_sandbox && options.working_directory.is_none();
    let directory = directory.filter(|path| !prefers_sandbox || path.as_str() != "/");
    let mut environment =
        with_image(container.environment.clone(), runtime, container.sandbox_inside());
    if is_docker {
        environment.retain(|(name, _)| name != "PWD");
        environment.push(("MESOS_CONTAINER_NAME".to_owned(), format!("mesos-{}", container.id)));
    }
    let (program, arguments) = match &overridden {
        Some(runtime) if !container.command.shell() => {
            docker_command_line(&container.command, runtime)?
        }
        // Mesos runs a shell command by setting the entrypoint, which the parameter then replaces.
        Some(runtime) if options.entrypoint.is_some() && !runtime.entrypoint.is_empty() => {
            let script = ["-c", container.command.value()].map(str::to_owned);
            from_argv([&runtime.entrypoint[..], &script].concat())?
        }
        _ => command_line(&container.command, runtime)?,
    };
    let digest = || {
        container.image.as_ref().and_then(|image| image.manifest_digest.clone()).unwrap_or_default()
    };
    // Images expect pipes: `> /dev/stdout` would truncate a file.
    let pipes = Streams { has_no_input: !options.is_interactive, ..Streams::OUTPUT };
    let spec = Spec {
        program: Some(program),
        arguments,
        stop_signal: overridden.as_ref().map(|image| {
            options.stop_signal.or(signal(&image.stop_signal)).unwrap_or(libc::SIGTERM)
        }),
        sandbox_inside: runtime.map(|_| container.sandbox_inside().to_owned()),
        docker: is_docker.then(|| DockerSpec {
            has_root_authority: container.has_root_authority,
            added_groups: container.settings.process.groups.clone(),
            is_privileged: container.settings.security.is_privileged,
            has_init: options.has_init,
            ..DockerSpec::default()
        }),
        environment: environment::merge(environment, &container.command)?,
        has_secrets: super::secrets::has_variables(&container.command),
        secret_variables: super::secrets::variable_names(&container.command).cloned().collect(),
        image_environment: runtime.into_iter().flat_map(Runtime::environment).collect(),
        image_check: runtime.and_then(|it| it.healthcheck.clone()),
        directory: PathBuf::from(&container.sandbox),
        working_directory: directory.map(PathBuf::from),
        output: container.message.prints_digest.then(digest),
        is_job: container.message.is_job,
        may_leave_slot: container.slot.is_some(),
        streams: (container.settings.terminal)
            .map(|size| Streams { terminal: Some(size), ..Streams::default() })
            .or(runtime.map(|_| pipes)),
        awaits_owner: container.settings.awaits_client,
        max_completion_ms: container
            .max_completion
            .map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)),
        grace_ms: u64::try_from(container.grace.as_millis()).unwrap_or(u64::MAX),
        pre_stop: container.message.pre_stop.clone(),
        ..Spec::default()
    };
    match &container.running_parent {
        Some(parent) => parent.confine(container, spec),
        None => Ok(spec),
    }
}

/// Removes the scheduler's default of each variable that the image sets. It precedes the value of an `env` parameter.
pub(crate) fn drop_default_variables(container: &mut Container, image: &Runtime) {
    let Some(v1::Environment { variables }) = &mut container.command.environment else { return };
    for (name, _) in image.environment() {
        if container.message.default_variables.remove(&name)
            && let Some(index) = variables.iter().position(|variable| variable.name == name)
        {
            variables.remove(index);
        }
    }
}

/// Overrides an image's settings with Docker parameters and defaults.
fn with_parameters(image: &Runtime, options: &ProcessOptions) -> Runtime {
    let mut runtime = image.clone();
    if let Some(entrypoint) = &options.entrypoint {
        runtime.entrypoint = Vec::from_iter((!entrypoint.is_empty()).then(|| entrypoint.clone()));
        runtime.cmd.clear();
    }
    let directory = options.working_directory.as_ref().unwrap_or(&image.working_dir);
    runtime.working_dir = format!("/{}", directory.trim_start_matches('/'));
    runtime
}

/// A program and its complete argv.
type CommandLine = (String, Vec<String>);

/// Builds the command line. With `shell`, `value` is a shell script. Otherwise it is the program, and `arguments` is
/// its argv including `argv[0]`. Without a `value`, the image's program runs.
pub(crate) fn command_line(
    command: &v1::CommandInfo,
    image: Option<&Runtime>,
) -> Result<CommandLine, IsolateError> {
    let Some(value) = command.value.clone().filter(|value| !value.is_empty()) else {
        let image = image.filter(|_| !command.shell());
        return from_argv(image.map_or_default(|image| image.arguments(&command.arguments)));
    };
    if command.shell() {
        from_argv(vec!["/bin/sh".to_owned(), "-c".to_owned(), value])
    } else if command.arguments.is_empty() {
        from_argv(vec![value])
    } else {
        Ok((value, command.arguments.clone()))
    }
}

/// Builds the command line of a DOCKER container: `value` and `arguments` follow the image, as in `docker run`.
fn docker_command_line(
    command: &v1::CommandInfo,
    image: &Runtime,
) -> Result<CommandLine, IsolateError> {
    let own = command.value.iter().filter(|value| !value.is_empty()).chain(&command.arguments);
    let own: Vec<String> = own.cloned().collect();
    let rest = if own.is_empty() { &image.cmd } else { &own };
    from_argv([&image.entrypoint[..], rest].concat())
}

fn from_argv(words: Vec<String>) -> Result<CommandLine, IsolateError> {
    let rejected = || IsolateError::Refused("the command has no 'value'".to_owned());
    Ok((words.first().ok_or_else(rejected)?.clone(), words))
}

/// Overrides the agent's variables with the image's, such as `PATH`, and sets the sandbox path inside the image.
pub(crate) fn with_image(
    mut variables: Vec<(String, String)>,
    image: Option<&Runtime>,
    sandbox: &Path,
) -> Vec<(String, String)> {
    let Some(image) = image else { return variables };
    for (name, value) in image.environment() {
        set(&mut variables, name, value);
    }
    set_sandbox(&mut variables, sandbox);
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn command(shell: bool, value: &str, arguments: &str) -> v1::CommandInfo {
        let (shell, value) = (Some(shell), Some(value.to_owned()));
        v1::CommandInfo { shell, value, arguments: words(arguments), ..Default::default() }
    }

    /// Compares the program and argv with `expected`, which is empty for a rejected command.
    fn check(line: Result<CommandLine, IsolateError>, expected: &str) {
        let line = line.map(|(program, arguments)| [vec![program], arguments].concat());
        assert_eq!(line.unwrap_or_default(), words(expected));
    }

    #[test]
    fn an_image_replaces_only_default_variables() {
        let variables =
            words("HOST=agent PORT=1 PORT0=1 OWN=task PORT=parameter").into_iter().map(|text| {
                let (name, value) = text.split_once('=').expect("a variable");
                let (name, value) = (name.to_owned(), Some(value.to_owned()));
                v1::environment::Variable { name, value, ..Default::default() }
            });
        let mut container = Container::default();
        container.command.environment = Some(v1::Environment { variables: variables.collect() });
        container.message.default_variables.extend(words("HOST PORT PORT0"));
        let image =
            Runtime { env: words("HOST=0.0.0.0 PORT=2 PORT=3 OWN=image"), ..Runtime::default() };
        drop_default_variables(&mut container, &image);
        let merged = environment::merge(image.environment().collect(), &container.command);
        let merged = merged.expect("variables").into_iter();
        let merged: Vec<_> = merged.map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(merged, words("HOST=0.0.0.0 PORT0=1 OWN=task PORT=parameter"));
    }

    #[test]
    fn commands_become_arguments() {
        for (shell, value, arguments, expected) in [
            (true, "$A", "", "/bin/sh /bin/sh -c $A"),
            (false, "/bin/busybox", "echo a b", "/bin/busybox echo a b"),
            (false, "/bin/true", "", "/bin/true /bin/true"),
            (false, "", "echo", ""),
            (true, "", "", ""),
        ] {
            check(command_line(&command(shell, value, arguments), None), expected);
        }
    }

    #[test]
    fn docker_appends_the_command_to_the_entrypoint() {
        for (entrypoint, cmd, value, arguments, expected) in [
            ("", "sh -c", "", "", "sh sh -c"),
            ("", "sh -c", "", "ls a", "ls ls a"),
            ("", "sh -c", "echo", "a b", "echo echo a b"),
            ("run -q", "x", "", "", "run run -q x"),
            ("run -q", "x", "echo", "a", "run run -q echo a"),
            ("", "", "", "", ""),
        ] {
            let (entrypoint, cmd) = (words(entrypoint), words(cmd));
            let image = Runtime { entrypoint, cmd, ..Runtime::default() };
            check(docker_command_line(&command(false, value, arguments), &image), expected);
        }
    }
}
