//! Provisions the parts that Docker defines: parameters, the container's user and named volumes.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use agent_config::docker::DockerUser;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::Credentials;
use agent_sys::passwd;
use agent_sys::root::Root;
use task_launch::Mount;
use tokio::task::block_in_place;

use super::Components;
use crate::container::docker::{self, parameter_error};
use crate::container::settings::Source;
use crate::container::{Container, LaunchError};
use crate::images::Image;
use crate::storage::seed::{fill, fill_in_place};

impl Components {
    /// Reads the container's settings, and rejects the Docker parameters that the task's user may not use.
    pub(super) fn read_settings(&self, container: &mut Container) -> Result<(), LaunchError> {
        let support = self.isolation.docker.as_ref();
        let ignored = support.map(|support| &support.flags.docker_ignore_parameters[..]);
        container.read_settings(ignored).map_err(|why| LaunchError::Isolate {
            isolator: "mesos",
            source: IsolateError::Refused(why),
        })?;
        let Some(support) = support else { return Ok(()) };
        container.sandbox_mount_point = Some(support.flags.sandbox_directory.clone());
        if !container.is_docker() {
            return Ok(());
        }
        // A nested container never gains privileges over its parent's user.
        container.has_root_authority = support.user == DockerUser::Image
            && container.parent_sandbox().is_none()
            || block_in_place(|| self.users.of(container))
                .map_err(failed)?
                .is_none_or(|it| it.user == 0);
        match container.settings.root_parameter().filter(|_| !container.has_root_authority) {
            Some(key) => Err(rejected(parameter_error(
                key,
                "requires the task user root, or --docker-user=image",
            ))),
            None => Ok(()),
        }
    }

    /// Resolves the user of a DOCKER container with root authority: the parameter, the image's user, the command's
    /// user or root, in that order.
    pub(super) fn docker_user(
        &self,
        container: &Container,
        image: &Image,
    ) -> Result<Credentials, LaunchError> {
        let options = &container.settings.process;
        let name = options.user.as_ref().unwrap_or(&image.runtime.user);
        let fallback = if name.is_empty() {
            let of_command = self.users.credentials(container.command.user()).map_err(failed)?;
            Some(of_command.unwrap_or(Credentials { user: 0, group: 0, groups: vec![0] }))
        } else {
            None
        };
        if let Some(user) = fallback.as_ref().filter(|_| options.groups.is_empty()) {
            return Ok(user.clone());
        }
        let look_up = |root: &Root| {
            let invalid = |key, why| parameter_error(key, format!("is invalid: {why}"));
            let user = fallback
                .map_or_else(|| passwd::look_up(name, root), Ok)
                .map_err(|why| if options.user.is_some() { invalid("user", why) } else { why })?;
            passwd::add_groups(user, &options.groups, root).map_err(|why| invalid("group-add", why))
        };
        self.images.inspect(image, look_up).and_then(|user| user).map_err(rejected)
    }

    /// Copies the image's files into the empty persistent volumes that the parameter `seed-volume` names.
    pub(super) fn seed_persistent_volumes(
        &self,
        container: &Container,
        spec: &Spec,
    ) -> Result<(), LaunchError> {
        let Some(image) = &container.image else { return Ok(()) };
        for (volume, _) in &spec.volumes {
            if let Some(path) = container.seed_of(&volume.inside).filter(|_| !volume.is_read_only) {
                block_in_place(|| {
                    fill(&volume.directory, |to| self.images.copy_directory(image, path, to))
                })
                .map_err(|error| {
                    rejected(format!("cannot seed the volume at {}: {error}", path.display()))
                })?;
            }
        }
        Ok(())
    }

    /// Creates or mounts the container's Docker volumes on the host.
    pub(super) async fn acquire_docker_volumes(
        &self,
        container: &mut Container,
    ) -> Result<(), LaunchError> {
        let (mut acquired, mut directories) = (Vec::new(), HashMap::<_, PathBuf>::new());
        for (index, mount) in container.settings.volumes.iter().enumerate() {
            let Source::Named(source) = &mount.source else { continue };
            let support = self
                .isolation
                .docker
                .as_ref()
                .filter(|it| it.serves_mesos_volumes || container.is_docker());
            let support = support.ok_or_else(|| {
                rejected(
                    "Docker volumes require the isolators docker/volume and filesystem/linux"
                        .into(),
                )
            })?;
            if let Some(Mount::Group(volume)) = container.message.mounts.get(&index) {
                let found = self.acquire_group_volume((container, support), mount, volume).await;
                let (source, skipped) = found.map_err(unavailable(&volume.id))?;
                container.skipped_edits.extend(skipped);
                acquired.push((mount.clone(), source));
                continue;
            }
            let key = (source.driver.as_deref().unwrap_or_default(), &source.name);
            let directory = match directories.get(&key) {
                Some(directory) => directory.clone(),
                None => support
                    .volumes
                    .acquire(container, source)
                    .await
                    .map_err(unavailable(&source.name))?,
            };
            let path = Path::new(&mount.container_path);
            if let Some(image) = &container.image
                && container.is_docker()
                && path.is_absolute()
                && !source.no_copy
            {
                block_in_place(|| {
                    fill_in_place(&directory, |to| self.images.copy_directory(image, path, to))
                })
                .map_err(unavailable(&source.name))?;
            }
            directories.insert(key, directory.clone());
            acquired.push((mount.clone(), directory));
        }
        // Parents are mounted first.
        acquired.sort_by(|(one, _), (other, _)| one.container_path.cmp(&other.container_path));
        container.docker_volumes = acquired;
        Ok(())
    }
}

/// Adds the variables of `env-file` parameters, after the URIs have been fetched.
pub(super) fn load_env_files(container: &Container, spec: &mut Spec) -> Result<(), LaunchError> {
    if container.settings.process.env_files.is_empty() {
        return Ok(());
    }
    block_in_place(|| docker::environment::load_files(container, spec)).map_err(rejected)
}

fn unavailable(volume: &str) -> impl FnOnce(std::io::Error) -> LaunchError {
    move |error| rejected(format!("cannot mount volume '{volume}': {error}"))
}

fn failed(source: IsolateError) -> LaunchError {
    LaunchError::Isolate { isolator: "docker/runtime", source }
}

pub(super) fn rejected(why: String) -> LaunchError {
    failed(IsolateError::Refused(why))
}
