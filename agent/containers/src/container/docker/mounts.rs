//! Expresses the volumes of parameters, and Docker's forms of `Volume`, as plain volumes.

use docker_options::{MountOptions, VolumeSource};
use protocol::v1::volume::source::{self, DockerVolume, HostPath};
use protocol::v1::volume::{Mode, Source};
use protocol::v1::{
    ContainerInfo, MountPropagation, Parameter, Parameters, Volume, mount_propagation,
};

/// Adds the volumes of the parameters. `driver` is `DockerInfo.volume_driver`, with which a relative host path is the
/// name of a volume. A volume that is named by an absolute path becomes a host path.
pub(super) fn apply(options: &MountOptions, info: &mut ContainerInfo, driver: &str) {
    for volume in info.volumes.iter_mut().filter(|_| !driver.is_empty()) {
        if let Some(name) = volume.host_path.take_if(|path| !path.starts_with('/')) {
            volume.source = Some(named(DockerVolume { name, ..Default::default() }));
        }
    }
    info.volumes.extend(options.volumes.iter().cloned().map(volume));
    let driver = options.default_driver.as_deref().unwrap_or(driver);
    for source in info.volumes.iter_mut().flat_map(|volume| &mut volume.source) {
        if let Some(volume) = source.docker_volume.take_if(|it| it.name.starts_with('/')) {
            *source = bind(volume.name, false);
        } else if let Some(volume) = &mut source.docker_volume {
            volume.driver.get_or_insert_with(|| driver.into());
        }
    }
}

fn volume(given: docker_options::Volume) -> Volume {
    let source = Some(match given.source {
        VolumeSource::Host(host) => bind(host.path, host.is_shared),
        VolumeSource::Named(own) => {
            let options =
                own.driver_options.into_iter().map(|(key, value)| Parameter { key, value });
            let driver_options =
                (options.len() > 0).then(|| Parameters { parameter: options.collect() });
            named(DockerVolume { name: own.name, driver: own.driver, driver_options })
        }
    });
    let mode = if given.is_read_only { Mode::Ro } else { Mode::Rw }.into();
    Volume { mode, container_path: given.target, source, ..Default::default() }
}

fn named(volume: DockerVolume) -> Source {
    Source {
        r#type: Some(source::Type::DockerVolume.into()),
        docker_volume: Some(volume),
        ..Default::default()
    }
}

fn bind(path: String, is_shared: bool) -> Source {
    let mode = Some(mount_propagation::Mode::Bidirectional.into());
    let host_path =
        Some(HostPath { path, mount_propagation: is_shared.then_some(MountPropagation { mode }) });
    Source { r#type: Some(source::Type::HostPath.into()), host_path, ..Default::default() }
}
