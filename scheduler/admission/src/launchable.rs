//! Finds the values in a template that no agent can launch. What depends on an agent's flags or host, or on the image,
//! is left to the agent.

use std::path::{Component, Path};

use container_model::image_reference::Reference;
use container_model::{
    Error, LogDriver, LogOptions, NamedVolume, Namespace, Options, Setting, Volume, VolumeSource,
    check_volume,
};
use scheduler_core::template::{
    Artifact, Command, Container, Image, IpcMode, Limit, Mount, MountSource, Network, Template,
};

use crate::rules::Errors;

/// Reports each such value, with the path of its field in the typed definition.
pub fn check(template: &Template, is_service: bool, errors: &mut dyn FnMut(&str, &str)) {
    for (index, container) in template.containers.iter().enumerate() {
        let error = &mut |field: &str, cause: &str| {
            errors(&format!("template/containers({index})/{field}"), cause);
        };
        if container.is_masked() {
            error(
                "command",
                "is `***`, or has such a variable; read the definition as an operator, not as a viewer",
            );
        }
        if let Some(image) = &container.image {
            check_image(&template.network, container, image, is_service, error);
        }
        for (index, mount) in container.mounts.iter().enumerate() {
            if let Err(cause) = check_mount(container, mount) {
                error(&format!("mounts({index})"), &cause);
            }
        }
        for (index, artifact) in container.artifacts.iter().enumerate() {
            if let Some(cause) = artifact_error(container, artifact) {
                error(&format!("artifacts({index})"), cause);
            }
        }
        let ipc =
            container.linux.as_ref().and_then(|linux| linux.ipc).filter(|_| !container.is_docker());
        if ipc.is_some_and(|ipc| ipc.mode == IpcMode::ShareParent && ipc.shm_size.is_some()) {
            error("linux/ipc", "shmSize requires a private IPC namespace");
        }
    }
}

fn check_image(
    network: &Network,
    container: &Container,
    image: &Image,
    is_service: bool,
    error: Errors<'_>,
) {
    if !image.name.is_empty() && Reference::parse(&image.name).is_none() {
        error("image/name", "must have the form [REGISTRY/]REPOSITORY[:TAG][@DIGEST]");
    }
    let (all, errors) = container.checked_options();
    let network = all.network.name.as_deref().unwrap_or(match network {
        Network::Host => "host",
        Network::Bridge { .. } => "bridge",
        Network::Named(networks) => networks.first().map_or("", |first| &first.name),
        Network::Cluster(_) => "",
    });
    let whole = Whole { container, all: &all, network, is_service };
    let valid = image.parameters.iter().enumerate().filter(|(_, given)| given.error().is_none());
    let conflicts =
        valid.filter_map(|(index, given)| Some((index, whole.check(given.setting()?).err()?)));
    for (index, found) in errors.into_iter().chain(conflicts) {
        if let Error::Invalid(cause) = found {
            error(&format!("image/parameters({index})"), &cause);
        }
    }
}

/// A container with all of its parameters applied.
struct Whole<'a> {
    container: &'a Container,
    all: &'a Options,
    network: &'a str,
    is_service: bool,
}

impl Whole<'_> {
    /// Checks that one setting agrees with the rest of the container.
    fn check(&self, setting: &Setting) -> Result<(), Error> {
        let Self { container, all, network, is_service } = *self;
        let cause = match setting {
            Setting::Sysctl(sysctl) if self.shares(sysctl.namespace) => {
                return Err(format!("cannot set {} in a namespace of the host", sysctl.name).into());
            }
            Setting::Mount { mount, .. } => {
                return match &**mount {
                    container_model::Mount::Volume(Volume {
                        source: VolumeSource::Named(named),
                        ..
                    }) => self.check_named(named),
                    _ => Ok(()),
                };
            }
            Setting::RequiresGpus if container.resources.gpus == 0 => "requires the resource gpus",
            Setting::Hostname(name) if !container.expands_hostname && name.contains('{') => {
                "requires expandsHostname"
            }
            Setting::Address(_) if ["host", "bridge", "none"].contains(&network) => {
                "requires a user-defined network"
            }
            Setting::MemorySwap(_)
                if all
                    .limits
                    .memory_swap
                    .is_some_and(|total| (0..self.memory_bytes()).contains(&total)) =>
            {
                "requires a memory limit, and must be at least that limit"
            }
            // The run of a job can supply the command.
            Setting::Entrypoint(_)
                if is_service
                    && all.process.entrypoint.as_deref() == Some("")
                    && container.command == Command::default() =>
            {
                "requires a command if it is empty"
            }
            Setting::LogOption(name, value) if all.logging.driver == LogDriver::Syslog => {
                return LogOptions::check_syslog_option(name, value);
            }
            _ => return Ok(()),
        };
        Err(cause.into())
    }

    fn check_named(&self, volume: &NamedVolume) -> Result<(), Error> {
        let driver = volume.driver.as_deref().or(self.all.mounts.default_driver.as_deref());
        Ok(check_volume(&volume.name, driver.unwrap_or_default(), volume.options())?)
    }

    fn shares(&self, namespace: Namespace) -> bool {
        match namespace {
            Namespace::Network => self.network == "host",
            Namespace::Ipc => self.all.security.shares_ipc,
            Namespace::Uts => self.all.security.shares_uts,
        }
    }

    fn memory_bytes(&self) -> i64 {
        let megabytes = match self.container.limits.and_then(|limits| limits.mem) {
            Some(Limit::Unlimited) => f64::INFINITY,
            Some(Limit::AtMost(limit)) => limit.into(),
            None => self.container.resources.mem.into(),
        };
        self.all.limits.memory.unwrap_or((megabytes as i64).saturating_mul(1 << 20))
    }
}

fn stays_inside(path: &str) -> bool {
    Path::new(path)
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

fn check_mount(container: &Container, mount: &Mount) -> Result<(), String> {
    let path = Path::new(&mount.path);
    if path == Path::new("/")
        || path.starts_with(".")
        || path.is_relative() && !stays_inside(&mount.path)
    {
        return Err("its path must be below '/', or in the sandbox without '.' and '..'".into());
    }
    match &mount.source {
        MountSource::Host(source) if !source.starts_with('/') && !stays_inside(source) => {
            Err("a relative host path must stay in the sandbox".into())
        }
        // As in Docker, an absolute name is a path of the host.
        MountSource::External(volume)
            if !(container.is_docker() && volume.name.starts_with('/')) =>
        {
            let options = volume.options.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            check_volume(
                &volume.name,
                &volume.driver,
                options.chain(volume.size.map(|_| ("size", ""))),
            )
        }
        _ => Ok(()),
    }
}

fn artifact_error(
    container: &Container,
    Artifact { uri, destination, .. }: &Artifact,
) -> Option<&'static str> {
    let Some(destination) = destination else {
        let path = uri.split(['?', '#']).next().unwrap_or_default();
        let path = path.split_once("://").map_or(path, |(_, rest)| rest).trim_end_matches('/');
        let is_nameless = matches!(path.rsplit_once('/'), None | Some((_, "." | "..")));
        return is_nameless.then_some("requires a destination, because its URI has no file name");
    };
    let directory = Path::new(destination.trim_start_matches("./")).parent();
    let is_covered = |mount: &Mount| {
        mount.read_only && directory.is_some_and(|path| path.starts_with(&mount.path))
    };
    let is_file = stays_inside(destination) && Path::new(destination).file_name().is_some();
    (!is_file || container.mounts.iter().any(is_covered))
        .then_some("its destination must be a file in the sandbox, outside read-only mounts")
}
