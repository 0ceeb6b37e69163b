//! Attributes the work directory's disk to its users: workloads, volumes, and the sandboxes of terminated containers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_containers::isolators::Freshness;
use agent_containers::replicas::ReplicaFiles;
use agent_containers::storage::volume_paths::VolumePath;
use agent_model::allocation::scalar;
use agent_model::container_id;
use agent_model::layout::WORKLOAD_LOGS;
use agent_model::sandbox_layout::{self, LATEST};
use agent_model::volume::{ROLES, Volume};
use agent_sys::mountinfo;
use protocol::v1;
use task_logs::layout::{Log, namespace_of};
use task_logs::retention;
use task_usage::{Budgets, Layers, prefix_of_task};

use super::results::{is_tombstone, take_newest};
use super::workloads::{Workload, Workloads};
use crate::runtime::gc;

/// What a tree counts for that is too deep to be measured.
const UNMEASURABLE_BYTES: u64 = 1 << 40;

/// One user of the disk.
#[derive(Debug)]
pub(super) struct DiskUser {
    pub(super) kind: Kind,
    pub(super) namespace: Option<String>,
    pub(super) bytes: u64,
    pub(super) reserved_mb: u64,
    /// The directory of a volume, host path or replica's writable layer, or a name for results. Such a user weighs only by its growth.
    pub(super) data: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// The sandboxes and writable layers of a workload, which can also fill these mounts.
    Running(Workload, Vec<PathBuf>),
    Volume(PathBuf),
    /// A directory of the host that tasks can write to, such as a shared directory. It counts for no quota.
    HostPath(PathBuf),
    /// The writable layer of a replica that does not run.
    Layer(PathBuf),
    /// The logs of a namespace's services and jobs.
    Logs(Vec<Log>),
    /// The other sandboxes of a namespace's terminated containers.
    Terminated(Sandboxes),
    /// The sandboxes of the terminated tasks and finished indexes of one [owner](Budgets::owner_of_results)'s jobs.
    Results(String),
}

/// Sandboxes with their bytes.
pub(super) type Sandboxes = Vec<(u64, PathBuf)>;

impl DiskUser {
    pub(super) fn excess_mb(&self) -> u64 {
        (self.bytes >> 20).saturating_sub(self.reserved_mb)
    }
}

pub(super) struct Inventory {
    pub(super) work_dir: PathBuf,
    docker_volumes: PathBuf,
    /// The sandboxes of terminated containers do not change, and are measured once. Each has its bytes, and whether it
    /// has no results although it may be a job's.
    terminated: BTreeMap<PathBuf, (u64, bool)>,
    /// The containers that were evicted for disk space. Their last sandboxes have no results.
    evicted: BTreeSet<String>,
    /// The layers from registries that each namespace used during the last scan.
    pub(super) layers: BTreeMap<String, Layers>,
    /// The writable host paths that were seen since the host became short of space. They stay after their writers end.
    pub(super) host_paths: BTreeSet<PathBuf>,
}

impl Inventory {
    pub(super) fn new(config: &Flags) -> Self {
        let docker_volumes = config.work_dir.join(&config.docker.docker_volume_dir);
        Self {
            work_dir: config.work_dir.clone(),
            docker_volumes,
            terminated: BTreeMap::new(),
            evicted: BTreeSet::new(),
            layers: BTreeMap::new(),
            host_paths: BTreeSet::new(),
        }
    }

    /// Notes the sandboxes that were deleted after a scan.
    pub(super) fn note_deleted(&mut self, deleted: &[&Path]) {
        for sandbox in deleted {
            self.terminated.remove(*sandbox);
        }
    }

