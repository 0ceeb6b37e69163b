//! Isolator `disk/du`: periodically measures sandboxes and persistent volumes, and optionally kills containers that
//! exceed their quota.

mod scan;
#[cfg(test)]
mod tests;
mod unlinked;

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
use agent_sys::disk_queue::{Queue, in_turn};
use agent_sys::du::DiskUsage;
use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use protocol::v1;
use protocol::v1::resource::disk_info::source::Type;

use self::scan::Scan;
use crate::container::Container;
use crate::isolators::Isolator;
use crate::storage::volume_paths::VolumePath;

const MEBIBYTE: u64 = 1 << 20;
/// The sandbox of a default executor, from that of one of its tasks.
const EXECUTOR: &str = "../..";
/// Pause between two looks at a sandbox into which files are being fetched.
const FETCHING_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(crate) struct Disk {
    runtime_dir: PathBuf,
    work_dir: PathBuf,
    interval: Duration,
    is_enforced: bool,
    containers: Arc<Mutex<HashMap<String, TrackedContainer>>>,
}

/// What the agent process knows of a container's disk. It is told again, and measured again, when
/// another one takes over.
#[derive(Debug, Default)]
struct TrackedContainer {
    share: Allocation,
    /// Bytes by the places of [`quotas`], when they were looked at last. What was changed of the image counts with
    /// the sandbox.
    used: BTreeMap<PathBuf, u64>,
    /// Of a default executor: bytes that tasks have left which have ended, by their containers' own names. It never grows: what
    /// is written there later is written by the others.
    left: BTreeMap<String, u64>,
    gained: Gained,
    /// A client container under a default executor. It counts towards the executor's quota and adds nothing to it.
    is_client: bool,
}

/// What has come to a container with its tasks, all added up. It never shrinks.
#[derive(Debug, Default, Clone, Copy)]
struct Gained {
    /// By which the quota of its sandbox has grown.
    bytes: u64,
    /// How often one was told of that has no quota.
    unlimited: u64,
}

/// What a place of [`Disk::quotas`] is.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Sandbox,
    Group,
    Volume,
}

impl Kind {
    fn of(place: &Path) -> Self {
        match place.to_str() {
            Some("") => Self::Sandbox,
            Some(EXECUTOR) => Self::Group,
            _ => Self::Volume,
        }
    }
}

/// What was asked for of the disk in one place.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct Quota {
    pub(crate) bytes: u64,
    /// Of a volume.
    pub(crate) disk: Option<v1::resource::DiskInfo>,
}

impl Quota {
    /// The disk that it is on, if that is not the work directory's.
    fn other_disk(&self) -> Option<PathBuf> {
        let source = self.disk.as_ref()?.source.as_ref()?;
        let path = source.path.as_ref().and_then(|path| path.root.as_ref());
        path.or(source.mount.as_ref().and_then(|mount| mount.root.as_ref())).map(PathBuf::from)
    }

    /// Whether the volume is a disk of its own, which is limit enough.
    pub(crate) fn is_whole_disk(&self) -> bool {
        let source = self.disk.as_ref().and_then(|disk| disk.source.as_ref());
        source.is_some_and(|source| source.r#type() == Type::Mount)
    }

    pub(crate) fn told(self, used: Option<u64>) -> v1::DiskStatistics {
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
        Self { runtime_dir, work_dir, interval, is_enforced, containers: Arc::default() }
    }

    /// A panic elsewhere leaves the map whole: every change to it is one call.
    fn containers(&self) -> MutexGuard<'_, HashMap<String, TrackedContainer>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_share(&self, container_id: &str, share: &Allocation) {
        let bytes = |share: &Allocation| {
            quotas(&share.resources, &self.work_dir).get(Path::new("")).map(|it| it.bytes)
        };
        let (mut containers, new) = (self.containers(), bytes(share));
        let known = containers.entry(container_id.to_owned()).or_default();
        let more = new.unwrap_or(0).saturating_sub(bytes(&known.share).unwrap_or(0));
        known.gained.bytes = known.gained.bytes.saturating_add(more);
        known.share.clone_from(share);
        if !known.is_client
            && let Some(parent) = parent_of(&mut containers, container_id)
        {
            parent.gained.unlimited += u64::from(new.is_none());
        }
    }

