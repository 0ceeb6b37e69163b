//! Starts the nested and standalone containers that clients of the agent's API request, and removes their sandboxes.

use std::path::Path;
use std::sync::Arc;

use agent_model::launch::{IsolateError, NestedLaunch, Process};
use agent_model::{container_id, sandbox_layout};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::{Components, MesosContainerizer};
use crate::container::{LaunchError, secrets};
use crate::containerizer::nested_isolated::{self, NestedPlan};
use crate::containerizer::{Containerizer, nested};
use crate::storage::{access, sandbox};

impl MesosContainerizer {
    pub(super) fn start_client(
        &self,
        mut nested_launch: NestedLaunch,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        let this = self.clone();
        let cancelled =
            self.parts.containers().entry(nested_launch.id.clone()).or_default().cancelled.clone();
        async move {
            let parts = Arc::clone(&this.parts);
            let resolved =
                secrets::resolve_variables(&mut nested_launch.command, parts.secrets.as_ref());
            cancelled.run_until_cancelled(resolved).await.ok_or(LaunchError::Cancelled)??;
            let plan = tokio::task::spawn_blocking(move || parts.describe(nested_launch)).await;
            let plan = plan.map_err(|error| LaunchError::Sandbox(std::io::Error::other(error)))?;
            match plan.map_err(|source| LaunchError::Isolate { isolator: "mesos", source })? {
                NestedPlan::Isolated(container) => this.launch(*container).await,
                NestedPlan::Joined(..) if cancelled.is_cancelled() => Err(LaunchError::Cancelled),
                NestedPlan::Joined(nested_launch, spec) => Ok(this
                    .parts
                    .launcher
                    .launch(&nested_launch.id, *spec, nested_launch.owner, cancelled)
                    .await?),
            }
        }
        .boxed()
    }
}

impl Components {
    fn describe(&self, nested_launch: NestedLaunch) -> Result<NestedPlan, IsolateError> {
        let host = container_id::parent(&nested_launch.id).unwrap_or_default();
        let resources = self.containers().get(host).map(|host| host.share.resources.clone());
        let (resources, launcher) = (resources.unwrap_or_default(), self.launcher.as_ref());
        let mut plan = nested_isolated::describe(nested_launch, resources, launcher, &self.users)?;
        if let NestedPlan::Joined(nested_launch, spec) = &mut plan
            && nested_launch.command.user.is_some()
        {
            self.isolation
                .isolators
                .iter()
                .try_for_each(|isolator| isolator.prepare_joined(spec))?;
            access::admit_to_sandbox(self.images.work_dir(), spec).map_err(|source| {
                IsolateError::Io { doing: "cannot admit the user to the sandbox".into(), source }
            })?;
        }
        Ok(plan)
    }

    pub(super) fn remove_sandbox(
        &self,
        work_dir: &Path,
        container_id: &str,
        executor_sandbox: Option<&Path>,
    ) {
        // The container's own runtime directory may already be deleted.
        let spec_of = |id: &str| self.launcher.directory(id).read_spec().ok();
        let (linked, own) = match container_id::parent(container_id) {
            None => (None, Some(sandbox_layout::standalone(work_dir, container_id))),
            Some(host) => {
                let linked =
                    spec_of(host).map(|it| sandbox_layout::nested(&it.directory, container_id));
                let in_executor =
                    executor_sandbox.map(|it| sandbox_layout::nested(it, container_id));
                (linked, in_executor.or_else(|| nested_isolated::place(container_id, spec_of)))
            }
        };
        let descendants = own.iter().flat_map(|own| sandbox::descendants(own)).collect::<Vec<_>>();
        for directory in linked.into_iter().chain(own).chain(descendants) {
            if let Err(error) = nested::remove_sandbox(&directory) {
                tracing::warn!(container_id, %error, "cannot remove sandbox");
            }
        }
    }
}
