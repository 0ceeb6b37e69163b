//! The isolator interface and its implementations, in folders named as in `--isolation`.

mod cgroups;
mod descriptors;
pub(crate) mod disk;
pub mod disk_gate;
pub(crate) mod docker;
mod external;
mod filesystem;
pub mod gpu;
pub mod kernel_support;
pub(crate) mod linux;
mod log_rotation;
pub mod module;
mod namespaces;
mod network;
mod posix;
pub mod registry;
pub(crate) mod reservations;
mod stored_log;
pub(crate) mod volume;

use std::collections::BTreeSet;
use std::fmt;

use agent_model::allocation::Allocation;
use agent_model::exit::Limitation;
use agent_model::launch::{IsolateError, Process};
use agent_shim::container::spec::Spec;
use futures::future::BoxFuture;
use protocol::v1;

pub use self::cgroups::docker_limits::has_explicit_weight;
pub use self::disk::scanner::Freshness;
pub use self::linux::seccomp::{default_seccomp_profile_error, seccomp_profile_errors};
pub use self::network::cluster_dns::Resolver;
pub use self::network::helper::network_helper_main;
pub use self::stored_log::LogStore;
use crate::container::{Container, RunningParent};

/// Enforces one limit or namespace. Every method must be idempotent, because it may be called again after an agent
/// restart.
pub trait Isolator: fmt::Debug + Send + Sync {
    /// Returns its name for logs and errors.
    fn name(&self) -> &'static str;

    /// Returns whether a container may run further indexes, each in a new sandbox, without any call of these methods.
    fn allows_slots(&self) -> bool {
        true
    }

    /// Removes the state of containers that are not `known`, at agent startup.
    fn recover(&self, _known: &BTreeSet<String>) {}

    /// Waits for disks that may be unresponsive. It runs before [`Self::prepare`], which would block other launches.
    fn wait_until_ready(&self, _container: &Container) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Returns whether the container may need a resource that another holds until [`Self::cleanup`]. Its launch then
    /// waits for pending cleanups.
    fn needs_prior_cleanup(&self, _container: &Container) -> bool {
        false
    }

    /// Registers a container before anything is created for it, including its sandbox.
    fn register(&self, _container: &Container) {}

    /// Lists what it denies to every container.
    fn denied(&self) -> Vec<task_preparation::Permission> {
        Vec::new()
    }

    /// Rejects what [`Self::prepare`] would, as far as that is known without changing the host. The spec is discarded.
    fn validate(&self, _container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Creates what the container needs and extends its spec, before it starts.
    fn prepare(&self, _container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Runs after all isolators have prepared and the URIs are fetched. Skipped for containers with neither URIs nor a
    /// mount namespace.
    fn post_fetch(&self, _container: &Container, _spec: &Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Adjusts the spec of a nested container that joins its parent as another user. The user and capabilities are
    /// already set.
    fn prepare_joined(&self, _spec: &mut Spec) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Runs after the container's init process has started.
    fn isolate(&self, _container_id: &str, _process: Process) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Runs before the container receives the signal that terminates it.
    fn before_kill(&self, _container_id: &str) {}

    /// Waits until the container exceeds a limit. The container is then killed.
    fn watch(&self, _container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        None
    }

    /// Waits until the container exceeds a limit while its URIs are being fetched.
    fn watch_fetching(&self, _container: &Container) -> Option<BoxFuture<'static, Limitation>> {
        None
    }

    /// Returns the limit that a terminated container exceeded, even if no watch observed it.
    fn exceeded_limit(&self, _container_id: &str) -> Option<Limitation> {
        None
    }

    /// Returns a likely cause of a terminated container's failure, other than a limit for which it is killed.
    fn explain_failure(&self, container_id: &str) -> Option<String> {
        self.explain_lost_process(container_id)
    }

    /// Returns why the kernel has killed a process of a container that was within its limits.
    fn explain_lost_process(&self, _container_id: &str) -> Option<String> {
        None
    }

    /// Creates or resizes what the tasks of a default executor share. The executor has no process of its own.
    fn share(&self, _container_id: &str, _share: &Allocation) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Applies the container's new resources.
    fn update(&self, _container_id: &str, _share: &Allocation) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Registers a container with persistent volumes that a previous agent run launched. Must not block.
    fn adopt(&self, _container: &Container) {}

    /// Detaches the persistent volumes that are no longer among a running container's resources.
    fn detach_volumes(
        &self,
        _container_id: &str,
        _container: &RunningParent,
    ) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Attaches a persistent volume to a running container.
    fn add_volume(
        &self,
        _container_id: &str,
        _container: &RunningParent,
        _volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        Ok(())
    }

    /// Returns the container's networks with its addresses.
    fn networks(&self, _container_id: &str) -> Vec<v1::NetworkInfo> {
        Vec::new()
    }

    /// Adds this isolator's usage statistics.
    fn usage(
        &self,
        _container_id: &str,
        _processes: &[i32],
        _statistics: &mut v1::ResourceStatistics,
    ) {
    }

    /// Frees a terminated container's resources for reuse, ahead of [`Self::cleanup`]. Must not block.
    fn release(&self, _container_id: &str) {}

    /// Undoes `prepare` and `isolate` for a terminated container.
    fn cleanup(&self, _container_id: &str) -> Result<(), IsolateError> {
        Ok(())
    }
}
