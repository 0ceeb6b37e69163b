//! Starts the shim of each container, and finds it again after an agent restart.

pub mod orphans;
pub mod recover;
pub mod shim;

use std::ffi::OsString;
use std::fmt;
use std::os::fd::OwnedFd;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::future::BoxFuture;

/// What starts a container's processes and keeps them together.
pub trait Launcher: fmt::Debug + Send + Sync {
    /// Where it keeps what it knows of a container.
    fn directory(&self, container_id: &str) -> RuntimeDirectory;
    /// Starts the container; its first process, once that runs. A session belongs to who holds the other end of
    /// `owner`.
    fn launch(
        &self,
        container_id: &str,
        spec: Spec,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LauncherError>>;
    /// Waits until a container runs that an earlier agent process was starting.
    fn wait_for_start(
        &self,
        container_id: &str,
    ) -> BoxFuture<'static, Result<Process, LauncherError>>;
    /// Waits for the container's end.
    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit>;
    /// Tells its shim to do something, which that does even if the agent dies meanwhile.
    fn order(&self, container_id: &str, order: ShimCommand);
    /// The words before a command that is to run in the container, beside its program.
    fn beside(&self, container_id: &str) -> Vec<OsString>;
    /// Its processes.
    fn processes(&self, container_id: &str) -> Vec<i32>;
    /// Removes what is left of a container that has ended.
    fn remove(&self, container_id: &str) -> std::io::Result<()>;
}

/// Why a launcher could not start a container.
#[derive(Debug, thiserror::Error)]
pub enum LauncherError {
    #[error("cannot start the container's shim")]
    Shim(#[source] std::io::Error),
    /// The failure that the shim reported.
    #[error("{0}")]
    Program(String),
}