    /// Measures the namespaces that have a budget, or with `is_complete` all users.
    pub(super) fn scan(
        &mut self,
        workloads: &mut Workloads,
        budgets: &Budgets,
        is_complete: bool,
    ) -> Vec<DiskUser> {
        let is_wanted = |namespace: Option<&str>| {
            is_complete || namespace.is_some_and(|it| budgets.disk.contains_key(it))
        };
        let pattern = ["slaves", "*", "frameworks", "*", "executors", "*", "runs", "*"];
        let mut sandboxes = BTreeMap::<String, Vec<PathBuf>>::new();
        for path in gc::descend(&self.work_dir, &pattern).unwrap_or_default() {
            let id = container_id::outermost(name_of(&path, 0)).to_owned();
            sandboxes.entry(id).or_default().push(path);
        }
        sandboxes.remove(LATEST);
        self.layers.clear();
        self.evicted.retain(|id| sandboxes.contains_key(id));
        let mut finished = Vec::new();
        let (mut users, mut replicas) = (Vec::new(), workloads.containerizer.replicas().files());
        // Listed after the sandboxes, since a container is in the state before it has one.
        for workload in workloads.list(budgets) {
            let own = sandboxes.remove(&workload.id);
            let mut own = own
                .unwrap_or_else(|| vec![sandbox_layout::standalone(&self.work_dir, &workload.id)]);
            let position =
                replicas.iter().position(|it| it.container_id.as_ref() == Some(&workload.id));
            let replica = position.map(|position| replicas.swap_remove(position));
            if is_wanted(workload.namespace.as_deref()) {
                let current = take_newest(&mut own, |path| self.terminated.contains_key(path));
                finished.extend(own.into_iter().map(|path| (path, false)));
                users.push(running((workloads, &mut self.layers), workload, current, replica));
            }
        }
        for ReplicaFiles { layer, role, .. } in replicas {
            if is_wanted(Some(&role)) {
                users.push(DiskUser {
                    bytes: measure(workloads, vec![layer.clone()], &[]),
                    data: Some(layer.clone()),
                    kind: Kind::Layer(layer),
                    namespace: Some(role),
                    reserved_mb: 0,
                });
            }
        }
        self.evicted.extend(workloads.containerizer.take_disk_victims());
        for (id, mut own) in sandboxes {
            if self.evicted.contains(&id) {
                finished
                    .extend(take_newest(&mut own, |_| false).into_iter().map(|path| (path, true)));
            }
            finished.extend(own.into_iter().map(|path| (path, false)));
        }
        users.extend(self.group_terminated(workloads, finished, budgets, is_wanted));
        for (path, namespace, reserved_mb) in self.volumes(workloads) {
            if is_wanted(namespace.as_deref()) {
                users.push(DiskUser {
                    bytes: measure(workloads, vec![path.clone()], &[]),
                    data: Some(path.clone()),
                    kind: Kind::Volume(path),
                    namespace,
                    reserved_mb,
                });
            }
        }
        users.extend(self.measure_logs(budgets, is_wanted));
        let host_paths = self.measure_host_paths(workloads, &users, is_complete);
        users.extend(host_paths);
        users
    }

    fn measure_logs(
        &self,
        budgets: &Budgets,
        is_wanted: impl Fn(Option<&str>) -> bool,
    ) -> Vec<DiskUser> {
        let mut groups = BTreeMap::<Option<String>, Vec<Log>>::new();
        for log in Log::all(&self.work_dir.join(WORKLOAD_LOGS)).unwrap_or_default() {
            let namespace =
                namespace_of(&log.workload).filter(|_| log.belongs_to(&budgets.framework));
            if is_wanted(namespace) {
                groups.entry(namespace.map(str::to_owned)).or_default().push(log);
            }
        }
        let users = groups.into_iter().map(|(namespace, logs)| DiskUser {
            namespace,
            bytes: logs.iter().map(retention::size).sum(),
            reserved_mb: 0,
            data: None,
            kind: Kind::Logs(logs),
        });
        users.collect()
    }

    /// Measures the host paths on this disk that services and jobs can write to, if the host `is_short` of space.
    fn measure_host_paths(
        &mut self,
        workloads: &Workloads,
        users: &[DiskUser],
        is_short: bool,
    ) -> Vec<DiskUser> {
        if !is_short {
            self.host_paths.clear();
            return Vec::new();
        }
        let resolved = fs::canonicalize(&self.work_dir).unwrap_or_else(|_| self.work_dir.clone());
        let own = [&self.work_dir, &resolved, &self.docker_volumes];
        let is_foreign = |path: &&PathBuf| {
            !path.to_string_lossy().contains(ROLES)
                && !own.iter().any(|own| path.starts_with(own) || own.starts_with(path))
        };
        // Unlike `stat`, the mount table does not block on an unresponsive network filesystem.
        let table = mountinfo::all().unwrap_or_default();
        let device = |path: &Path| mountinfo::mount_at(path, &table).map(|it| it.device.clone());
        let Some(disk) = device(&resolved) else { return Vec::new() };
        for user in users {
            // A user has a namespace only in a cluster with quotas.
            if let Kind::Running(workload, mounts) = &user.kind
                && prefix_of_task(&workload.name).is_some()
            {
                self.host_paths.extend(mounts.iter().filter(is_foreign).cloned());
            }
        }
        // The growth of an inner path must not stop the other writers below an outer one.
        let inner: Vec<&PathBuf> =
            self.host_paths.iter().chain(table.iter().map(|mount| &mount.mount_point)).collect();
        let measurable = self.host_paths.iter().filter(|path| {
            device(path).as_ref() == Some(&disk)
                && !inner.iter().any(|other| other != path && other.starts_with(path))
        });
        let users = measurable.map(|path| DiskUser {
            bytes: measure(workloads, vec![path.clone()], &[]),
            data: Some(path.clone()),
            kind: Kind::HostPath(path.clone()),
            namespace: None,
            reserved_mb: 0,
        });
        users.collect()
    }

