//! Converts the forms of Mesos's `Volume`, and the volumes of Docker's parameters.

use container_model::{HostPath, NamedVolume, VolumeSource};
use protocol::v1;
use protocol::v1::mount_propagation;
use protocol::v1::volume::Mode;
use protocol::v1::volume::source::{Type, sandbox_path};

use crate::container::settings::{Settings, Source, Volume};

pub(super) fn read(volume: &v1::Volume) -> Volume {
    let of_path = |path: &String| {
        if path.starts_with('/') { bind(path.clone()) } else { Source::Sandbox(path.clone()) }
    };
    let source = (volume.source.as_ref().and_then(source))
        .or_else(|| volume.host_path.as_ref().map(of_path))
        .or_else(|| Some(Source::Image(Box::new(super::image(volume.image.as_ref()?)?))));
    Volume {
        container_path: volume.container_path.clone(),
        mode: volume.mode(),
        source: source.unwrap_or(Source::Unsupported),
    }
}

fn source(source: &v1::volume::Source) -> Option<Source> {
    if let Some(secret) = &source.secret {
        return Some(Source::Secret(Box::new(secret.clone())));
    }
    match source.r#type() {
        Type::HostPath => source.host_path.as_ref().map(|host| {
            let mode = host.mount_propagation.as_ref().map(v1::MountPropagation::mode);
            let is_shared = mode == Some(mount_propagation::Mode::Bidirectional);
            Source::Host(HostPath { path: host.path.clone(), is_shared })
        }),
        Type::SandboxPath => source.sandbox_path.as_ref().and_then(|own| match own.r#type() {
            sandbox_path::Type::Self_ => Some(Source::Sandbox(own.path.clone())),
            sandbox_path::Type::Parent => Some(Source::ParentSandbox(own.path.clone())),
            sandbox_path::Type::Unknown => None,
        }),
        Type::DockerVolume => source.docker_volume.as_ref().map(|named| {
            let options = named.driver_options.iter().flat_map(|all| &all.parameter);
            Source::Named(NamedVolume {
                name: named.name.clone(),
                driver: named.driver.clone(),
                driver_options: options.map(|it| (it.key.clone(), it.value.clone())).collect(),
                no_copy: false,
            })
        }),
        _ => None,
    }
}

fn bind(path: String) -> Source {
    Source::Host(HostPath { path, is_shared: false })
}

/// Iterates over the persistent volumes among a container's resources.
pub(super) fn persistent(resources: &[v1::Resource]) -> impl Iterator<Item = Volume> {
    let volumes = resources.iter().filter_map(|resource| resource.disk.as_ref()?.volume.as_ref());
    volumes.map(|volume| Volume {
        container_path: volume.container_path.clone(),
        mode: volume.mode(),
        source: Source::Persistent,
    })
}

/// Adds the volumes of a DOCKER container's parameters. `driver` is `DockerInfo.volume_driver`, with which a relative
/// `host_path` is the name of a volume. A volume that is named by an absolute path becomes a host path.
pub(super) fn apply(settings: &mut Settings, given: &[v1::Volume], driver: &str) {
    let Settings { options, volumes, .. } = settings;
    for (volume, given) in volumes.iter_mut().zip(given).filter(|_| !driver.is_empty()) {
        if let Some(name) = given.host_path.clone().filter(|path| !path.starts_with('/')) {
            volume.source = Source::Named(NamedVolume { name, ..NamedVolume::default() });
        }
    }
    volumes.extend(options.mounts.volumes.drain(..).map(|volume| Volume {
        container_path: volume.target,
        mode: if volume.is_read_only { Mode::Ro } else { Mode::Rw },
        source: match volume.source {
            VolumeSource::Host(host) => Source::Host(host),
            VolumeSource::Named(named) => Source::Named(named),
        },
    }));
    let driver = options.mounts.default_driver.as_deref().unwrap_or(driver);
    for volume in volumes {
        let Source::Named(named) = &mut volume.source else { continue };
        if named.name.starts_with('/') {
            volume.source = bind(std::mem::take(&mut named.name));
        } else {
            named.driver.get_or_insert_with(|| driver.into());
        }
    }
}
