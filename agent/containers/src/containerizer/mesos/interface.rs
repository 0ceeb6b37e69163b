//! The [`Containerizer`] interface, through which the agent's runtime reaches the components.

use std::future::ready;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::exit::Exit;
use agent_model::launch::{NestedLaunch, Process, VolumeOutcome};
use agent_shim::container::spec::ShimCommand;
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::v1;

use super::MesosContainerizer;
use crate::container::{CheckContext, Container, LaunchError};
use crate::containerizer::{Containerizer, ContainerizerCounters, nested};
use crate::images::ImageError;
use crate::replicas::Replicas;

impl Containerizer for MesosContainerizer {
    fn launch(&self, container: Container) -> BoxFuture<'static, Result<Process, LaunchError>> {
        self.start(container, None)
    }

    fn validate(&self, container: Container) -> BoxFuture<'static, Result<(), LaunchError>> {
        Arc::clone(&self.parts).validate(container).boxed()
    }

    fn launch_executor_child(
        &self,
        container: Container,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        // Checked first: any other failure deletes the sandbox.
        if container.sandbox.symlink_metadata().is_ok() {
            return ready(Err(LaunchError::SandboxExists)).boxed();
        }
        if owner.is_some()
            && let Err(source) = nested::check_joinable(&container.command, container.info.as_ref())
        {
            return ready(Err(LaunchError::Isolate { isolator: "mesos", source })).boxed();
        }
        self.start(container, owner)
    }

    fn launch_client(
        &self,
        nested_launch: NestedLaunch,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        self.start_client(nested_launch)
    }

    fn wait_for_start(
        &self,
        container_id: &str,
        has_limits: bool,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        let (parts, id) = (Arc::clone(&self.parts), container_id.to_owned());
        async move {
            let process = parts.launcher.wait_for_start(&id).await?;
            if has_limits {
                parts.isolate(&id, process)?;
            }
            Ok(process)
        }
        .boxed()
    }

    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit> {
        let parts = Arc::clone(&self.parts);
        let id = container_id.to_owned();
        async move { parts.wait(&id).await }.boxed()
    }

    fn wait_for_client(&self, container_id: &str) -> BoxFuture<'static, Exit> {
        self.parts.launcher.wait(container_id)
    }

    fn kill(&self, container_id: &str, grace: Duration) {
        if let Some(known) = self.parts.containers().get(container_id) {
            known.cancelled.cancel();
        }
        self.parts.kill(container_id, grace);
    }

    fn signal(&self, container_id: &str, number: i32) {
        self.parts.launcher.order(container_id, ShimCommand::Signal { number });
    }

    fn assign(&self, container_id: &str, assignment: task_slots::Assignment) {
        self.parts.launcher.order(container_id, ShimCommand::Assign(assignment));
    }

    fn directory(&self, container_id: &str) -> RuntimeDirectory {
        self.parts.launcher.directory(container_id)
    }

    fn context(&self, container: &Container) -> Option<CheckContext> {
        // The spec has the program's environment, including secrets and the image's variables.
        let spec = self.parts.launcher.directory(&container.id).read_spec().ok()?;
        let (environment, network) = (spec.environment, spec.network);
        Some(CheckContext {
            directory: self.parts.launcher.directory(&container.id).0,
            environment,
            fork_server: self.parts.launcher.fork_server(),
            network,
            secrets: Arc::clone(&self.parts.secrets),
            image_check: spec.image_check,
        })
    }

    fn share(&self, container_id: &str, share: &Allocation) {
        self.parts.set_share(container_id, share, |isolator| isolator.share(container_id, share));
    }

    fn update(&self, container_id: &str, share: &Allocation) {
        self.parts.set_share(container_id, share, |isolator| isolator.update(container_id, share));
    }

    fn adopt(&self, container: &Container) {
        for isolator in &self.parts.isolation.isolators {
            isolator.adopt(container);
        }
    }

    fn change_volumes(
        &self,
        container_id: &str,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    ) -> BoxFuture<'static, Vec<VolumeOutcome>> {
        Arc::clone(&self.parts).change_volumes(container_id.to_owned(), staying, new).boxed()
    }

    fn networks(&self, container_id: &str) -> Vec<v1::NetworkInfo> {
        let isolators = self.parts.isolation.isolators.iter();
        isolators.flat_map(|isolator| isolator.networks(container_id)).collect()
    }

    fn skipped_edits(&self, container_id: &str) -> Option<task_launch::SkippedEdits> {
        self.parts.containers().get(container_id)?.skipped_edits.clone()
    }

    fn image_digest(&self, container_id: &str) -> Option<String> {
        self.parts.containers().get(container_id)?.image_digest.clone()
    }

    fn usage(&self, container_id: &str) -> v1::ResourceStatistics {
        self.parts.usage(container_id)
    }

    fn replicas(&self) -> Arc<Replicas> {
        Arc::clone(&self.parts.replicas)
    }

    fn limited(&self) -> Vec<&'static str> {
        self.parts.isolation.limited()
    }

    fn prune_images(&self, kept: Vec<String>) -> BoxFuture<'static, Result<(), ImageError>> {
        let images = self.parts.images.clone();
        async move { images.prune(&kept).await }.boxed()
    }

    fn counts(&self) -> ContainerizerCounters {
        ContainerizerCounters {
            fetcher: self.parts.fetcher.statistics(),
            destroy_errors: self.parts.destroy_errors.load(Ordering::Relaxed),
        }
    }

    fn release(&self, container_id: &str) {
        self.parts.pending_cleanups.add(container_id);
        for isolator in &self.parts.isolation.isolators {
            isolator.release(container_id);
        }
    }

    fn remove(&self, container_id: &str) {
        for isolator in &self.parts.isolation.isolators {
            if let Err(error) = isolator.cleanup(container_id) {
                let (isolator, error) = (isolator.name(), error_chain(&error));
                tracing::warn!(container_id, isolator, error, "cannot clean up container");
                self.parts.destroy_errors.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.parts.pending_cleanups.remove(container_id);
        if let Err(error) = self.parts.launcher.remove(container_id) {
            tracing::warn!(container_id, %error, "cannot remove container runtime directory");
            self.parts.destroy_errors.fetch_add(1, Ordering::Relaxed);
        }
        self.parts.replicas.release(container_id);
        self.parts.images.release(container_id);
        self.parts.containers().remove(container_id);
        self.parts.forced_stops.remove(container_id);
    }

    fn remove_sandbox(&self, work_dir: &Path, container_id: &str, executor_sandbox: Option<&Path>) {
        self.parts.remove_sandbox(work_dir, container_id, executor_sandbox);
    }
}
