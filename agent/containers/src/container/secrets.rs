//! Resolves the secret references in a container's environment, volumes and images.

use protocol::v1;
use task_secrets::{Content, Reference, Store};

use super::{Container, LaunchError};
use crate::storage::secret_resolver::{SecretError, SecretResolver};

/// Replaces the container's secret references with their values.
pub(crate) async fn resolve(
    container: &mut Container,
    store: &Store,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    fetch_stored(container, store).await?;
    resolve_all(all_secrets(container).collect(), resolver).await
}

/// Fetches the secrets and files that the masters store.
async fn fetch_stored(container: &mut Container, store: &Store) -> Result<(), LaunchError> {
    let Some(task) = container.task.clone() else { return Ok(()) };
    let task = (task.framework_id.as_str(), task.task_id.as_str());
    let is_stored = |it: &mut v1::secret::Reference| Reference::parse(&it.name).is_some();
    for (index, volume) in container.info.iter_mut().flat_map(|it| &mut it.volumes).enumerate() {
        let secret = volume.source.as_mut().and_then(|it| it.secret.as_mut());
        let Some(reference) = secret.and_then(|it| it.reference.take_if(is_stored)) else {
            continue;
        };
        let fetched = store.fetch(task, &reference.name).await;
        container
            .contents
            .insert(index, fetched.map_err(|it| failure(&reference.name, it.into()))?);
    }
    for secret in all_secrets(container).collect::<Vec<_>>() {
        let Some(reference) = secret.reference.take_if(is_stored) else { continue };
        let fetched = store.fetch(task, &reference.name).await;
        if let Content::File(file) = fetched.map_err(|it| failure(&reference.name, it.into()))? {
            secret.r#type = Some(v1::secret::Type::Value.into());
            secret.value = Some(v1::secret::Value { data: file.bytes.to_vec() });
        }
    }
    Ok(())
}

fn failure(reference: &str, source: SecretError) -> LaunchError {
    let name = match Reference::parse(reference) {
        Some(Reference::Secret(name) | Reference::Mount(name) | Reference::Image(name)) => name,
        None => reference,
    };
    LaunchError::Secret { name: name.to_owned(), source }
}

/// Returns whether any variable of a command is a secret.
pub(crate) fn has_variables(command: &v1::CommandInfo) -> bool {
    command.environment.iter().flat_map(|it| &it.variables).any(|it| it.secret.is_some())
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
        if Reference::parse(&name).is_some() {
            return Err(failure(&name, SecretError::NoTask));
        }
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
