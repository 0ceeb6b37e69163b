//! Isolator `disk/du`: periodically measures sandboxes and persistent volumes, and optionally kills containers that
//! exceed their quota.

mod scan;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::container_id;
use agent_model::exit::{Limitation, LimitedResource};
use agent_model::launch::IsolateError;
use agent_model::volume::Volume;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::disk_queue::{Queue, run_queued};
use agent_sys::du::DiskUsage;
use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use protocol::v1;
use protocol::v1::resource::disk_info::source::Type;

use self::scan::Scan;
use super::scanner::DiskScanner;
use crate::container::Container;
use crate::isolators::Isolator;
use crate::storage::volume_paths::VolumePath;

const MEBIBYTE: u64 = 1 << 20;
/// Relative path from a task's sandbox to its default executor's.
const EXECUTOR: &str = "../..";
/// Scan interval while URIs are being fetched.
const FETCHING_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(crate) struct Disk {
    runtime_dir: PathBuf,
    work_dir: PathBuf,
    interval: Duration,
    is_enforced: bool,
    /// Whether DOCKER containers are only measured.
    ignores_docker: bool,
    scanner: Arc<DiskScanner>,
    containers: Arc<Mutex<HashMap<String, TrackedContainer>>>,
}

/// In-memory disk state of a container. After an agent restart it is reported and measured again.
#[derive(Debug, Default)]
struct TrackedContainer {
    share: Allocation,
    /// Bytes at the last scan, by the paths of [`quotas`]. The writable image layer counts towards the sandbox.
    used: BTreeMap<PathBuf, u64>,
    /// For a default executor: the bytes left by terminated tasks, by the last part of their container ids. A value
    /// never grows, because later writes are by other tasks.
    left: BTreeMap<String, u64>,
    growth: QuotaGrowth,
    /// A client container under a default executor. It counts towards the executor's quota and adds nothing to it.
    is_client: bool,
}

/// Cumulative quota that new tasks have added to a container. It never decreases.
#[derive(Debug, Default, Clone, Copy)]
struct QuotaGrowth {
    /// Total growth of the sandbox quota.
    bytes: u64,
    /// Number of updates for tasks without a quota.
    unlimited: u64,
}

/// The kind of a path in [`Disk::quotas`].
#[derive(Debug, Clone, Copy)]
enum Kind {
    Sandbox,
    Group,
    Volume,
}

impl Kind {
    fn of(path: &Path) -> Self {
        match path.to_str() {
            Some("") => Self::Sandbox,
            Some(EXECUTOR) => Self::Group,
            _ => Self::Volume,
        }
    }
}

/// The disk quota of one directory.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct Quota {
    pub(crate) bytes: u64,
    /// Set for a persistent volume.
    pub(crate) disk: Option<v1::resource::DiskInfo>,
}

impl Quota {
    /// Returns the root of its disk, unless that is the work directory's.
    fn other_disk(&self) -> Option<PathBuf> {
        let source = self.disk.as_ref()?.source.as_ref()?;
        let path = source.path.as_ref().and_then(|path| path.root.as_ref());
        path.or(source.mount.as_ref().and_then(|mount| mount.root.as_ref())).map(PathBuf::from)
    }

    /// Returns whether the volume is a MOUNT disk, which its size already limits.
    pub(crate) fn is_whole_disk(&self) -> bool {
        let source = self.disk.as_ref().and_then(|disk| disk.source.as_ref());
        source.is_some_and(|source| source.r#type() == Type::Mount)
    }

    pub(crate) fn into_statistics(self, used: Option<u64>) -> v1::DiskStatistics {
        let disk = self.disk.unwrap_or_default();
        v1::DiskStatistics {
            source: disk.source,
            persistence: disk.persistence,
            limit_bytes: Some(self.bytes),
            used_bytes: used,
        }
    }
}

impl Disk {
    pub(crate) fn new(
        runtime_dir: PathBuf,
        work_dir: PathBuf,
        interval: Duration,
        is_enforced: bool,
    ) -> Self {
        Self {
            runtime_dir,
            work_dir,
            interval,
            is_enforced,
            ignores_docker: false,
            scanner: Arc::default(),
            containers: Arc::default(),
        }
    }

