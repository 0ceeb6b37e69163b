//! Attributes the work directory's disk to its users: workloads, volumes, and the sandboxes of terminated containers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_containers::isolators::Freshness;
use agent_containers::replicas::ReplicaFiles;
use agent_model::sandbox_layout;
use agent_model::volume::ROLES;
use agent_sys::mountinfo;
use task_logs::layout::Log;
use task_logs::retention;
use task_usage::{Budgets, Layers, prefix_of_task};

use super::census::{Census, container_of, name_of};
use super::disk_outcomes::Scope;
use super::results::{is_tombstone, take_newest};
use super::walks::Walks;
use super::workloads::{Workload, Workloads};
use crate::runtime::sandboxes::Sandbox;

/// What a tree counts for that is too deep to be measured.
const UNMEASURABLE_BYTES: u64 = 1 << 40;

/// One user of the disk.
#[derive(Debug)]
pub(super) struct DiskUser {
    pub(super) kind: Kind,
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
    Terminated(SizedSandboxes),
    /// The sandboxes of the terminated tasks and finished indexes of one [owner](Budgets::owner_of_results)'s jobs.
    Results(String),
}

/// Sandboxes with their bytes.
pub(super) type SizedSandboxes = Vec<(u64, Arc<Sandbox>)>;

impl DiskUser {
    pub(super) fn excess_mb(&self) -> u64 {
        (self.bytes >> 20).saturating_sub(self.reserved_mb)
    }
}

/// Measures the users of one namespace, or all users for the host.
pub(super) struct Inventory {
    pub(super) scope: Scope,
    work_dir: PathBuf,
    docker_volumes: PathBuf,
    pub(super) walks: Walks,
    /// Whether each file counts for at least its share of the disk. Never for a quota, which others' files must not affect.
    pub(super) counts_inodes: bool,
    /// The layers from registries that its workloads used during the last scan.
    pub(super) layers: Layers,
    /// The writable host paths that were seen since the host became short of space. They stay after their writers end.
    host_paths: BTreeSet<PathBuf>,
}

impl Inventory {
    pub(super) fn new(scope: Scope, work_dir: PathBuf, docker_volumes: PathBuf) -> Self {
        let (walks, layers, host_paths) = (Walks::default(), Layers::new(), BTreeSet::new());
        Self { scope, work_dir, docker_volumes, walks, counts_inodes: false, layers, host_paths }
    }

    fn covers(&self, namespace: Option<&str>) -> bool {
        self.scope.is_none() || self.scope.as_deref() == namespace
    }

