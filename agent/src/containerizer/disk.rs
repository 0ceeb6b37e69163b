//! Isolator `disk/du`: how much of the disk a container's sandbox and persistent volumes take, looked at
//! from time to time, and its end when it is more than it asked for, if that is wanted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use protocol::v1;
use protocol::v1::resource::disk_info::source::Type;

use super::du::{self, Measured};
use super::share::Share;
use super::volumes::Volume;
use super::{
    Container, IsolateError, Isolator, Limitation, Limited, container_id, descriptors,
    image_changes, sandbox, unlinked,
};
use crate::reach::{Queue, in_turn};
use crate::shim::process::Process;
use crate::shim::runtime_directory::RuntimeDirectory;
use crate::shim::spec::Spec;

const MEBIBYTE: u64 = 1 << 20;
/// The sandbox of a default executor, from that of one of its tasks.
const EXECUTOR: &str = "../..";
/// Pause between two looks at a sandbox into which files are being fetched.
const FETCHING_INTERVAL: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    runtime_dir: PathBuf,
    work_dir: PathBuf,
    interval: Duration,
    is_enforced: bool,
    containers: Arc<Mutex<HashMap<String, Known>>>,
}

/// What the agent process knows of a container's disk. It is told again, and measured again, when
/// another one takes over.
#[derive(Debug, Default)]
struct Known {
    share: Share,
    /// Bytes by the places of [`quotas`], when they were looked at last. What was changed of the image counts with
    /// the sandbox.
    used: BTreeMap<PathBuf, u64>,
    /// Of a default executor: bytes that tasks have left which have ended, by their containers' own names. It never grows: what
    /// is written there later is written by the others.
    left: BTreeMap<String, u64>,
    /// Bytes by which the quota of its sandbox has grown, all added up. It never shrinks.
    gained: u64,
}

/// What was asked for of the disk in one place.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Quota {
    pub(super) bytes: u64,
    /// Of a volume.
    pub(super) disk: Option<v1::resource::DiskInfo>,
}

impl Quota {
    /// The disk that it is on, if that is not the work directory's.
    fn other_disk(&self) -> Option<PathBuf> {
        let source = self.disk.as_ref()?.source.as_ref()?;
        let path = source.path.as_ref().and_then(|path| path.root.as_ref());
        path.or(source.mount.as_ref().and_then(|mount| mount.root.as_ref())).map(PathBuf::from)
    }