    /// Of the outermost container, to which tasks come.
    fn gained(&self, container_id: &str) -> Gained {
        let outermost = container_id::outermost(container_id);
        self.containers().get(outermost).map(|it| it.gained).unwrap_or_default()
    }

    /// Bytes that a place may have by now, whose quota was made when so much had been gained; nothing if there is no limit.
    /// Tasks that have come since have written, too, if the place is theirs.
    fn limit(&self, container_id: &str, place: &Path, quota: &Quota, then: Gained) -> Option<u64> {
        let now = self.gained(container_id);
        let more = match Kind::of(place) {
            _ if !self.is_enforced || quota.is_whole_disk() => return None,
            Kind::Group if now.unlimited > then.unlimited => return None,
            Kind::Sandbox if container_id::parent(container_id).is_some() => 0,
            Kind::Sandbox | Kind::Group => now.bytes.saturating_sub(then.bytes),
            Kind::Volume => 0,
        };
        Some(quota.bytes.saturating_add(more))
    }

    /// What a container may have, and where. A default executor has no process by which it would be watched: the
    /// volumes that it has beside those of its tasks are for the first of their containers to look at.
    fn quotas(&self, container_id: &str) -> BTreeMap<PathBuf, Quota> {
        let containers = self.containers();
        let of = |known: &TrackedContainer| quotas(&known.share.resources, &self.work_dir);
        let own = containers.get(container_id).map(of).unwrap_or_default();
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
        let together = all.remove(Path::new(""));
        let of_tasks = tasks().map(|(_, known)| Some(of(known).get(Path::new(""))?.bytes));
        // What they share lies in the executor's sandbox, and so does all that is theirs.
        if let (Some(together), Some(of_tasks)) = (together, of_tasks.sum::<Option<u64>>())
            && together.bytes > of_tasks
        {
            all.insert(EXECUTOR.into(), together);
        }
        for place in tasks().flat_map(|(_, known)| of(known).into_keys()) {
            all.remove(&place);
        }
        all.extend(own);
        all
    }

    /// Looks again and again, until there is too much of something. Other disks are looked at apart: one may not answer.
    fn keep_looking(
        &self,
        container_id: &str,
        sandbox: &Path,
        interval: Duration,
    ) -> BoxFuture<'static, Limitation> {
        let looks = [false, true].map(|is_elsewhere| {
            let (this, id, sandbox) = (self.clone(), container_id.to_owned(), sandbox.to_owned());
            async move {
                loop {
                    if let Some(limitation) = this.look_in_turn(&id, &sandbox, is_elsewhere).await {
                        return limitation;
                    }
                    tokio::time::sleep(interval).await;
                }
            }
            .boxed()
        });
        select_all(looks).map(|(limitation, ..)| limitation).boxed()
    }

    /// A few at a time on each disk: each may take as many open files as its directories are deep. A look that broke finds nothing.
    async fn look_in_turn(
        &self,
        id: &str,
        sandbox: &Path,
        is_elsewhere: bool,
    ) -> Option<Limitation> {
        let gained = self.gained(id);
        let mut quotas = self.quotas(id);
        quotas.retain(|_, quota| quota.other_disk().is_some() == is_elsewhere);
        if is_elsewhere && quotas.is_empty() {
            return None;
        }
        let turns = Queue::Usage(quotas.values().filter_map(Quota::other_disk).collect()).turns();
        let of_sandbox = (!is_elsewhere).then(|| (PathBuf::new(), quotas.remove(Path::new(""))));
        let volumes = quotas.into_iter().map(|(place, quota)| (place, Some(quota)));
        let places = of_sandbox.into_iter().chain(volumes).collect();
        let (this, id, sandbox) = (self.clone(), id.to_owned(), sandbox.to_owned());
        in_turn(turns, move || this.look(&id, &sandbox, places, gained)).await?
    }

    /// Measures these places of a container once. What there is too much of, if that is to end it.
    fn look(
        &self,
        container_id: &str,
        sandbox: &Path,
        places: Vec<(PathBuf, Option<Quota>)>,
        gained: Gained,
    ) -> Option<Limitation> {
        let is_shared = places.iter().any(|(place, _)| !place.as_os_str().is_empty());
        let look = Scan::new(self, container_id, sandbox, is_shared);
        let all: Vec<_> = places.iter().map(|(place, _)| look.at(place)).collect();
        places.into_iter().zip(all).find_map(|((place, quota), counted)| {
            // A volume may not be there yet, and a sandbox not any more.
            let tell = |error: &_| tracing::debug!(container_id, ?place, %error, "cannot measure disk usage");
            let measured = look.measure(counted).inspect_err(tell).ok()?;
            if let Some(known) = self.containers().get_mut(container_id) {
                known.used.insert(place.clone(), measured.bytes);
            }
            exceeded(self.limit(container_id, &place, &quota?, gained)?, &measured)
        })
    }
}

