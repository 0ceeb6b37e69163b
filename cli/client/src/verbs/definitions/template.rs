//! What `service run` and `job run` share: a container and its placement from flags, and their description.

use std::collections::BTreeSet;

use anyhow::anyhow;
use scheduler_admission::text::constraint;
use scheduler_core::template::{
    Command, Container, Image, Placement, Resources, Runtime, Template, Variable,
};

/// Builds a container that runs a shell command, or else the image's entrypoint.
pub(crate) fn container(
    command: &[String],
    image: Option<&str>,
    environment: &[(String, String)],
) -> Container {
    let text = super::shell_text::join(command);
    let image =
        image.map(|name| Image { name: name.into(), runtime: Runtime::Docker, ..Image::default() });
    let variable = |(name, value): &(String, String)| (name.clone(), Variable::Text(value.clone()));
    Container {
        command: if text.trim().is_empty() { Command::default() } else { Command::Shell(text) },
        image: image.map(Box::new),
        environment: environment.iter().map(variable).collect(),
        ..Container::default()
    }
}

/// Builds a placement from the values of `--role`, `--priority` and `--constraint`.
pub(crate) fn placement(
    role: Option<&str>,
    priority: i32,
    constraints: &[String],
) -> anyhow::Result<Placement> {
    let parse = |text: &String| {
        constraint(text).map_err(|cause| anyhow!("invalid --constraint {text}: {cause}"))
    };
    let constraints = constraints.iter().map(parse).collect::<anyhow::Result<_>>()?;
    Ok(Placement { role: role.map(Into::into), priority, constraints, ..Placement::default() })
}

/// The parts of a template that `show` prints. They are empty for a pod.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    pub(crate) command: String,
    pub(crate) image: String,
    pub(crate) resources: String,
    pub(crate) secrets: String,
    /// The paths of the uploaded files and directories.
    pub(crate) files: String,
}

impl Outline {
    /// `unit` is what the resources belong to, such as "task".
    pub(crate) fn of(template: &Template, unit: &str) -> Self {
        let Some(container) = template.containers.first().filter(|_| template.pod.is_none()) else {
            return Self::default();
        };
        let Resources { cpus, mem, bandwidth, .. } = container.resources;
        let rate =
            if bandwidth.0.0 > 0 { format!(", {} Mbit/s", bandwidth.0) } else { String::new() };
        let uploaded = container.mounts.iter().filter(|it| it.is_uploaded());
        Self {
            secrets: Vec::from_iter(container.secrets().collect::<BTreeSet<_>>()).join(", "),
            files: uploaded.map(|it| it.path.as_str()).collect::<Vec<_>>().join(", "),
            command: match &container.command {
                Command::Shell(text) => text.clone(),
                Command::Exec { program, arguments, .. } => {
                    format!("{program} {}", arguments.join(" "))
                }
                Command::Entrypoint(arguments) => arguments.join(" "),
            },
            image: container.image.as_ref().map_or_default(|it| it.name.clone()),
            resources: format!(
                "{:?} CPUs, {:?} MB{rate} per {unit}",
                f64::from(cpus),
                f64::from(mem)
            ),
        }
    }
}
