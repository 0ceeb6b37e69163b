//! Builds a container's initial shim spec, which the isolators then extend.

use std::path::{Path, PathBuf};

use agent_model::environment::{self, set, set_sandbox};
use agent_model::launch::IsolateError;
use agent_shim::container::image_root::SANDBOX;
use agent_shim::container::spec::{Spec, Streams, WindowSize};
use protocol::v1;

use super::Container;
use crate::images::Runtime;

pub(crate) fn specify(container: &Container) -> Result<Spec, IsolateError> {
    let runtime = container.image.as_ref().map(|image| &image.runtime);
    let directory = runtime.map(|runtime| &runtime.working_dir).filter(|it| !it.is_empty());
    let mut environment = with_image(container.environment.clone(), runtime);
    let is_docker = container.is_docker();
    if is_docker {
        environment.push(("MESOS_CONTAINER_NAME".to_owned(), format!("mesos-{}", container.id)));
    }
    let (program, arguments) = match runtime {
        Some(runtime) if is_docker && !container.command.shell() => {
            as_docker_runs(&container.command, runtime)?
        }
        _ => command_line(&container.command, runtime)?,
    };
    // Images are made for these: `> /dev/stdout` would empty a file.
    let pipes = Streams::OUTPUT;
    let spec = Spec {
        program: Some(program),
        arguments,
        stop_signal: runtime.filter(|_| is_docker).and_then(Runtime::stop_signal),
        environment: environment::merge(environment, &container.command)?,
        image_environment: runtime.into_iter().flat_map(Runtime::environment).collect(),
        directory: PathBuf::from(&container.sandbox),
        working_directory: directory.map(PathBuf::from),
        streams: terminal(container.info.as_ref())
            .map(|size| Streams { terminal: Some(size), ..Streams::default() })
            .or(is_docker.then_some(pipes)),
        max_completion_ms: container
            .max_completion
            .map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)),
        grace_ms: u64::try_from(container.grace.as_millis()).unwrap_or(u64::MAX),
        ..Spec::default()
    };
    match &container.host {
        Some(host) => host.lend(container, spec),
        None => Ok(spec),
    }
}

/// A program, and its whole argv.
type CommandLine = (String, Vec<String>);

/// With `shell`, `value` is a shell's script; without, it is the program and `arguments` is its
/// whole argv, whose first element is its name for itself.
///
/// An image has a program of its own for those who name none.
pub(crate) fn command_line(
    command: &v1::CommandInfo,
    image: Option<&Runtime>,
) -> Result<CommandLine, IsolateError> {
    let Some(value) = command.value.clone().filter(|value| !value.is_empty()) else {
        let image = image.filter(|_| !command.shell());
        return of_words(
            image.map(|image| image.arguments(&command.arguments)).unwrap_or_default(),
        );
    };
    if command.shell() {
        of_words(vec!["/bin/sh".to_owned(), "-c".to_owned(), value])
    } else if command.arguments.is_empty() {
        of_words(vec![value])
    } else {
        Ok((value, command.arguments.clone()))
    }
}

/// To a container of type DOCKER `value` and `arguments` are the words after the image in `docker run`.
fn as_docker_runs(command: &v1::CommandInfo, image: &Runtime) -> Result<CommandLine, IsolateError> {
    let own = command.value.iter().filter(|value| !value.is_empty()).chain(&command.arguments);
    let own: Vec<String> = own.cloned().collect();
    let rest = if own.is_empty() { &image.cmd } else { &own };
    of_words([&image.entrypoint[..], rest].concat())
}

fn of_words(words: Vec<String>) -> Result<CommandLine, IsolateError> {
    let refused = || IsolateError::Refused("the command has no 'value'".to_owned());
    Ok((words.first().ok_or_else(refused)?.clone(), words))
}

/// The size of terminals of which nobody says how large they are.
const WINDOW: WindowSize = WindowSize { rows: 24, columns: 80 };

/// The terminal that a container asks for.
pub(crate) fn terminal(info: Option<&v1::ContainerInfo>) -> Option<WindowSize> {
    let size = info?.tty_info.as_ref()?.window_size;
    let clamp = |number| u16::try_from(number).unwrap_or(u16::MAX);
    Some(
        size.map_or(WINDOW, |size| WindowSize {
            rows: clamp(size.rows),
            columns: clamp(size.columns),
        }),
    )
}

/// The agent's variables with those of an image on top, which has its own `PATH`, and its own place for the sandbox.
pub(crate) fn with_image(
    mut variables: Vec<(String, String)>,
    image: Option<&Runtime>,
) -> Vec<(String, String)> {
    let Some(image) = image else { return variables };
    for (name, value) in image.environment() {
        set(&mut variables, name, value);
    }
    set_sandbox(&mut variables, Path::new(SANDBOX));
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

    /// The program and its argv are expected as words; none if it is refused.
    fn check(line: Result<CommandLine, IsolateError>, expected: &str) {
        let line = line.map(|(program, arguments)| [vec![program], arguments].concat());
        assert_eq!(line.unwrap_or_default(), words(expected));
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
    fn docker_has_all_words_follow_the_entrypoint() {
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
            check(as_docker_runs(&command(false, value, arguments), &image), expected);
        }
    }
}
