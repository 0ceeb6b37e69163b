//! Attaches and detaches the persistent volumes of a running container.

use std::io;
use std::sync::Arc;

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::launch::{IsolateError, VolumeOutcome};
use agent_sys::process::ProcessExt;
use futures::future::join_all;
use protocol::v1;

use super::Components;
use crate::container::{Container, LaunchError, RunningParent};
use crate::isolators::Isolator;

impl Components {
    /// See [`crate::containerizer::Containerizer::change_volumes`].
    pub(super) async fn change_volumes(
        self: Arc<Self>,
        id: String,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    ) -> Vec<VolumeOutcome> {
        let detached = self
            .with_running_container(&id, staying, |it, id, parent| it.detach_volumes(id, parent))
            .await;
        if let Err(error) = detached {
            tracing::warn!(
                container_id = id,
                error = error_chain(&error),
                "cannot detach persistent volume"
            );
        }
        let mut outcomes = Vec::new();
        for volume in new {
            let share = Allocation { resources: vec![volume.clone()], ..Allocation::default() };
            let container = Container { id: id.clone(), share, ..Container::default() };
            join_all(
                self.isolation.isolators.iter().filter_map(|it| it.wait_until_ready(&container)),
            )
            .await;
            // Its task may have been killed meanwhile, and the volume reassigned or destroyed.
            if !self.containers().get(&id).is_some_and(|it| it.share.resources.contains(&volume)) {
                continue;
            }
            let one = volume.clone();
            let add = move |it: &dyn Isolator, id: &str, parent: &RunningParent| {
                it.add_volume(id, parent, &one)
            };
            outcomes.push((
                volume,
                self.with_running_container(&id, Vec::new(), add).await.map_err(Into::into),
            ));
        }
        outcomes
    }

    /// Calls each isolator for a running container. Errors are ignored if the container has terminated, since its exit
    /// is the better explanation.
    async fn with_running_container(
        self: &Arc<Self>,
        id: &str,
        resources: Vec<v1::Resource>,
        work: impl Fn(&dyn Isolator, &str, &RunningParent) -> Result<(), IsolateError> + Send + 'static,
    ) -> Result<(), LaunchError> {
        let (parts, id) = (Arc::clone(self), id.to_owned());
        let done = tokio::task::spawn_blocking(move || {
            let directory = parts.launcher.directory(&id);
            let Some(first) = directory.started().map_err(LaunchError::Sandbox)? else {
                return Ok(());
            };
            let done = directory.read_spec().map_err(LaunchError::Sandbox).and_then(|spec| {
                let parent = RunningParent { first, spec, resources };
                parts.for_each_isolator(|isolator| work(isolator, &id, &parent))
            });
            if first.is_gone() { Ok(()) } else { done }
        });
        done.await.map_err(|error| LaunchError::Sandbox(io::Error::other(error)))?
    }
}