    /// Measures sandboxes that no longer change, each with whether its task was evicted, and groups them into users.
    fn group_terminated(
        &mut self,
        workloads: &Workloads,
        sandboxes: Vec<(PathBuf, bool)>,
        budgets: &Budgets,
        is_wanted: impl Fn(Option<&str>) -> bool,
    ) -> Vec<DiskUser> {
        let known = std::mem::take(&mut self.terminated);
        let mut groups = BTreeMap::<(Option<String>, Option<String>), Sandboxes>::new();
        for (path, was_evicted) in sandboxes {
            let (framework, task) = (name_of(&path, 4), name_of(&path, 2));
            let namespace = prefix_of_task(task).filter(|_| framework == budgets.framework);
            if is_wanted(namespace) {
                let measured = || {
                    (
                        measure(workloads, vec![path.clone()], &[]),
                        was_evicted || is_tombstone(&path),
                    )
                };
                let (bytes, is_void) = known.get(&path).copied().unwrap_or_else(measured);
                let owner = budgets.owner_of_results(framework, task).filter(|_| !is_void);
                let key = (namespace.map(str::to_owned), owner.map(str::to_owned));
                groups.entry(key).or_default().push((bytes, path.clone()));
                self.terminated.insert(path, (bytes, is_void));
            }
        }
        let users = groups.into_iter().map(|((namespace, owner), own)| DiskUser {
            namespace,
            bytes: own.iter().map(|(bytes, _)| *bytes).fold(0, u64::saturating_add),
            reserved_mb: 0,
            data: owner.as_ref().map(|owner| PathBuf::from(format!("results:{owner}"))),
            kind: match owner {
                Some(owner) => Kind::Results(owner),
                None => Kind::Terminated(own),
            },
        });
        users.collect()
    }

    /// Lists the directories of the volumes on this disk, with their namespaces and sizes.
    fn volumes(&self, workloads: &Workloads) -> Vec<(PathBuf, Option<String>, u64)> {
        let total = workloads.data.read().state.total.clone();
        let (mut sizes, mut all) = (BTreeMap::new(), Vec::new());
        for resource in &total {
            let resource: &v1::Resource = resource;
            if let Some(volume) = Volume::of(resource).filter(|it| it.disk.is_work_dirs()) {
                let size = scalar(std::slice::from_ref(resource), "disk").ceil() as u64;
                sizes.insert(volume.directory(&self.work_dir), size);
            }
        }
        // An anonymous volume has a directory before it is a resource.
        for path in gc::descend(&self.work_dir, &[ROLES, "*", "*"]).unwrap_or_default() {
            let (role, size) =
                (name_of(&path, 1).to_owned(), sizes.get(&path).copied().unwrap_or(0));
            all.push((path, Some(role), size));
        }
        for path in gc::descend(&self.docker_volumes, &["*"]).unwrap_or_default() {
            let namespace = name_of(&path, 0).split_once('_').map(|(prefix, _)| prefix.to_owned());
            all.push((path, namespace, 0));
        }
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        all.retain(|(path, ..)| device(path) == device(&self.work_dir));
        all
    }
}

fn running(
    (workloads, layers): (&Workloads, &mut BTreeMap<String, Layers>),
    workload: Workload,
    mut directories: Vec<PathBuf>,
    replica: Option<ReplicaFiles>,
) -> DiskUser {
    let mut mounts = Vec::new();
    for footprint in
        workload.containers.iter().filter_map(|id| workloads.containerizer.footprint(id))
    {
        directories.extend(footprint.layers);
        mounts.extend(footprint.mounts);
        if let Some(namespace) = &workload.namespace {
            layers.entry(namespace.clone()).or_default().extend(footprint.pulled);
        }
    }
    let data = replica.as_ref().map(|it| it.layer.clone());
    // The spec of a container that became a replica while it ran has the former paths.
    if let Some(replica) = replica {
        directories.push(replica.layer);
        mounts.push(replica.volumes);
    }
    let bytes = measure(workloads, directories, &workload.containers);
    let (namespace, reserved_mb) = (workload.namespace.clone(), workload.reserved("disk"));
    DiskUser { kind: Kind::Running(workload, mounts), namespace, bytes, reserved_mb, data }
}

fn measure(workloads: &Workloads, directories: Vec<PathBuf>, containers: &[String]) -> u64 {
    let usage = workloads.containerizer.disk_usage(directories, containers, Freshness::Current);
    if usage.is_complete { usage.bytes } else { UNMEASURABLE_BYTES }
}

/// Returns the component of a path that is `up` levels above the last.
pub(super) fn name_of(path: &Path, up: usize) -> &str {
    path.iter().nth_back(up).and_then(std::ffi::OsStr::to_str).unwrap_or_default()
}
