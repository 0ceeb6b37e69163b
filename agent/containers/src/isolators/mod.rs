//! The isolator interface and its implementations, in folders named as in `--isolation`.

mod cgroups;
mod descriptors;
mod disk;
pub(crate) mod docker;
mod external;
mod filesystem;
pub mod gpu;
pub(crate) mod linux;
mod log_rotation;
pub mod module;
mod namespaces;
mod network;
mod posix;
pub mod registry;
pub(crate) mod volume;

use std::collections::BTreeSet;
use std::fmt;

use agent_model::allocation::Allocation;
use agent_model::exit::Limitation;
use agent_model::launch::{IsolateError, Process};
use agent_shim::container::spec::Spec;
use futures::future::BoxFuture;
use protocol::v1;

use crate::container::{Container, RunningParent};

/// What holds a container to one promise. Every method may be called again after the agent was
/// restarted, and must then lead to the same end.
pub trait Isolator: fmt::Debug + Send + Sync {
    /// Its name in logs and errors.
    fn name(&self) -> &'static str;

    /// An agent has started: removes what is left of containers that it does not know.
    fn recover(&self, _known: &BTreeSet<String>) {}

    /// Waits for what may take forever, before [`Self::prepare`], for which others may have to wait.
    fn reach(&self, _container: &Container) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Whether the container may need what another one has until [`Self::cleanup`]. It then waits for those that have ended.
    fn needs_leftovers_gone(&self, _container: &Container) -> bool {
        false
    }

    /// The container is about to be prepared, and nothing of it is there yet, not even its sandbox.
    fn announce(&self, _container: &Container) {}

    /// Before anything runs: makes what the container needs, and changes what will be run.
    fn prepare(&self, _container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// All have prepared, its URIs have been fetched, and nothing runs yet. Left out if it has neither URIs nor mounts of its own.
    fn fetched(&self, _container: &Container, _spec: &Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// A client has something run in the container as another user: changes what that may do, which `spec` has already of
    /// users and capabilities.
    fn admit(&self, _spec: &mut Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// The container's first process has started.
    fn isolate(&self, _container_id: &str, _process: Process) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Waits until the container oversteps a limit, and says which. The container is then killed.
    fn watch(&self, _container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        None
    }

    /// The same while its files are being fetched, before it runs.
    fn watch_fetching(&self, _container: &Container) -> Option<BoxFuture<'static, Limitation>> {
        None
    }

    /// The container has ended: says which limit it overstepped before, whoever watched it.
    fn overstepped(&self, _container_id: &str) -> Option<Limitation> {
        None
    }

    /// Makes what several containers share that live in this one, which has no process of its own.
    fn share(&self, _container_id: &str, _share: &Allocation) -> Result<(), IsolateError> {
        Ok(())
    }

    /// The container's resources have changed.
    fn update(&self, _container_id: &str, _share: &Allocation) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Registers a container with persistent volumes that a previous agent run launched. Must not block.
    fn adopt(&self, _container: &Container) {}

    /// Takes the persistent volumes from a container that runs which are not among its resources any more.
    fn take_volumes(&self, _container_id: &str, _host: &RunningParent) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Does for a persistent volume that comes to a container that runs what [`Self::prepare`] does for the first ones.
    fn add_volume(
        &self,
        _container_id: &str,
        _host: &RunningParent,
        _volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        Ok(())
    }

    /// The networks that the container has joined, with its addresses there.
    fn networks(&self, _container_id: &str) -> Vec<v1::NetworkInfo> {
        Vec::new()
    }

    /// Adds what it knows of the container's use.
    fn usage(
        &self,
        _container_id: &str,
        _processes: &[i32],
        _statistics: &mut v1::ResourceStatistics,
    ) {
    }

    /// The container has ended: frees what the next one may be given before [`Self::cleanup`]. It must not block.
    fn release(&self, _container_id: &str) {}

    /// The container has ended: undoes `prepare` and `isolate`.
    fn cleanup(&self, _container_id: &str) -> Result<(), IsolateError> {
        Ok(())
    }
}