    pub(crate) fn with_scanner(self, scanner: Arc<DiskScanner>) -> Self {
        Self { scanner, ..self }
    }

    pub(crate) fn ignoring_docker(self, ignores_docker: bool) -> Self {
        Self { ignores_docker, ..self }
    }

    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn containers(&self) -> MutexGuard<'_, HashMap<String, TrackedContainer>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_share(&self, container_id: &str, share: &Allocation) {
        let bytes = |share: &Allocation| {
            quotas(&share.resources, &self.work_dir).get(Path::new("")).map(|it| it.bytes)
        };
        let (mut containers, new) = (self.containers(), bytes(share));
        let tracked = containers.entry(container_id.to_owned()).or_default();
        let more = new.unwrap_or(0).saturating_sub(bytes(&tracked.share).unwrap_or(0));
        tracked.growth.bytes = tracked.growth.bytes.saturating_add(more);
        tracked.share.clone_from(share);
        if !tracked.is_client
            && let Some(parent) = parent_of(&mut containers, container_id)
        {
            parent.growth.unlimited += u64::from(new.is_none());
        }
    }

    /// Returns the growth of the top-level container, which receives the tasks.
    fn growth(&self, container_id: &str) -> QuotaGrowth {
        let outermost = container_id::outermost(container_id);
        self.containers().get(outermost).map_or_default(|it| it.growth)
    }

    /// Returns the current limit of a directory whose quota was read at growth `then`, or `None` if unlimited. Tasks
    /// that arrived since may have written to it, so their quotas are added.
    fn limit(
        &self,
        container_id: &str,
        path: &Path,
        quota: &Quota,
        then: QuotaGrowth,
    ) -> Option<u64> {
        let now = self.growth(container_id);
        let more = match Kind::of(path) {
            _ if !self.is_enforced || quota.is_whole_disk() => return None,
            Kind::Group if now.unlimited > then.unlimited => return None,
            Kind::Sandbox if container_id::parent(container_id).is_some() => 0,
            Kind::Sandbox | Kind::Group => now.bytes.saturating_sub(then.bytes),
            Kind::Volume => 0,
        };
        Some(quota.bytes.saturating_add(more))
    }

    /// Returns the quotas to check for a container. A default executor has no process to watch, so its first task also
    /// checks the executor's own volumes.
    fn quotas(&self, container_id: &str) -> BTreeMap<PathBuf, Quota> {
        let containers = self.containers();
        let of = |tracked: &TrackedContainer| quotas(&tracked.share.resources, &self.work_dir);
        let own = containers.get(container_id).map_or_default(of);
        let parent = container_id::parent(container_id);
        let executor = parent.and_then(|id| containers.get(id)).filter(|it| it.used.is_empty());
        let Some(executor) = executor else { return own };
        let tasks = || {
            containers.iter().filter(|(id, it)| !it.is_client && container_id::parent(id) == parent)
        };
        let is_client = containers.get(container_id).is_some_and(|it| it.is_client);
        if is_client || tasks().any(|(id, _)| id.as_str() < container_id) {
            return own;
        }
        let mut all = of(executor);
        let total = all.remove(Path::new(""));
        let of_tasks = tasks().map(|(_, tracked)| Some(of(tracked).get(Path::new(""))?.bytes));
        // The executor's sandbox contains the shared files and all task sandboxes.
        if let (Some(total), Some(of_tasks)) = (total, of_tasks.sum::<Option<u64>>())
            && total.bytes > of_tasks
        {
            all.insert(EXECUTOR.into(), total);
        }
        for path in tasks().flat_map(|(_, tracked)| of(tracked).into_keys()) {
            all.remove(&path);
        }
        all.extend(own);
        all
    }