impl Isolator for Disk {
    fn name(&self) -> &'static str {
        "disk/du"
    }

    /// A sandbox whose container is not known is taken for what a task has left.
    fn announce(&self, container: &Container) {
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
        let sandbox = directory.read_spec().ok()?.directory;
        Some(self.keep_looking(container_id, &sandbox, self.interval))
    }

    fn watch_fetching(&self, container: &Container) -> Option<BoxFuture<'static, Limitation>> {
        Some(self.keep_looking(&container.id, &container.sandbox, FETCHING_INTERVAL))
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let containers = self.containers();
        let Some(known) = containers.get(container_id) else { return };
        // Of a default executor it is its containers that were looked at.
        let (is_executor, this) = (known.used.is_empty(), Some(container_id));
        let is_looked_at =
            |id| if is_executor { container_id::parent(id) } else { Some(id) } == this;
        let used = |place: &Path| {
            let looked_at = containers.iter().filter(|(id, _)| is_looked_at(id));
            looked_at.filter_map(|(_, it)| it.used.get(place).copied()).collect::<Vec<_>>()
        };
        statistics.disk_used_bytes = used(Path::new("")).into_iter().reduce(|sum, it| sum + it);
        for (place, quota) in quotas(&known.share.resources, &self.work_dir) {
            let used = if quota.disk.is_some() {
                used(&place).into_iter().max()
            } else {
                statistics.disk_limit_bytes = Some(quota.bytes);
                statistics.disk_used_bytes
            };
            statistics.disk_statistics.push(quota.told(used));
        }
    }

    fn release(&self, container_id: &str) {
        let mut containers = self.containers();
        containers.remove(container_id);
        // An agent that takes over may have looked before it was told of all tasks.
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

/// What was asked for: in the sandbox, under the empty path, and in each persistent volume.
pub(crate) fn quotas(resources: &[v1::Resource], work_dir: &Path) -> BTreeMap<PathBuf, Quota> {
    let mut quotas: BTreeMap<PathBuf, Quota> = BTreeMap::new();
    for resource in resources.iter().filter(|resource| resource.name == "disk") {
        let megabytes = resource.scalar.as_ref().map_or(0.0, |scalar| scalar.value);
        let bytes = (megabytes * MEBIBYTE as f64) as u64;
        let disk = resource.disk.as_ref();
        if let Some(volume) = Volume::of(resource) {
            // Several tasks may share it.
            let quota = Quota { bytes, disk: disk.cloned() };
            quotas.insert(volume.directory(work_dir), quota);
        } else if !disk.is_some_and(|it| it.source.is_some() || it.persistence.is_some()) {
            // a whole disk or path of its own is no part of the sandbox's
            quotas.entry(PathBuf::new()).or_default().bytes += bytes;
        }
    }
    quotas
}

pub(crate) fn exceeded(quota: u64, measured: &DiskUsage) -> Option<Limitation> {
    let limit_mb = quota / MEBIBYTE;
    let message = if !measured.is_whole {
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
