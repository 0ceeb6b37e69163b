//! Creates a container's sandbox and lets the isolators complete its spec, for a bounded number of containers at a time.

use std::sync::Arc;

use agent_shim::container::spec::Spec;
use agent_sys::impersonate::Credentials;
use futures::future::join_all;

use super::Components;
use crate::container::base_spec::{DEFAULT_OOM_SCORE, specify};
use crate::container::{Container, LaunchError, login};
use crate::containerizer::nested_isolated;
use crate::containerizer::unsupported::reject_unsupported;
use crate::storage::{access, sandbox};

impl Components {
    pub(super) async fn wait_until_ready(&self, container: &Container) {
        let isolators = self.isolation.isolators.iter();
        if isolators.clone().any(|isolator| isolator.needs_prior_cleanup(container)) {
            self.pending_cleanups.gone().await;
        }
        join_all(isolators.filter_map(|isolator| isolator.wait_until_ready(container))).await;
    }

    /// Waits for a permit to prepare the container.
    pub(super) async fn permit(&self, container: &Container) -> impl Sized + use<'_> {
        let Some((id, _)) = container.networks() else {
            return (None, self.preparations.acquire().await);
        };
        // CNI plugins can be slow. Only tasks that share the networks wait for them.
        let shared = self.containers().get(id).map(|known| Arc::clone(&known.network_lock));
        (Some(shared.unwrap_or_default().lock_owned().await), self.network_joins.acquire().await)
    }

    pub(super) fn prepare(&self, container: Container) -> Result<(Container, Spec), LaunchError> {
        let reject = |source| LaunchError::Isolate { isolator: "mesos", source };
        reject_unsupported(&container, &self.isolation).map_err(reject)?;
        let reject_user = |source| LaunchError::Isolate { isolator: "user", source };
        let user = self.users.of(&container).map_err(reject_user)?;
        self.isolation.isolators.iter().for_each(|isolator| isolator.register(&container));
        self.make_sandbox(&container, user.as_ref())?;
        let mut spec = Spec { user, ..specify(&container).map_err(reject)? };
        login::add_variables(&container, &mut spec);
        self.for_each_isolator(|isolator| isolator.prepare(&container, &mut spec))?;
        access::admit_to_sandbox(self.images.work_dir(), &spec).map_err(LaunchError::Sandbox)?;
        spec.oom_score = spec.oom_score.or(*DEFAULT_OOM_SCORE);
        self.catch_up(&container);
        Ok((container, spec))
    }

    fn make_sandbox(
        &self,
        container: &Container,
        owner: Option<&Credentials>,
    ) -> Result<(), LaunchError> {
        let sandbox = &container.sandbox;
        access::create_parent(self.images.work_dir(), sandbox).map_err(LaunchError::Sandbox)?;
        let created = match &container.parent {
            None if container.is_standalone => {
                let link = |host| nested_isolated::link(host, &container.id, sandbox);
                sandbox::create_with_output_files(sandbox, owner, owner)
                    .and_then(|()| container.running_parent.as_ref().map_or(Ok(()), link))
            }
            None => sandbox::create(sandbox, owner),
            Some(parent) => {
                let reject = |source| LaunchError::Isolate { isolator: "user", source };
                let parent_owner = self.users.credentials(&parent.user).map_err(reject)?;
                sandbox::create_nested(sandbox, owner, parent, parent_owner.as_ref())
            }
        };
        created.map_err(LaunchError::Sandbox)
    }
}
