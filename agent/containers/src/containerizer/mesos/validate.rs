//! Finds out what can start on this agent, without starting it.

use std::path::PathBuf;
use std::sync::Arc;

use agent_config::docker::DockerUser;
use agent_shim::container::spec::Spec;
use task_preparation::Permission;
use tokio::task::block_in_place;

use super::{Components, MesosContainerizer};
use crate::container::base_spec::specify;
use crate::container::{Container, LaunchError};
use crate::containerizer::unsupported::reject_unsupported;

impl MesosContainerizer {
    /// Lists what the flags and the host deny to every container.
    pub fn denied(&self) -> Vec<Permission> {
        let Components { isolation, users, .. } = &*self.parts;
        let Some(docker) = &isolation.docker else { return vec![Permission::Images] };
        let keeps_user = docker.user == DockerUser::Task && users.is_enabled;
        let denied = isolation.isolators.iter().flat_map(|isolator| isolator.denied());
        let ignored = &docker.flags.docker_ignore_parameters;
        // A container can start with a parameter that is ignored.
        let applies = |key: &str| ignored.iter().all(|ignored| ignored != key);
        let denied = denied.chain(keeps_user.then_some(Permission::RootParameters));
        let denied = denied.filter(|permission| match permission {
            Permission::Privileged => applies("privileged"),
            Permission::HostPid => applies("pid"),
            Permission::HostIpc => applies("ipc"),
            Permission::Capability(_) => applies("cap-add"),
            Permission::RootParameters => ignored.is_empty(),
            _ => true,
        });
        denied.collect()
    }
}

impl Components {
    /// Runs the steps of a launch that cannot disturb the container which it replaces.
    pub(super) async fn validate(self: Arc<Self>, container: Container) -> Result<(), LaunchError> {
        let id = container.id.clone();
        let mut resolved = Box::pin(self.resolve(container)).await;
        if let Ok(container) = &mut resolved {
            Box::pin(self.describe_group_volumes(container)).await;
        }
        let verdict = resolved.and_then(|container| self.validate_resolved(container));
        self.images.release(&id);
        verdict
    }

    fn validate_resolved(&self, mut container: Container) -> Result<(), LaunchError> {
        // Docker volumes count as provided. Mounting them would take them from the running container.
        let volumes = container.volumes().filter(|_| self.isolation.docker.is_some());
        container.docker_volumes = volumes.map(|volume| (volume.clone(), PathBuf::new())).collect();
        block_in_place(|| {
            let reject = |source| LaunchError::Isolate { isolator: "mesos", source };
            reject_unsupported(&container, &self.isolation).map_err(reject)?;
            let user = self.users.of(&container).map_err(reject)?;
            let mut spec = Spec { user, ..specify(&container).map_err(reject)? };
            self.for_each_isolator(|isolator| isolator.validate(&container, &mut spec))?;
            self.check_image_paths(&container, &spec).map_err(reject)
        })
    }
}
