//! The containerizer interface: launches, monitors and destroys containers.

mod forced_stops;
pub mod hooks;
pub mod launch_gate;
pub mod mesos;
pub mod nested;
pub mod nested_isolated;
mod pending_cleanup;
mod unsupported;

use std::fmt;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::exit::Exit;
use agent_model::launch::{NestedLaunch, Process, VolumeOutcome};
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::future::BoxFuture;
use protocol::v1;

use crate::container::{CheckContext, Container, LaunchError};
use crate::fetcher;
use crate::images::ImageError;

/// Launches, monitors and destroys containers.
pub trait Containerizer: fmt::Debug + Send + Sync {
    /// Launches a container, and returns its init process.
    fn launch(&self, container: Container) -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Pulls a container's images, and fails if its launch would be rejected. Creates nothing else.
    fn validate(&self, container: Container) -> BoxFuture<'static, Result<(), LaunchError>>;
    /// Launches a client container next to a default executor's tasks. With an `owner` connection, it is a session.
    fn launch_executor_child(
        &self,
        container: Container,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LaunchError>>;

    /// Launches a nested container.
    fn launch_client(
        &self,
        nested_launch: NestedLaunch,
    ) -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Waits for a container that a previous agent process was starting. `has_limits` is true if it has limits besides
    /// its parent's.
    fn wait_for_start(
        &self,
        container_id: &str,
        has_limits: bool,
    ) -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Waits for a running container to terminate, even if a previous agent process launched it.
    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// Waits for a nested container that shares its parent's cgroups. Only the parent's limits are monitored.
    fn wait_for_client(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// Sends SIGTERM, and SIGKILL after the grace period. Cancels a launch in progress.
    fn kill(&self, container_id: &str, grace: Duration);
    /// Sends a signal to the program of a running container.
    fn signal(&self, container_id: &str, number: i32);
    /// Queues further indexes in a task slot, or closes it.
    fn assign(&self, container_id: &str, assignment: task_slots::Assignment);
    /// Returns a container's runtime directory.
    fn directory(&self, container_id: &str) -> RuntimeDirectory;
    /// Returns the context for running checks in a container, or `None` if it has terminated.
    fn context(&self, container: &Container) -> Option<CheckContext>;
    /// Sets the resources of an emulated executor, before its tasks' containers are launched.
    fn share(&self, container_id: &str, share: &Allocation);
    /// Updates the container's resources.
    fn update(&self, container_id: &str, share: &Allocation);
    /// Recovers a container with persistent volumes that a previous agent process launched. Does not block.
    fn adopt(&self, container: &Container);
    /// Detaches all persistent volumes except `staying`, and attaches `new`. Returns the outcome for each new volume
    /// that is still among the container's resources.
    fn change_volumes(
        &self,
        container_id: &str,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    ) -> BoxFuture<'static, Vec<VolumeOutcome>>;
    /// Returns the container's networks with its addresses.
    fn networks(&self, container_id: &str) -> Vec<v1::NetworkInfo>;
    /// Returns the digest that the tag of a started container's image resolved to, if it came from a registry.
    fn image_digest(&self, container_id: &str) -> Option<String>;
    /// Describes the uploaded edits that a started container's volumes have not received.
    fn skipped_edits(&self, container_id: &str) -> Option<task_launch::SkippedEdits>;
    /// Returns the containers that outlast their tasks.
    fn replicas(&self) -> std::sync::Arc<crate::replicas::Replicas>;
    /// Returns the container's current resource usage.
    fn usage(&self, container_id: &str) -> v1::ResourceStatistics;
    /// Releases the resources of a terminated container for new launches, ahead of its removal. Does not block.
    fn release(&self, container_id: &str);
    /// Cleans up a terminated container, except for its sandbox.
    fn remove(&self, container_id: &str);
    /// Removes the sandbox of a terminated nested or standalone container.
    fn remove_sandbox(&self, work_dir: &Path, container_id: &str, executor_sandbox: Option<&Path>);
    /// Removes all images except `kept` and those in use.
    fn prune_images(&self, kept: Vec<String>) -> BoxFuture<'static, Result<(), ImageError>>;
    /// Returns the names of the resources whose limits are enforced.
    fn limited(&self) -> Vec<&'static str>;
    /// Returns totals since the agent started, for metrics.
    fn counts(&self) -> ContainerizerCounters;
}

/// Totals since the agent started.
#[derive(Debug, Default, Clone, Copy)]
pub struct ContainerizerCounters {
    pub fetcher: fetcher::Statistics,
    /// Number of containers whose cleanup failed.
    pub destroy_errors: u64,
}