    /// Scans periodically until a quota is exceeded. Other disks are scanned separately, because they may be
    /// unresponsive.
    fn scan_periodically(
        &self,
        container_id: &str,
        sandbox: &Path,
        interval: Duration,
    ) -> BoxFuture<'static, Limitation> {
        let scans = [false, true].map(|is_other_disk| {
            let (this, id, sandbox) = (self.clone(), container_id.to_owned(), sandbox.to_owned());
            async move {
                loop {
                    if let Some(limitation) =
                        this.scan_when_queued(&id, &sandbox, is_other_disk).await
                    {
                        return limitation;
                    }
                    tokio::time::sleep(interval).await;
                }
            }
            .boxed()
        });
        select_all(scans).map(|(limitation, ..)| limitation).boxed()
    }

    /// Runs one scan. Concurrency per disk is limited, because a scan holds a descriptor per directory level. A failed
    /// scan reports nothing.
    async fn scan_when_queued(
        &self,
        id: &str,
        sandbox: &Path,
        is_other_disk: bool,
    ) -> Option<Limitation> {
        let growth = self.growth(id);
        let mut quotas = self.quotas(id);
        quotas.retain(|_, quota| quota.other_disk().is_some() == is_other_disk);
        if is_other_disk && quotas.is_empty() {
            return None;
        }
        let permits =
            Queue::Usage(quotas.values().filter_map(Quota::other_disk).collect()).permits();
        let of_sandbox = (!is_other_disk).then(|| (PathBuf::new(), quotas.remove(Path::new(""))));
        let volumes = quotas.into_iter().map(|(path, quota)| (path, Some(quota)));
        let paths = of_sandbox.into_iter().chain(volumes).collect();
        let (this, id, sandbox) = (self.clone(), id.to_owned(), sandbox.to_owned());
        run_queued(permits, move || this.scan(&id, &sandbox, paths, growth)).await?
    }

    /// Measures the directories once, and returns the first enforced quota that is exceeded.
    fn scan(
        &self,
        container_id: &str,
        sandbox: &Path,
        paths: Vec<(PathBuf, Option<Quota>)>,
        growth: QuotaGrowth,
    ) -> Option<Limitation> {
        let is_shared = paths.iter().any(|(path, _)| !path.as_os_str().is_empty());
        let scan = Scan::new(self, container_id, sandbox, is_shared);
        let all: Vec<_> = paths.iter().map(|(path, _)| scan.at(path)).collect();
        paths.into_iter().zip(all).find_map(|((path, quota), counted)| {
            // A volume may not exist yet, and a sandbox may be deleted.
            let log = |error: &_| tracing::debug!(container_id, ?path, %error, "cannot measure disk usage");
            let measured = scan.measure(counted).inspect_err(log).ok()?;
            if let Some(tracked) = self.containers().get_mut(container_id) {
                tracked.used.insert(path.clone(), measured.bytes);
            }
            exceeded(self.limit(container_id, &path, &quota?, growth)?, &measured)
        })
    }
}

impl Isolator for Disk {
    fn name(&self) -> &'static str {
        "disk/du"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    /// Registers the container early: a sandbox without a known container counts as left by a terminated task.
    fn register(&self, container: &Container) {
        let is_client = container.parent.as_ref().is_some_and(|it| it.task_id.is_none());
        self.containers().entry(container.id.clone()).or_default().is_client = is_client;
        self.set_share(&container.id, &container.share);
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.set_share(container_id, share);
        Ok(())
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        let directory = RuntimeDirectory(self.runtime_dir.join(container_id));
        let spec = directory.read_spec().ok()?;
        if spec.docker.is_none() {
            return Some(self.scan_periodically(container_id, &spec.directory, self.interval));
        }
        let this = Self { is_enforced: self.is_enforced && !self.ignores_docker, ..self.clone() };
        let explain = |it: Limitation| Limitation {
            message: format!("{} (see the agent's --docker-ignore-disk-quota)", it.message),
            ..it
        };
        Some(
            this.scan_periodically(container_id, &spec.directory, self.interval)
                .map(explain)
                .boxed(),
        )
    }

