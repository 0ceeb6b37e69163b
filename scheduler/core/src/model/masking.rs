//! Masks the free text of a definition for viewers. Any of it can hold a password.

use std::sync::Arc;

use bytes::Bytes;

use super::{JobSpec, Origin, Spec};
use crate::template::{Command, Container, MountSource, Network, Probe, Template, Variable};

fn mask<'a>(texts: impl IntoIterator<Item = &'a mut String>) {
    for text in texts {
        *text = Spec::MASK.into();
    }
}

impl Spec {
    /// The replacement for a masked text.
    pub const MASK: &str = "***";

    /// Returns what a viewer may read.
    #[must_use]
    pub fn masked(&self) -> Self {
        // The masked values no longer show that a template has come from a Compose file.
        let is_compose = self.is_compose() || self.template.fits_compose();
        let origin = self.origin.or(is_compose.then_some(Origin::Compose));
        let mut masked = Self { definition: Bytes::new(), origin, ..self.clone() };
        mask(masked.lifecycle.members.iter_mut().flat_map(|members| &mut members.may_stop));
        let Template { containers, pod, network, volumes: _, routes: _ } =
            Arc::make_mut(&mut masked.template);
        containers.iter_mut().for_each(mask_container);
        mask(pod.iter_mut().flat_map(|pod| pod.labels.values_mut()));
        match network {
            Network::Bridge { labels } => mask(labels.values_mut()),
            Network::Named(all) => mask(all.iter_mut().flat_map(|it| it.labels.values_mut())),
            Network::Host | Network::Cluster(_) => {}
        }
        masked
    }
}

impl JobSpec {
    /// Returns what a viewer may read.
    #[must_use]
    pub fn masked(&self) -> Self {
        let mut masked =
            Self { task: Arc::new(self.task.masked()), definition: Bytes::new(), ..self.clone() };
        for default in masked.policy.parameters.values_mut().flatten() {
            *default = Spec::MASK.into();
        }
        masked
    }
}

impl Container {
    /// Returns whether it is the form that a viewer gets, which would overwrite the real values.
    pub fn is_masked(&self) -> bool {
        let first = match &self.command {
            Command::Shell(text) | Command::Exec { program: text, .. } => Some(text),
            Command::Entrypoint(arguments) => arguments.first(),
        };
        let is_mask =
            |value: &Variable| matches!(value, Variable::Text(text) if text == Spec::MASK);
        first.is_some_and(|text| text == Spec::MASK) || self.environment.values().any(is_mask)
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
        ports,
        artifacts,
        readiness_checks,
        name: _,
        user: _,
        resources: _,
        limits: _,
        kill_grace_period: _,
        tty: _,
        linux: _,
        expands_hostname: _,
        prints_digest: _,
        identity: _,
        required_paths: _,
        shared_paths: _,
    } = container;
    mask_command(command);
    mask(labels.values_mut().chain(default_arguments));
    mask(ports.iter_mut().flat_map(|port| port.labels.values_mut()));
    mask(artifacts.iter_mut().map(|artifact| &mut artifact.uri));
    mask(readiness_checks.iter_mut().map(|check| &mut check.path));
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
