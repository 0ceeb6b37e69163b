//! Isolator that enables rotation of a container's `stdout` and `stderr`.

use agent_config::logs;
use agent_model::launch::IsolateError;
use agent_shim::container::log::Rotation;
use agent_shim::container::log::Rotations;
use agent_shim::container::spec::{Spec, Streams};

use super::Isolator;
use crate::container::Container;

#[derive(Debug)]
pub(super) struct LogRotation(pub Rotations);

impl Isolator for LogRotation {
    fn name(&self) -> &'static str {
        "logrotate"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Rotations { stdout, stderr } = self.0;
        spec.rotations = Rotations {
            stdout: overridden(stdout, "STDOUT", container),
            stderr: overridden(stderr, "STDERR", container),
        };
        // The program must write through the shim, not directly to the files.
        spec.streams.get_or_insert(Streams::OUTPUT);
        Ok(())
    }
}

/// Applies the task variables of Mesos's logrotate logger. An invalid value is ignored with a warning.
fn overridden(default: Option<Rotation>, stream: &str, container: &Container) -> Option<Rotation> {
    let size = variable(container, &format!("MAX_{stream}_SIZE"), logs::parse_size);
    let kept = variable(container, &format!("LOGROTATE_{stream}_OPTIONS"), logs::parse_options);
    let size_bytes = size.or(default.map(|it| it.size_bytes))?;
    Some(Rotation { size_bytes, kept: kept.or(default.map(|it| it.kept)).unwrap_or(1) })
}

fn variable<T>(
    container: &Container,
    name: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Option<T> {
    let name = format!("CONTAINER_LOGGER_{name}");
    let variable =
        container.command.environment.as_ref()?.variables.iter().rfind(|it| it.name == name)?;
    let warn = |error: &String| {
        tracing::warn!(container_id = container.id, name, error, "ignoring invalid variable");
    };
    parse(variable.value()).inspect_err(warn).ok()
}