    /// Selects the groups of the scope.
    fn own<'a, T>(
        &self,
        groups: &'a BTreeMap<Option<String>, Vec<T>>,
    ) -> Vec<(&'a Option<String>, &'a Vec<T>)> {
        groups.iter().filter(|(namespace, _)| self.covers(namespace.as_deref())).collect()
    }

    /// Returns the users, and walks the trees that are due.
    pub(super) fn scan(
        &mut self,
        workloads: &Workloads,
        census: &Census,
        budgets: &Budgets,
    ) -> Vec<DiskUser> {
        let mut sandboxes = BTreeMap::<&str, Vec<Arc<Sandbox>>>::new();
        let listed = self.own(&census.directories.sandboxes).into_iter().flat_map(|(_, all)| all);
        for sandbox in listed {
            if sandbox.is_present() && (!self.walks.is_exact || sandbox.verify()) {
                sandboxes.entry(container_of(sandbox)).or_default().push(Arc::clone(sandbox));
            }
        }
        self.layers.clear();
        let (mut users, mut finished) = (Vec::new(), Vec::new());
        let mut replicas: Vec<&ReplicaFiles> = census.replicas.iter().collect();
        for workload in &census.workloads {
            let mut own = sandboxes.remove(workload.id.as_str()).unwrap_or_default();
            let position =
                replicas.iter().position(|it| it.container_id.as_ref() == Some(&workload.id));
            let replica = position.map(|position| replicas.swap_remove(position));
            if self.covers(workload.namespace.as_deref()) {
                let current = take_newest(&mut own, |it| it.size.get().is_some());
                let mut current: Vec<_> = current.iter().map(|it| it.path.clone()).collect();
                if current.is_empty() && own.is_empty() {
                    let first = census.first_sandboxes.get(&workload.id).cloned();
                    let standalone = || sandbox_layout::standalone(&self.work_dir, &workload.id);
                    current.push(first.unwrap_or_else(standalone));
                }
                finished.extend(own.into_iter().map(|it| (it, false)));
                users.push(self.running(workloads, workload, current, replica));
            }
        }
        for replica in replicas {
            if self.covers(Some(&replica.role)) {
                users.push(self.data(workloads, Kind::Layer, &replica.layer, 0));
            }
        }
        for (id, mut own) in sandboxes {
            if census.evicted.contains(id) {
                finished.extend(take_newest(&mut own, |_| false).into_iter().map(|it| (it, true)));
            }
            finished.extend(own.into_iter().map(|it| (it, false)));
        }
        users.extend(self.group_terminated(workloads, finished, budgets));
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        let volumes = self.own(&census.directories.volumes).into_iter().flat_map(|(_, all)| all);
        for (path, reserved_mb) in volumes {
            if device(path) == device(&self.work_dir) {
                users.push(self.data(workloads, Kind::Volume, path, *reserved_mb));
            }
        }
        for (namespace, logs) in self.own(&census.directories.logs) {
            let tree = PathBuf::from(format!("logs:{}", namespace.as_deref().unwrap_or("/")));
            let bytes = self.walks.measure(&tree, || logs.iter().map(retention::size).sum());
            users.push(DiskUser {
                kind: Kind::Logs(logs.clone()),
                bytes,
                reserved_mb: 0,
                data: None,
            });
        }
        if self.scope.is_none() {
            for path in self.measurable_host_paths(&users) {
                users.push(self.data(workloads, Kind::HostPath, &path, 0));
            }
        }
        users
    }

    /// Measures a directory that weighs by its growth.
    fn data(
        &mut self,
        workloads: &Workloads,
        kind: fn(PathBuf) -> Kind,
        path: &Path,
        reserved_mb: u64,
    ) -> DiskUser {
        let counts_inodes = self.counts_inodes;
        let walk = || measure(workloads, vec![path.to_owned()], &[], counts_inodes);
        let bytes = self.walks.measure(path, walk);
        DiskUser { kind: kind(path.to_owned()), bytes, reserved_mb, data: Some(path.to_owned()) }
    }

    fn running(
        &mut self,
        workloads: &Workloads,
        workload: &Workload,
        mut directories: Vec<PathBuf>,
        replica: Option<&ReplicaFiles>,
    ) -> DiskUser {
        let mut mounts = Vec::new();
        for footprint in
            workload.containers.iter().filter_map(|id| workloads.containerizer.footprint(id))
        {
            directories.extend(footprint.layers);
            mounts.extend(footprint.mounts);
            self.layers.extend(footprint.pulled);
        }
        let data = replica.map(|it| it.layer.clone());
        // The spec of a container that became a replica while it ran has the former paths.
        if let Some(replica) = replica {
            directories.push(replica.layer.clone());
            mounts.push(replica.volumes.clone());
        }
        let counts_inodes = self.counts_inodes;
        let walk = || measure(workloads, directories, &workload.containers, counts_inodes);
        let bytes = self.walks.measure(Path::new(&workload.id), walk);
        let reserved_mb = workload.reserved("disk");
        DiskUser { kind: Kind::Running(workload.clone(), mounts), bytes, reserved_mb, data }
    }

    /// Lists the host paths on this disk that services and jobs can write to.
    fn measurable_host_paths(&mut self, users: &[DiskUser]) -> Vec<PathBuf> {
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
            // A workload has a namespace only in a cluster with quotas.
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
        measurable.cloned().collect()
    }

    /// Groups sandboxes that no longer change, each with whether its task was evicted, into users. Each is measured once.
    fn group_terminated(
        &mut self,
        workloads: &Workloads,
        sandboxes: Vec<(Arc<Sandbox>, bool)>,
        budgets: &Budgets,
    ) -> Vec<DiskUser> {
        let mut groups = BTreeMap::<(Option<String>, Option<String>), SizedSandboxes>::new();
        for (sandbox, was_evicted) in sandboxes {
            let (path, mut spent) = (&sandbox.path, Duration::ZERO);
            let mut walk = |counts_inodes: bool| {
                let began = Instant::now();
                let bytes = measure(workloads, vec![path.clone()], &[], counts_inodes);
                spent += began.elapsed();
                bytes
            };
            let (mut bytes, is_void) =
                *sandbox.size.get_or_init(|| (walk(false), was_evicted || is_tombstone(path)));
            if self.counts_inodes {
                bytes = *sandbox.size_with_inodes.get_or_init(|| walk(true));
            }
            self.walks.spent += spent;
            let (framework, task) = (name_of(path, 4), name_of(path, 2));
            let namespace = prefix_of_task(task).filter(|_| framework == budgets.framework);
            let owner = budgets.owner_of_results(framework, task).filter(|_| !is_void);
            let key = (namespace.map(str::to_owned), owner.map(str::to_owned));
            groups.entry(key).or_default().push((bytes, sandbox));
        }
        let users = groups.into_iter().map(|((_, owner), own)| DiskUser {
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
}

fn measure(
    workloads: &Workloads,
    directories: Vec<PathBuf>,
    containers: &[String],
    counts_inodes: bool,
) -> u64 {
    let usage = workloads.containerizer.disk_usage(
        directories,
        containers,
        Freshness::Current,
        counts_inodes,
    );
    if usage.is_complete { usage.bytes } else { UNMEASURABLE_BYTES }
}
