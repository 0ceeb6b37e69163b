//! Secrets of containers: those that they name are put in, and those that are to be files are volumes (isolator
//! `volume/secret`).

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

use protocol::v1;
use v1::volume::Mode;

use super::file_system::Place;
use super::{Container, IsolateError, Isolator, LaunchError, sandbox};
use crate::secrets::SecretResolver;
use crate::shim::spec::Spec;

/// Puts in what a container names and does not hold.
pub(super) async fn resolve(
    container: &mut Container,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    resolve_all(all_of(container).collect(), resolver).await
}

/// The same for the variables of a command that is to run in a container.
pub(crate) async fn resolve_variables(
    command: &mut v1::CommandInfo,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    resolve_all(variables(command).collect(), resolver).await
}

async fn resolve_all(
    secrets: Vec<&mut v1::Secret>,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    for secret in secrets {
        let Some(reference) = secret.reference.take() else { continue };
        let name = reference.name.clone();
        let found = resolver.resolve(reference).await;
        let data = found.map_err(|source| LaunchError::Secret { name, source })?;
        secret.r#type = Some(v1::secret::Type::Value.into());
        secret.value = Some(v1::secret::Value { data });
    }
    Ok(())
}

/// The secrets that a command and its container name and do not hold.
pub(crate) fn references(
    command: Option<&v1::CommandInfo>,
    info: Option<&v1::ContainerInfo>,
) -> Vec<v1::secret::Reference> {
    let (command, info) = (command.cloned().unwrap_or_default(), info.cloned());
    let mut container = Container { command, info, ..Container::default() };
    all_of(&mut container).filter_map(|secret| secret.reference.take()).collect()
}

fn variables(command: &mut v1::CommandInfo) -> impl Iterator<Item = &mut v1::Secret> {
    let variables = command.environment.iter_mut().flat_map(|it| &mut it.variables);
    variables.filter_map(|variable| variable.secret.as_mut())
}

fn all_of(container: &mut Container) -> impl Iterator<Item = &mut v1::Secret> {
    let variables = variables(&mut container.command);
    let (volumes, image) = match &mut container.info {
        Some(info) => (&mut info.volumes[..], info.mesos.as_mut()),
        None => (&mut [][..], None),
    };
    let volumes = volumes.iter_mut().filter_map(|volume| match &mut volume.source {
        Some(source) => source.secret.as_mut(),
        None => login(volume.image.as_mut()?),
    });
    variables.chain(volumes).chain(image.and_then(|mesos| login(mesos.image.as_mut()?)))
}

fn login(image: &mut v1::Image) -> Option<&mut v1::Secret> {
    image.docker.as_mut()?.config.as_mut()
}

/// The secret that a volume is to hold, if it is one for that.
pub(super) fn held_by(volume: &v1::Volume) -> Option<&v1::Secret> {
    volume.source.as_ref()?.secret.as_ref()
}

/// See the module.
#[derive(Debug)]
pub(crate) struct SecretVolumes {
    runtime_dir: PathBuf,
}

impl SecretVolumes {
    pub(crate) fn new(runtime_dir: PathBuf) -> Self {
        Self { runtime_dir }
    }

    /// Writes a secret to the container's own directory, with which it goes.
    fn write(
        &self,
        container_id: &str,
        number: usize,
        data: &[u8],
        spec: &Spec,
    ) -> io::Result<PathBuf> {
        let directory = self.runtime_dir.join(container_id).join("secrets");
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let path = directory.join(number.to_string());
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o400).open(&path)?;
        file.write_all(data)?;
        sandbox::give(&file, spec.user.as_ref())?;
        Ok(path)
    }
}

impl Isolator for SecretVolumes {
    fn name(&self) -> &'static str {
        "volume/secret"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let volumes = container.info.iter().flat_map(|info| &info.volumes).enumerate();
        for (number, volume) in volumes {
            let Some(secret) = held_by(volume) else { continue };
            let inside = &volume.container_path;
            let place = Place::new(&container.sandbox, inside, Mode::Ro);
            let data = secret.value.as_ref().map(|value| &value.data[..]).unwrap_or_default();
            let file = self.write(&container.id, number, data, spec).map_err(|source| {
                IsolateError::Io { doing: format!("cannot write the secret '{inside}'"), source }
            })?;
            place.mount(&file, spec)?;
        }
        Ok(())
    }
}
