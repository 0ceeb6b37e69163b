//! Masks the free text of a Compose definition for viewers. Compose copies the values of `.env` into any of it.

use std::sync::Arc;

use bytes::Bytes;

use super::{JobSpec, Origin, Spec};
use crate::template::{Command, Container, MountSource, Probe, Variable};

fn mask<'a>(texts: impl IntoIterator<Item = &'a mut String>) {
    for text in texts {
        *text = Spec::MASK.into();
    }
}

impl Spec {
    /// The replacement for a masked text.
    pub const MASK: &str = "***";

    /// Returns what a viewer may read, unless that is all of it. An edit in another format keeps a Compose service's values, so
    /// the template counts as well as the origin.
    pub fn masked(&self) -> Option<Self> {
        if !self.is_compose() && !self.template.fits_compose() {
            return None;
        }
        let origin = self.origin.or(Some(Origin::Compose));
        let mut masked = Self { definition: Bytes::new(), origin, ..self.clone() };
        Arc::make_mut(&mut masked.template).containers.iter_mut().for_each(mask_container);
        Some(masked)
    }
}

impl JobSpec {
    /// Like [`Spec::masked`].
    pub fn masked(&self) -> Option<Self> {
        Some(Self { task: Arc::new(self.task.masked()?), definition: Bytes::new(), ..self.clone() })
    }
}

fn mask_command(command: &mut Command) {
    match command {
        Command::Shell(text) => mask([text]),
        Command::Exec { program, arguments, argv0 } => {
            mask(arguments.iter_mut().chain(argv0).chain([program]));
        }
        Command::Entrypoint(arguments) => mask(arguments),
    }
}

/// Names every field, so that a new one does not compile without a decision.
fn mask_container(container: &mut Container) {
    let Container {
        command,
        default_arguments,
        image,
        environment,
        labels,
        mounts,
        health_checks,
        post_start,
        pre_stop,
        name: _,
        user: _,
        resources: _,
        limits: _,
        ports: _,
        artifacts: _,
        readiness_checks: _,
        kill_grace_period: _,
        tty: _,
        linux: _,
        expands_hostname: _,
        prints_digest: _,
        required_paths: _,
    } = container;
    mask_command(command);
    mask(labels.values_mut().chain(default_arguments));
    for parameter in image.iter_mut().flat_map(|image| &mut image.parameters) {
        parameter.set_value(Spec::MASK);
    }
    for variable in environment.values_mut() {
        if let Variable::Text(text) = variable {
            mask([text]);
        }
    }
    for hook in post_start.iter_mut().chain(pre_stop) {
        mask(hook.command.iter_mut().chain(hook.environment.values_mut()));
    }
    for mount in mounts {
        match &mut mount.source {
            MountSource::External(volume) => mask(volume.options.values_mut()),
            // A config can be just a password, which its hash would let a viewer guess.
            MountSource::File(digest) => *digest = "0".repeat(digest.len()),
            _ => {}
        }
    }
    for check in health_checks {
        match &mut check.probe {
            Probe::Command(command) => mask_command(command),
            Probe::Http { path, .. } => mask([path]),
            Probe::Tcp { .. } | Probe::Image { .. } => {}
        }
    }
}
