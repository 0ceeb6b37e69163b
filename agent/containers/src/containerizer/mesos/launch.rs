//! The launch sequence of a container with its own sandbox and namespaces.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use agent_model::launch::Process;
use agent_shim::container::spec::Streams;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::MesosContainerizer;
use crate::container::{Container, LaunchError};
use crate::containerizer::launch_gate::LAUNCHES;

impl MesosContainerizer {
    /// Provisions, isolates and starts a container. With an `owner` connection, it is a session.
    pub(super) fn start(
        &self,
        container: Container,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        let parts = Arc::clone(&self.parts);
        // An earlier container may have had the same id.
        parts.forced_stops.remove(&container.id);
        let cancelled = {
            let mut containers = parts.containers();
            let tracked = containers.entry(container.id.clone()).or_default();
            tracked.share.clone_from(&container.share);
            tracked.cancelled.clone()
        };
        async move {
            // Before anything is created for it, which would add to the shortage.
            if let Some(cause) = parts.isolation.disk_gate.shortage(&container.sandbox) {
                return Err(LaunchError::DiskFull(cause));
            }
            let container = tokio::select! {
                container = parts.complete(container) => container?,
                () = cancelled.cancelled() => return Err(LaunchError::Cancelled),
            };
            let admitted = async {
                parts.wait_until_ready(&container).await;
                (LAUNCHES.pass(&container.id).await, parts.permit(&container).await)
            };
            let (_passage, permit) = tokio::select! {
                biased;
                () = cancelled.cancelled() => return Err(LaunchError::Cancelled),
                admitted = admitted => admitted,
            };
            let (container, mut spec) = {
                let _permit = permit;
                let parts = Arc::clone(&parts);
                let prepared = tokio::task::spawn_blocking(move || parts.prepare(container));
                prepared
                    .await
                    .map_err(|error| LaunchError::Sandbox(std::io::Error::other(error)))??
            };
            let copied = parts.copy_images(&spec, &cancelled).await;
            if cancelled.is_cancelled() {
                return Err(LaunchError::Cancelled);
            }
            copied?;
            parts.create_anonymous_volumes(&container, &mut spec)?;
            parts.seed_persistent_volumes(&container, &spec)?;
            let fetched = parts.fetch(&container, spec.user.as_ref(), &cancelled).await;
            if cancelled.is_cancelled() {
                return Err(LaunchError::Cancelled);
            }
            fetched?;
            super::group_volumes::report_skipped_edits(&container, &spec);
            parts.post_fetch(&container, &spec)?;
            super::docker::load_env_files(&container, &mut spec)?;
            if owner.is_some() {
                let terminal = spec.streams.and_then(|streams| streams.terminal);
                spec.streams = Some(Streams { terminal, is_session: true, has_no_input: false });
            }
            super::slot::set_value(&container, &mut spec)?;
            spec.is_slot = container.message.may_be_slot && parts.allows_slot(&container, &spec);
            spec.may_leave_slot = spec.may_leave_slot && parts.allows_slot(&container, &spec);
            if let Some(predecessor) = container.predecessor() {
                parts.launcher.pass_shim(predecessor, &container.id);
            }
            spec.lease = parts.await_lease(&container, &cancelled).await?;
            let process = parts.launcher.launch(&container.id, spec, owner, cancelled).await?;
            parts.isolate(&container.id, process)?;
            Ok(process)
        }
        .boxed()
    }
}
