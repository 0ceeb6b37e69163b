//! The containerizer interface: launches, monitors and destroys containers.

mod failed_updates;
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
use futures::future::BoxFuture;
use protocol::v1;

use crate::container::{CheckContext, Container, LaunchError};
use crate::fetcher;
use crate::images::ImageError;

/// What makes containers, runs them and ends them.
pub trait Containerizer: fmt::Debug + Send + Sync {
    /// Makes and starts a container; its first process, once that runs.
    fn launch(&self, container: Container) -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Launches a client container next to a default executor's tasks. With an `owner` connection, it is a session.
    fn launch_executor_child(
        &self,
        container: Container,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LaunchError>>;

    /// Makes and starts a container in another one.
    fn launch_guest(&self, guest: NestedLaunch)
    -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Waits until a container runs that an earlier agent process was starting. One that `has_limits` is not only held to
    /// those of what it lives in.
    fn wait_for_start(
        &self,
        container_id: &str,
        has_limits: bool,
    ) -> BoxFuture<'static, Result<Process, LaunchError>>;
    /// Waits for the end of a container that runs, whoever launched it.
    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// The same for a guest that shares its host's cgroups: only that one is held to limits.
    fn wait_for_guest(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// Ends a container: SIGTERM, and SIGKILL after the grace. One that is being launched is not
    /// started.
    fn kill(&self, container_id: &str, grace: Duration);
    /// Sends a signal to the program of a container that runs.
    fn signal(&self, container_id: &str, number: i32);
    /// What is needed to run a check beside a container that runs; nothing if it is gone.
    fn context(&self, container: &Container) -> Option<CheckContext>;
    /// An executor that has no process of its own is to have this for its tasks' containers, which
    /// are launched after.
    fn share(&self, container_id: &str, share: &Allocation);
    /// The container's resources have changed.
    fn update(&self, container_id: &str, share: &Allocation);
    /// An earlier agent process has launched this one, which has persistent volumes. It does not block.
    fn adopt(&self, container: &Container);
    /// Has a container that runs lose all persistent volumes but those `staying`, and get `new` ones; what has come of each of
    /// these, unless it is not among the container's resources any more.
    fn change_volumes(
        &self,
        container_id: &str,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    ) -> BoxFuture<'static, Vec<VolumeOutcome>>;
    /// The networks that the container has joined, with its addresses there.
    fn networks(&self, container_id: &str) -> Vec<v1::NetworkInfo>;
    /// What the container uses now.
    fn usage(&self, container_id: &str) -> v1::ResourceStatistics;
    /// A container has ended, and is about to be removed: launches from now on get what it had. It does not block.
    fn release(&self, container_id: &str);
    /// Forgets a container that has ended, and removes what it leaves but its sandbox.
    fn remove(&self, container_id: &str);
    /// Removes the sandbox of a container that has ended and was launched by a client of the agent that works here.
    fn remove_sandbox(&self, work_dir: &Path, container_id: &str, executor_sandbox: Option<&Path>);
    /// Removes all images but these and those of containers.
    fn prune_images(&self, kept: Vec<String>) -> BoxFuture<'static, Result<(), ImageError>>;
    /// Resources of which containers get no more than they are to.
    fn limited(&self) -> Vec<&'static str>;
    /// Totals since the agent started, for metrics.
    fn counts(&self) -> ContainerizerCounters;
}

/// See `Containerizer::counts`.
#[derive(Debug, Default, Clone, Copy)]
pub struct ContainerizerCounters {
    pub fetcher: fetcher::Statistics,
    /// Containers of which something could not be removed.
    pub destroy_errors: u64,
}
