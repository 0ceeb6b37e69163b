//! Starts the shim of each container, and finds it again after an agent restart.

pub mod orphans;
mod pool;
pub mod recover;
mod recycler;
pub mod shim;

use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_shim::fork_server::ForkServer;
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

/// Starts and tracks a container's processes.
pub trait Launcher: fmt::Debug + Send + Sync {
    /// Returns the container's runtime directory.
    fn directory(&self, container_id: &str) -> RuntimeDirectory;
    /// Starts the container and returns its init process. A session lasts while the peer of `owner` is open.
    /// `cancelled` ends a launch that is still queued.
    fn launch(
        &self,
        container_id: &str,
        spec: Spec,
        owner: Option<OwnedFd>,
        cancelled: CancellationToken,
    ) -> BoxFuture<'static, Result<Process, LauncherError>>;
    /// Offers a container that is about to be launched the shim that its predecessor in a slot has left, if any.
    fn pass_shim(&self, predecessor: &str, container_id: &str);
    /// Waits for a container that a previous agent process was starting.
    fn wait_for_start(
        &self,
        container_id: &str,
    ) -> BoxFuture<'static, Result<Process, LauncherError>>;
    /// Waits for the container to terminate.
    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// Sends a command to the shim, which executes it even if the agent dies.
    fn order(&self, container_id: &str, order: ShimCommand);
    /// Returns the server that forks the runners of checks and hooks.
    fn fork_server(&self) -> Arc<ForkServer>;
    /// Returns the container's PIDs.
    fn processes(&self, container_id: &str) -> Vec<i32>;
    /// Removes the runtime directory of a terminated container.
    fn remove(&self, container_id: &str) -> std::io::Result<()>;
}

/// Why a launcher could not start a container.
#[derive(Debug, thiserror::Error)]
pub enum LauncherError {
    #[error("the container was killed while its launch was queued")]
    Cancelled,
    #[error("cannot start the container's shim")]
    Shim(#[source] std::io::Error),
    /// The failure that the shim reported.
    #[error("{0}")]
    Program(String),
}