    /// Whether the volume is a disk of its own, which is limit enough.
    pub(super) fn is_whole_disk(&self) -> bool {
        let source = self.disk.as_ref().and_then(|disk| disk.source.as_ref());
        source.is_some_and(|source| source.r#type() == Type::Mount)
    }

    pub(super) fn told(self, used: Option<u64>) -> v1::DiskStatistics {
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
    fn containers(&self) -> MutexGuard<'_, HashMap<String, Known>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_share(&self, container_id: &str, share: &Share) {
        let bytes = |share: &Share| {
            quotas(&share.resources, &self.work_dir).get(Path::new("")).map_or(0, |it| it.bytes)
        };
        let mut containers = self.containers();
        let known = containers.entry(container_id.to_owned()).or_default();
        known.gained =
            known.gained.saturating_add(bytes(share).saturating_sub(bytes(&known.share)));
        known.share.clone_from(share);
    }

    /// See [`Known::gained`]; of the outermost container, to which tasks come.
    fn gained(&self, container_id: &str) -> u64 {
        self.containers().get(container_id::outermost(container_id)).map_or(0, |it| it.gained)
    }

    /// What takes room beside a sandbox: the changes of the container to its image, if it has one, and the same of those
    /// that live in it.
    fn beside(&self, container_id: &str, sandbox: &Path) -> Vec<PathBuf> {
        let changes = |id: &str| image_changes::changes(&self.work_dir, id);
        let guests = sandbox::beside(sandbox).into_iter().flat_map(|guest| {
            let name = guest.to_string_lossy();
            let rest = name.strip_prefix(&*sandbox.to_string_lossy()).unwrap_or_default();
            [changes(&format!("{container_id}{rest}")), guest]
        });
        std::iter::once(changes(container_id)).chain(guests).collect()
    }

    /// The changes of a container that runs. One that has ended has taken what it asked for with it, and they are about to go.
    fn changes(&self, container: &RuntimeDirectory) -> Option<PathBuf> {
        container.claimant().ok()?.filter(Process::is_alive)?;
        Some(image_changes::changes(&self.work_dir, container.0.file_name()?.to_str()?))
    }

    /// Bytes in the sandboxes of the tasks beside this one that have ended: what they asked for has gone with them.
    fn ended(&self, container_id: &str, sandbox: &Path) -> u64 {
        let executor = container_id::parent(container_id).unwrap_or_default();
        let all = sandbox.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
        let mut found = BTreeMap::<String, u64>::new();
        for entry in all {
            let name = entry.file_name();
            let own = container_id::outermost(name.to_str().unwrap_or_default());
            let id = format!("{executor}{}{own}", container_id::SEPARATOR);
            if !self.containers().contains_key(&id) {
                // What cannot be measured now is taken off as it was before, or else not at all.
                let bytes = du::measure(&entry.path()).map_or(u64::MAX, |it| it.bytes);
                let sum = found.entry(own.to_owned()).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
        let mut containers = self.containers();
        let Some(Known { left, .. }) = containers.get_mut(executor) else { return 0 };
        // Those whose sandboxes have been removed are forgotten.
        for (own, bytes) in &mut found {
            *bytes = left.get(own).map_or(*bytes, |before| *before.min(bytes));
        }
        found.retain(|_, bytes| *bytes < u64::MAX);
        *left = found;
        left.values().sum()
    }

    /// What a container may have, and where. A default executor has no process by which it would be watched: the
    /// volumes that it has beside those of its tasks are for the first of their containers to look at.
    fn quotas(&self, container_id: &str) -> BTreeMap<PathBuf, Quota> {
        let containers = self.containers();
        let of = |known: &Known| quotas(&known.share.resources, &self.work_dir);
        let own = containers.get(container_id).map(of).unwrap_or_default();
        let parent = container_id::parent(container_id);
        let executor = parent.and_then(|id| containers.get(id)).filter(|it| it.used.is_empty());
        let Some(executor) = executor else { return own };
        let tasks = || containers.iter().filter(|(id, _)| container_id::parent(id) == parent);
        if tasks().any(|(id, _)| id.as_str() < container_id) {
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
    ///
    /// Tasks that have come since it had `gained` so much have written, too, and are not in these quotas.
    fn look(
        &self,
        container_id: &str,
        sandbox: &Path,
        places: Vec<(PathBuf, Option<Quota>)>,
        gained: u64,
    ) -> Option<Limitation> {
        places.into_iter().find_map(|(place, quota)| {
            let measured = self.measure(container_id, sandbox, &place);
            // A volume may not be there yet, and a sandbox not any more.
            let tell = |error: &_| tracing::debug!(container_id, ?place, %error, "not measured");
            let measured = measured.inspect_err(tell).ok()?;
            if let Some(known) = self.containers().get_mut(container_id) {
                known.used.insert(place, measured.bytes);
            }
            let quota = quota.filter(|quota| self.is_enforced && !quota.is_whole_disk())?;
            let more = if quota.disk.is_none() {
                self.gained(container_id).saturating_sub(gained)
            } else {
                0
            };
            exceeded(quota.bytes.saturating_add(more), &measured)
        })
    }

    /// All that counts for one place.
    fn measure(&self, container_id: &str, sandbox: &Path, place: &Path) -> io::Result<Measured> {
        let (is_own, is_executors) = (place.as_os_str().is_empty(), place == Path::new(EXECUTOR));
        let above = sandbox.ancestors().nth(2).filter(|_| is_executors);
        let top = above.map_or_else(|| sandbox.join(place), Path::to_owned);
        let writer = if is_own { container_id } else { container_id::outermost(container_id) };
        let writers = descriptors::with_guests(&self.runtime_dir, writer);
        let beside = match () {
            () if is_own => self.beside(container_id, sandbox),
            () if is_executors => writers.iter().filter_map(|it| self.changes(it)).collect(),
            () => Vec::new(),
        };
        let directories = [slice::from_ref(&top), &beside].concat();
        let mut unlinked = unlinked::find(&writers, &directories);
        // Before the walk: what is removed meanwhile must not be counted without being taken off.
        let ended = if is_executors { self.ended(container_id, sandbox) } else { 0 };
        let mut measured = du::measure(&top)?;
        measured.bytes = measured.bytes.saturating_sub(ended);
        for more in beside.iter().filter_map(|more| du::measure(more).ok()) {
            measured.bytes += more.bytes;
            measured.is_whole &= more.is_whole;
        }
        if !unlinked.is_empty() {
            // What has got a name or was closed meanwhile is not to count beside what the walk has found in its place.
            let still = unlinked::find(&writers, &directories);
            unlinked.retain(|file, _| still.contains_key(file));
        }
        measured.bytes += unlinked.values().sum::<u64>();
        measured.bytes += if is_own { own_file_bytes(&writers) } else { 0 };
        Ok(measured)
    }
}

impl Isolator for Disk {
    fn name(&self) -> &'static str {
        "disk/du"
    }

    fn prepare(&self, container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        self.set_share(&container.id, &container.share);
        Ok(())
    }

    fn share(&self, container_id: &str, share: &Share) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Share) -> Result<(), IsolateError> {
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
        self.containers().remove(container_id);
    }
}

/// What the files take that containers have been given beside their directories.
fn own_file_bytes(containers: &[RuntimeDirectory]) -> u64 {
    let file_systems = containers.iter().filter_map(|it| it.read_spec().ok()?.file_system);
    let files: BTreeSet<_> = file_systems.flat_map(|it| it.own_files).collect();
    files.iter().filter_map(|file| Some(fs::metadata(file).ok()?.blocks() * du::BLOCK)).sum()
}

/// What was asked for: in the sandbox, under the empty path, and in each persistent volume.
pub(super) fn quotas(resources: &[v1::Resource], work_dir: &Path) -> BTreeMap<PathBuf, Quota> {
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

pub(super) fn exceeded(quota: u64, measured: &Measured) -> Option<Limitation> {
    let limit_mb = quota / MEBIBYTE;
    let message = if !measured.is_whole {
        format!("Disk usage cannot be measured against the quota ({limit_mb}MB): too deep")
    } else if measured.bytes > quota {
        let used_mb = measured.bytes.div_ceil(MEBIBYTE);
        match limit_mb {
            0 => format!("Disk usage ({}B) exceeds quota ({quota}B)", measured.bytes),
            _ => format!("Disk usage ({used_mb}MB) exceeds quota ({limit_mb}MB)"),
        }
    } else {
        return None;
    };
    Some(Limitation { resource: Limited::Disk { limit_mb }, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(id: &str, megabytes: f64) -> v1::Resource {
        let persistence =
            v1::resource::disk_info::Persistence { id: id.into(), ..Default::default() };
        let disk = v1::resource::DiskInfo { persistence: Some(persistence), ..Default::default() };
        let reservation =
            v1::resource::ReservationInfo { role: Some("r".into()), ..Default::default() };
        v1::Resource {
            disk: Some(disk),
            reservations: vec![reservation],
            ..v1::Resource::scalar("disk", megabytes)
        }
    }

    #[test]
    fn a_quota_is_for_the_sandbox_or_a_volume() {
        let (plain, memory) =
            (v1::Resource::scalar("disk", 10.0), v1::Resource::scalar("mem", 7.0));
        let all = [plain.clone(), volume("v", 5.0), memory, plain, volume("v", 5.0)];
        let quotas = quotas(&all, Path::new("/w"));
        let found = quotas.iter().map(|(path, quota)| (path.to_str(), quota.bytes / MEBIBYTE));
        assert_eq!(found.collect::<Vec<_>>(), [(Some(""), 20), (Some("/w/volumes/roles/r/v"), 5)]);
    }

    /// A task has one volume, its executor another.
    #[tokio::test]
    async fn volumes_of_an_executor_are_looked_at_with_one_of_its_tasks() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let all = [volume("task", 1.0), volume("executor", 1.0), v1::Resource::scalar("disk", 9.0)];
        for (directory, size) in [("task", 100_000), ("executor", 200_000)] {
            let place = work.path().join("volumes/roles/r").join(directory);
            std::fs::create_dir_all(&place).expect("made");
            std::fs::write(place.join("file"), vec![1; size]).expect("written");
        }
        let disk = Disk::new(work.path().into(), work.path().into(), Duration::ZERO, false);
        let share = |resources: &[v1::Resource]| Share {
            resources: resources.to_vec(),
            ..Share::default()
        };
        disk.set_share("e", &share(&all));
        disk.set_share("e.a", &share(&[]));
        disk.set_share("e.b", &share(&all[..1]));
        let sandbox = tempfile::tempdir().expect("a temporary directory");
        for (id, expected) in [("e.a", 1), ("e.b", 1)] {
            assert_eq!(disk.look_in_turn(id, sandbox.path(), false).await, None);
            let volumes = disk.quotas(id).into_values().filter(|quota| quota.disk.is_some());
            assert_eq!(volumes.count(), expected, "{id}");
        }
        let mut statistics = v1::ResourceStatistics::default();
        disk.usage("e", &[], &mut statistics);
        assert_eq!(statistics.disk_limit_bytes, Some(9 * MEBIBYTE));
        let told = statistics.disk_statistics.iter().map(|it| {
            let id = it.persistence.as_ref().map(|persistence| persistence.id.as_str());
            (id, it.used_bytes.unwrap_or_default() / 100_000)
        });
        assert_eq!(told.collect::<Vec<_>>(), [(None, 0), (Some("executor"), 2), (Some("task"), 1)]);
    }

    /// It has even gone again by the end of the look.
    #[test]
    fn what_a_task_writes_that_comes_during_a_look_is_not_too_much() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let disk = Disk::new(work.path().into(), work.path().into(), Duration::ZERO, true);
        let give = |megabytes| {
            let resources = vec![v1::Resource::scalar("disk", megabytes)];
            disk.set_share("e", &Share { resources, ..Share::default() });
        };
        give(1.0);
        let (gained, quota) = (disk.gained("e"), disk.quotas("e").remove(Path::new("")));
        let look =
            |gained| disk.look("e", work.path(), vec![(PathBuf::new(), quota.clone())], gained);
        give(4.0);
        std::fs::write(work.path().join("file"), vec![1; 2 << 20]).expect("written");
        give(1.0);
        assert_eq!(look(gained), None);
        assert!(look(disk.gained("e")).is_some(), "the next look has no such reason");
    }

    #[test]
    fn too_much_is_told_in_numbers() {
        let check = |bytes, is_whole, expected: Option<&str>| {
            let limitation = exceeded(10 * MEBIBYTE, &Measured { bytes, is_whole });
            assert_eq!(limitation.map(|it| it.message).as_deref(), expected);
        };
        check(10 * MEBIBYTE, true, None);
        check(10 * MEBIBYTE + 1, true, Some("Disk usage (11MB) exceeds quota (10MB)"));
        let text = "Disk usage cannot be measured against the quota (10MB): too deep";
        check(0, false, Some(text));
        let tiny = exceeded(1000, &Measured { bytes: 4096, is_whole: true }).expect("too much");
        assert_eq!(tiny.message, "Disk usage (4096B) exceeds quota (1000B)");
    }
}
