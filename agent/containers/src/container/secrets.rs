//! Resolves the secret references in a container's environment, volumes and images.

use protocol::v1;
use task_launch::{Mount, Reference};
use task_secrets::{Content, Store};

use super::settings::{Settings, Source, Volume};
use super::{Container, LaunchError, adapter};
use crate::storage::secret_resolver::{SecretError, SecretResolver};

/// Replaces the container's secret references with their values.
pub(crate) async fn resolve(
    container: &mut Container,
    store: &Store,
    resolver: &dyn SecretResolver,
) -> Result<(), LaunchError> {
    fetch_stored(container, store).await?;
    resolve_all(all_secrets(&mut container.command, &mut container.settings).collect(), resolver)
        .await
}

/// Fetches the secrets and files that the masters store.
async fn fetch_stored(container: &mut Container, store: &Store) -> Result<(), LaunchError> {
    let Some(requester) = container.requester() else { return Ok(()) };
    let Container { message, command, settings, contents, .. } = container;
    let task = (requester.0.as_str(), requester.1.as_str());
    for (index, volume) in settings.volumes.iter_mut().enumerate() {
        if let (Source::Secret(secret), Some(Mount::Stored)) =
            (&mut volume.source, message.mounts.get(&index))
        {
            secret.reference = None;
            let path = &volume.container_path;
            let fetched = store.fetch(task, Reference::Mount(path)).await;
            contents.insert(index, fetched.map_err(|error| failure(path, error.into()))?);
        }
    }
    let login = settings.image.as_mut().and_then(|image| image.login.as_mut());
    let mut stored = Vec::from_iter(login.zip(message.pull_secret.as_ref()));
    for variable in command.environment.iter_mut().flat_map(|all| &mut all.variables) {
        stored.extend(variable.secret.as_mut().zip(message.secret_variables.get(&variable.name)));
    }
    for (secret, name) in stored {
        let fetched = store.fetch(task, Reference::Secret(name)).await;
        if let Content::File(file) = fetched.map_err(|error| failure(name, error.into()))? {
            *secret = value(file.bytes.to_vec());
        }
    }
    Ok(())
}

fn failure(name: &str, source: SecretError) -> LaunchError {
    LaunchError::Secret { name: name.to_owned(), source }
}

fn value(data: Vec<u8>) -> v1::Secret {
    let r#type = Some(v1::secret::Type::Value.into());
    v1::Secret { r#type, reference: None, value: Some(v1::secret::Value { data }) }
}

/// Returns whether any variable of a command is a secret.
pub(crate) fn has_variables(command: &v1::CommandInfo) -> bool {
    variable_names(command).next().is_some()
}

/// Iterates over the names of a command's secret variables.
pub(crate) fn variable_names(command: &v1::CommandInfo) -> impl Iterator<Item = &String> {
    let all = command.environment.iter().flat_map(|it| &it.variables);
    all.filter(|it| it.secret.is_some()).map(|it| &it.name)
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
        *secret = value(found.map_err(|error| failure(&name, error))?);
    }
    Ok(())
}

/// Returns the secret references of a command and its container.
pub fn references(
    command: Option<&v1::CommandInfo>,
    info: Option<&v1::ContainerInfo>,
) -> Vec<v1::secret::Reference> {
    let mut command = command.cloned().unwrap_or_default();
    let mut settings = info.map_or_default(adapter::read);
    all_secrets(&mut command, &mut settings).filter_map(|secret| secret.reference.take()).collect()
}

fn variables(command: &mut v1::CommandInfo) -> impl Iterator<Item = &mut v1::Secret> {
    let variables = command.environment.iter_mut().flat_map(|it| &mut it.variables);
    variables.filter_map(|variable| variable.secret.as_mut())
}

fn all_secrets<'a>(
    command: &'a mut v1::CommandInfo,
    Settings { volumes, image, .. }: &'a mut Settings,
) -> impl Iterator<Item = &'a mut v1::Secret> {
    let login = image.as_mut().and_then(|image| image.login.as_mut());
    variables(command).chain(volumes.iter_mut().filter_map(Volume::secret_mut)).chain(login)
}
