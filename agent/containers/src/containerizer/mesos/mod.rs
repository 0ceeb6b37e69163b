//! The containerizer: sequences the sandbox, isolators, fetcher and launcher.
//!
//! ```text
//!  launch ──▶ sandbox ──▶ isolators prepare ──▶ fetcher ──▶ launcher starts the shim ──▶ isolators isolate
//!  wait   ◀── exit, or a limitation reported by an isolator
//!  release ─▶ isolators free resources for immediate reuse
//!  remove ──▶ isolators clean up ──▶ runtime directory is deleted
//! ```
//!
//! The agent may crash between any two steps, so every step is idempotent.

mod anonymous_volumes;
mod client;
mod docker;
mod docker_config;
pub mod eviction;
mod group_volumes;
mod image_paths;
mod interface;
mod launch;
mod lease;
mod prepare;
mod provision;
mod resize;
mod slot;
mod validate;
mod volumes;
mod wait;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::launch::{IsolateError, Process};
use agent_shim::container::spec::ShimCommand;
use protocol::v1;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::forced_stops::ForcedStops;
use super::pending_cleanup::PendingCleanups;
use crate::container::LaunchError;
use crate::container::user::SwitchUser;
use crate::fetcher::Fetcher;
use crate::images::Images;
use crate::isolators::Isolator;
use crate::isolators::registry::Isolation;
use crate::launcher::Launcher;
use crate::replicas::Replicas;
use crate::storage::secret_resolver::SecretResolver;

/// Maximum number of containers that are prepared concurrently, and separately of those that join networks. More
/// threads would only contend.
const PREPARATIONS: usize = 32;

/// Launches containers with a sandbox, isolators, the fetcher and a launcher.
#[derive(Debug, Clone)]
pub struct MesosContainerizer {
    parts: Arc<Components>,
}

#[derive(Debug)]
struct Components {
    launcher: Arc<dyn Launcher>,
    isolation: Isolation,
    users: SwitchUser,
    secrets: Arc<dyn SecretResolver>,
    store: task_secrets::Store,
    fetcher: Fetcher,
    images: Images,
    replicas: Arc<Replicas>,
    /// The directory with the files of the leases.
    leases: std::sync::OnceLock<std::path::PathBuf>,
    preparations: Semaphore,
    network_joins: Semaphore,
    containers: Mutex<HashMap<String, TrackedContainer>>,
    forced_stops: ForcedStops,
    /// The top-level containers whose program an eviction for disk space has killed.
    disk_victims: Mutex<Vec<String>>,
    pending_cleanups: PendingCleanups,
    /// Number of containers whose cleanup failed.
    destroy_errors: AtomicU64,
}

/// In-memory state of a container. It is not needed after a restart.
#[derive(Debug, Default)]
struct TrackedContainer {
    cancelled: CancellationToken,
    share: Allocation,
    image_digest: Option<String>,
    skipped_edits: Option<task_launch::SkippedEdits>,
    /// Locked while a container that uses this container's networks is prepared.
    network_lock: Arc<tokio::sync::Mutex<()>>,
}

impl MesosContainerizer {
    pub fn new(
        launcher: Arc<dyn Launcher>,
        isolation: Isolation,
        users: SwitchUser,
        secrets: Box<dyn SecretResolver>,
        fetcher: Fetcher,
        images: Images,
    ) -> Self {
        let (containers, destroy_errors) = (Mutex::default(), AtomicU64::default());
        let [preparations, network_joins] = [(); 2].map(|()| Semaphore::new(PREPARATIONS));
        Self {
            parts: Arc::new(Components {
                launcher,
                isolation,
                users,
                secrets: secrets.into(),
                store: task_secrets::Store::default(),
                fetcher,
                replicas: Arc::new(Replicas::new(images.clone())),
                images,
                leases: std::sync::OnceLock::new(),
                preparations,
                network_joins,
                containers,
                forced_stops: ForcedStops::default(),
                disk_victims: Mutex::default(),
                pending_cleanups: PendingCleanups::default(),
                destroy_errors,
            }),
        }
    }

    /// Sets the directory with the files of the leases. Without it, no container that needs a lease starts.
    #[must_use]
    pub fn with_leases(self, directory: std::path::PathBuf) -> Self {
        self.parts.leases.get_or_init(|| directory);
        self
    }

    /// Returns the client of the masters' secrets and files, which the session must attach to.
    pub fn secret_store(&self) -> task_secrets::Store {
        self.parts.store.clone()
    }

    /// Isolates a recovered container, in case the previous agent process exited before doing so.
    pub fn isolate(&self, container_id: &str, process: Process) {
        if let Err(error) = self.parts.isolate(container_id, process) {
            tracing::warn!(
                container_id,
                error = error_chain(&error),
                "cannot isolate container; killing it"
            );
        }
    }

    /// Removes the isolators' state for unknown containers. Call it before the first launch.
    pub fn recover(&self, runtime_dir: &Path, known: &BTreeSet<String>) {
        self.parts.images.recover(runtime_dir, known);
        self.parts.replicas.recover(known);
        for isolator in &self.parts.isolation.isolators {
            isolator.recover(known);
        }
    }

    /// Starts to remove unused images before free disk space falls to `reserved_bytes`. Call it after [`Self::recover`].
    pub fn watch_disk(&self, reserved_bytes: u64) {
        tokio::spawn(self.parts.images.clone().watch_disk(reserved_bytes));
    }
}

impl Components {
    /// Calls each isolator in order, and stops at the first error.
    fn for_each_isolator(
        &self,
        mut work: impl FnMut(&dyn Isolator) -> Result<(), IsolateError>,
    ) -> Result<(), LaunchError> {
        self.isolation.isolators.iter().try_for_each(|isolator| {
            work(isolator.as_ref())
                .map_err(|source| LaunchError::Isolate { isolator: isolator.name(), source })
        })
    }

    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn containers(&self) -> MutexGuard<'_, HashMap<String, TrackedContainer>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn kill(&self, container_id: &str, grace: Duration) {
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        self.isolation.isolators.iter().for_each(|isolator| isolator.before_kill(container_id));
        self.launcher.order(container_id, ShimCommand::Kill { grace_ms });
    }

    /// Isolates the container, and kills it if its limits cannot be enforced.
    fn isolate(&self, container_id: &str, process: Process) -> Result<(), LaunchError> {
        self.for_each_isolator(|isolator| isolator.isolate(container_id, process))
            .inspect_err(|_| self.kill(container_id, Duration::ZERO))
    }

    fn usage(&self, container_id: &str) -> v1::ResourceStatistics {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut statistics =
            v1::ResourceStatistics { timestamp: now.as_secs_f64(), ..Default::default() };
        if let Some(known) = self.containers().get(container_id) {
            let memory = (known.share.mem() * 1_048_576.0) as u64;
            statistics.cpus_soft_limit = Some(known.share.cpus());
            statistics.mem_limit_bytes = Some(memory);
            statistics.mem_soft_limit_bytes = Some(memory);
        }
        let processes = self.launcher.processes(container_id);
        for isolator in &self.isolation.isolators {
            isolator.usage(container_id, &processes, &mut statistics);
        }
        self.exclude_earlier_indexes(container_id, &mut statistics);
        statistics
    }
}
