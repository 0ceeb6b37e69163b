//! Resolves the secret references in a container's environment, volumes and images.

use protocol::v1;

use super::{Container, LaunchError};
use crate::storage::secret_resolver::SecretResolver;

/// Replaces the container's secret references with their values.
pub(crate) async fn resolve(
    container: &mut Container,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    resolve_all(all_secrets(container).collect(), resolver).await
}

/// Replaces the secret references in a command's environment with their values.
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

/// Returns the secret references of a command and its container.
pub fn references(
    command: Option<&v1::CommandInfo>,
    info: Option<&v1::ContainerInfo>,
) -> Vec<v1::secret::Reference> {
    let (command, info) = (command.cloned().unwrap_or_default(), info.cloned());
    let mut container = Container { command, info, ..Container::default() };
    all_secrets(&mut container).filter_map(|secret| secret.reference.take()).collect()
}

fn variables(command: &mut v1::CommandInfo) -> impl Iterator<Item = &mut v1::Secret> {
    let variables = command.environment.iter_mut().flat_map(|it| &mut it.variables);
    variables.filter_map(|variable| variable.secret.as_mut())
}

fn all_secrets(container: &mut Container) -> impl Iterator<Item = &mut v1::Secret> {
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