    fn watch_fetching(&self, container: &Container) -> Option<BoxFuture<'static, Limitation>> {
        let is_ignored = self.ignores_docker && container.is_docker();
        (!is_ignored)
            .then(|| self.scan_periodically(&container.id, &container.sandbox, FETCHING_INTERVAL))
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let containers = self.containers();
        let Some(tracked) = containers.get(container_id) else { return };
        // The usage of a default executor comes from the scans of its tasks.
        let (is_executor, this) = (tracked.used.is_empty(), Some(container_id));
        let is_scanned = |id| if is_executor { container_id::parent(id) } else { Some(id) } == this;
        let used = |path: &Path| {
            let scanned = containers.iter().filter(|(id, _)| is_scanned(id));
            scanned.filter_map(|(_, it)| it.used.get(path).copied()).collect::<Vec<_>>()
        };
        statistics.disk_used_bytes = used(Path::new("")).into_iter().reduce(|sum, it| sum + it);
        for (path, quota) in quotas(&tracked.share.resources, &self.work_dir) {
            let used = if quota.disk.is_some() {
                used(&path).into_iter().max()
            } else {
                statistics.disk_limit_bytes = Some(quota.bytes);
                statistics.disk_used_bytes
            };
            statistics.disk_statistics.push(quota.into_statistics(used));
        }
    }

    fn release(&self, container_id: &str) {
        let mut containers = self.containers();
        containers.remove(container_id);
        // After a restart, a scan may have run before all tasks were registered.
        if let Some(parent) = parent_of(&mut containers, container_id) {
            parent.left.remove(container_id::own(container_id));
        }
    }
}

fn parent_of<'a>(
    containers: &'a mut HashMap<String, TrackedContainer>,
    id: &str,
) -> Option<&'a mut TrackedContainer> {
    containers.get_mut(container_id::parent(id)?)
}

/// Returns the quotas by directory: the empty path for the sandbox, and each persistent volume.
pub(crate) fn quotas(resources: &[v1::Resource], work_dir: &Path) -> BTreeMap<PathBuf, Quota> {
    let mut quotas: BTreeMap<PathBuf, Quota> = BTreeMap::new();
    for resource in resources.iter().filter(|resource| resource.name == "disk") {
        let megabytes = resource.scalar.as_ref().map_or(0.0, |scalar| scalar.value);
        let bytes = (megabytes * MEBIBYTE as f64) as u64;
        let disk = resource.disk.as_ref();
        if let Some(volume) = Volume::of(resource) {
            // Several tasks may share the volume.
            let quota = Quota { bytes, disk: disk.cloned() };
            quotas.insert(volume.directory(work_dir), quota);
        } else if !disk.is_some_and(|it| it.source.is_some() || it.persistence.is_some()) {
            // MOUNT and PATH disks do not count towards the sandbox.
            quotas.entry(PathBuf::new()).or_default().bytes += bytes;
        }
    }
    quotas
}

pub(crate) fn exceeded(quota: u64, measured: &DiskUsage) -> Option<Limitation> {
    let limit_mb = quota / MEBIBYTE;
    let message = if !measured.is_complete {
        format!(
            "Disk usage cannot be measured against the quota ({limit_mb}MB): the directory tree is too deep"
        )
    } else if measured.bytes > quota {
        let used_mb = measured.bytes.div_ceil(MEBIBYTE);
        match limit_mb {
            0 => format!("Disk usage ({}B) exceeds quota ({quota}B)", measured.bytes),
            _ => format!("Disk usage ({used_mb}MB) exceeds quota ({limit_mb}MB)"),
        }
    } else {
        return None;
    };
    Some(Limitation { resource: LimitedResource::Disk { limit_mb }, message })
}
