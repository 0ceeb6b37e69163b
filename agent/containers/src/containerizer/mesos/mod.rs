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
mod docker;
mod docker_config;
pub mod eviction;
mod group_volumes;
mod image_paths;
mod launch;
mod provision;
mod resize;
mod slot;
mod validate;
mod volumes;
mod wait;

use std::collections::{BTreeSet, HashMap};
use std::future::ready;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_model::allocation::Allocation;
use agent_model::error_text::error_chain;
use agent_model::exit::Exit;
use agent_model::launch::{IsolateError, NestedLaunch, Process, VolumeOutcome};
use agent_model::{container_id, sandbox_layout};
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::impersonate::Credentials;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use protocol::v1;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::forced_stops::ForcedStops;
use super::nested_isolated::{self, NestedPlan};
use super::pending_cleanup::PendingCleanups;
use super::unsupported::reject_unsupported;
use super::{Containerizer, ContainerizerCounters, nested};
use crate::container::base_spec::{DEFAULT_OOM_SCORE, specify};
use crate::container::user::SwitchUser;
use crate::container::{CheckContext, Container, LaunchError, login, secrets};
use crate::fetcher::Fetcher;
use crate::images::{ImageError, Images};
use crate::isolators::Isolator;
use crate::isolators::registry::Isolation;
use crate::launcher::Launcher;
use crate::replicas::Replicas;
use crate::storage::sandbox;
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
        mut nested_launch: NestedLaunch,
    ) -> BoxFuture<'static, Result<Process, LaunchError>> {
        let this = self.clone();
        let cancelled =
            self.parts.containers().entry(nested_launch.id.clone()).or_default().cancelled.clone();
        async move {
            let parts = Arc::clone(&this.parts);
            let resolved =
                secrets::resolve_variables(&mut nested_launch.command, parts.secrets.as_ref());
            cancelled.run_until_cancelled(resolved).await.ok_or(LaunchError::Cancelled)??;
            let plan = tokio::task::spawn_blocking(move || parts.describe(nested_launch)).await;
            let plan = plan.map_err(|error| LaunchError::Sandbox(std::io::Error::other(error)))?;
            match plan.map_err(|source| LaunchError::Isolate { isolator: "mesos", source })? {
                NestedPlan::Isolated(container) => this.launch(*container).await,
                NestedPlan::Joined(..) if cancelled.is_cancelled() => Err(LaunchError::Cancelled),
                NestedPlan::Joined(nested_launch, spec) => Ok(this
                    .parts
                    .launcher
                    .launch(&nested_launch.id, *spec, nested_launch.owner, cancelled)
                    .await?),
            }
        }
        .boxed()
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
        let beside = self.parts.launcher.beside(&container.id);
        let (environment, network) = (spec.environment, spec.network);
        Some(CheckContext {
            directory: self.parts.launcher.directory(&container.id).0,
            environment,
            beside,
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
        // The container's own runtime directory may already be deleted.
        let spec_of = |id: &str| self.parts.launcher.directory(id).read_spec().ok();
        let (linked, own) = match container_id::parent(container_id) {
            None => (None, Some(sandbox_layout::standalone(work_dir, container_id))),
            Some(host) => {
                let linked =
                    spec_of(host).map(|it| sandbox_layout::nested(&it.directory, container_id));
                let in_executor =
                    executor_sandbox.map(|it| sandbox_layout::nested(it, container_id));
                (linked, in_executor.or_else(|| nested_isolated::place(container_id, spec_of)))
            }
        };
        let descendants = own.iter().flat_map(|own| sandbox::descendants(own)).collect::<Vec<_>>();
        for directory in linked.into_iter().chain(own).chain(descendants) {
            if let Err(error) = nested::remove_sandbox(&directory) {
                tracing::warn!(container_id, %error, "cannot remove sandbox");
            }
        }
    }
}

impl Components {
    async fn wait_until_ready(&self, container: &Container) {
        let isolators = self.isolation.isolators.iter();
        if isolators.clone().any(|isolator| isolator.needs_prior_cleanup(container)) {
            self.pending_cleanups.gone().await;
        }
        join_all(isolators.filter_map(|isolator| isolator.wait_until_ready(container))).await;
    }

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

    /// Waits for a permit to prepare the container.
    async fn permit(&self, container: &Container) -> impl Sized + use<'_> {
        let Some((id, _)) = container.networks() else {
            return (None, self.preparations.acquire().await);
        };
        // CNI plugins can be slow. Only tasks that share the networks wait for them.
        let shared = self.containers().get(id).map(|known| Arc::clone(&known.network_lock));
        (Some(shared.unwrap_or_default().lock_owned().await), self.network_joins.acquire().await)
    }

    fn describe(&self, nested_launch: NestedLaunch) -> Result<NestedPlan, IsolateError> {
        let host = container_id::parent(&nested_launch.id).unwrap_or_default();
        let resources = self.containers().get(host).map(|host| host.share.resources.clone());
        let (resources, launcher) = (resources.unwrap_or_default(), self.launcher.as_ref());
        let mut plan = nested_isolated::describe(nested_launch, resources, launcher, &self.users)?;
        if let NestedPlan::Joined(nested_launch, spec) = &mut plan
            && nested_launch.command.user.is_some()
        {
            self.isolation
                .isolators
                .iter()
                .try_for_each(|isolator| isolator.prepare_joined(spec))?;
        }
        Ok(plan)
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

    fn prepare(&self, container: Container) -> Result<(Container, Spec), LaunchError> {
        let reject = |source| LaunchError::Isolate { isolator: "mesos", source };
        reject_unsupported(&container, &self.isolation).map_err(reject)?;
        let reject_user = |source| LaunchError::Isolate { isolator: "user", source };
        let user = self.users.of(&container).map_err(reject_user)?;
        self.isolation.isolators.iter().for_each(|isolator| isolator.register(&container));
        self.make_sandbox(&container, user.as_ref())?;
        let mut spec = Spec { user, ..specify(&container).map_err(reject)? };
        login::add_variables(&container, &mut spec);
        self.for_each_isolator(|isolator| isolator.prepare(&container, &mut spec))?;
        spec.oom_score = spec.oom_score.or(*DEFAULT_OOM_SCORE);
        self.catch_up(&container);
        Ok((container, spec))
    }

    fn make_sandbox(
        &self,
        container: &Container,
        owner: Option<&Credentials>,
    ) -> Result<(), LaunchError> {
        let sandbox = &container.sandbox;
        let created = match &container.parent {
            None if container.is_standalone => {
                let link = |host| nested_isolated::link(host, &container.id, sandbox);
                sandbox::create_with_output_files(sandbox, owner, owner)
                    .and_then(|()| container.running_parent.as_ref().map_or(Ok(()), link))
            }
            None => sandbox::create(sandbox, owner),
            Some(parent) => {
                let reject = |source| LaunchError::Isolate { isolator: "user", source };
                let parent_owner = self.users.credentials(&parent.user).map_err(reject)?;
                sandbox::create_nested(sandbox, owner, parent, parent_owner.as_ref())
            }
        };
        created.map_err(LaunchError::Sandbox)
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
