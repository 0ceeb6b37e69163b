//! Measures who uses the work directory's disk: workloads, volumes, and the sandboxes of terminated containers.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_containers::replicas::ReplicaFiles;
use agent_containers::storage::volume_paths::VolumePath;
use agent_model::allocation::scalar;
use agent_model::container_id;
use agent_model::sandbox_layout::{self, LATEST};
use agent_model::volume::{ROLES, Volume};
use agent_sys::du;
use protocol::v1;
use task_usage::{Budgets, prefix_of_task};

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
    /// The directory of a volume or of a replica's writable layer. Such a user weighs only by its growth.
    pub(super) data: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// The sandboxes and writable layers of a workload, which can also fill these mounts.
    Running(Workload, Vec<PathBuf>),
    Volume(PathBuf),
    /// The sandboxes of a namespace's terminated containers, with their bytes.
    Terminated(Vec<(u64, PathBuf)>),
}

impl DiskUser {
    pub(super) fn excess_mb(&self) -> u64 {
        (self.bytes >> 20).saturating_sub(self.reserved_mb)
    }
}

pub(super) struct Scanner {
    pub(super) work_dir: PathBuf,
    docker_volumes: PathBuf,
    /// The sandboxes of terminated containers do not change, and are measured once.
    terminated: BTreeMap<PathBuf, u64>,
}

impl Scanner {
    pub(super) fn new(config: &Flags) -> Self {
        let docker_volumes = config.work_dir.join(&config.docker.docker_volume_dir);
        Self { work_dir: config.work_dir.clone(), docker_volumes, terminated: BTreeMap::new() }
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
        let (mut users, mut replicas) = (Vec::new(), workloads.containerizer.replicas().files());
        // Listed after the sandboxes, since a container is in the state before it has one.
        for workload in workloads.list(budgets) {
            let own = sandboxes.remove(&workload.id);
            let own = own
                .unwrap_or_else(|| vec![sandbox_layout::standalone(&self.work_dir, &workload.id)]);
            let position =
                replicas.iter().position(|it| it.container_id.as_ref() == Some(&workload.id));
            let replica = position.map(|position| replicas.swap_remove(position));
            if is_wanted(workload.namespace.as_deref()) {
                users.push(running(workloads, workload, own, replica));
            }
        }
        // The layer of a stopped container counts, but nothing of it can be stopped.
        let stopped = replicas.into_iter().filter(|it| it.container_id.is_none());
        let stopped = stopped.map(|it| (it.layer, Some(it.role), u64::MAX));
        let known = std::mem::take(&mut self.terminated);
        let mut left = BTreeMap::<Option<String>, Vec<(u64, PathBuf)>>::new();
        for path in sandboxes.into_values().flatten() {
            let namespace = prefix_of_task(name_of(&path, 2))
                .filter(|_| name_of(&path, 4) == budgets.framework);
            if is_wanted(namespace) {
                let bytes = known.get(&path).copied().unwrap_or_else(|| measure(&path));
                left.entry(namespace.map(str::to_owned)).or_default().push((bytes, path.clone()));
                self.terminated.insert(path, bytes);
            }
        }
        for (namespace, own) in left {
            let bytes = own.iter().map(|(bytes, _)| *bytes).fold(0, u64::saturating_add);
            users.push(DiskUser {
                kind: Kind::Terminated(own),
                namespace,
                bytes,
                reserved_mb: 0,
                data: None,
            });
        }
        for (path, namespace, reserved_mb) in stopped.chain(self.volumes(workloads)) {
            if is_wanted(namespace.as_deref()) {
                users.push(DiskUser {
                    bytes: measure(&path),
                    data: Some(path.clone()),
                    kind: Kind::Volume(path),
                    namespace,
                    reserved_mb,
                });
            }
        }
        users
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
    workloads: &Workloads,
    workload: Workload,
    mut directories: Vec<PathBuf>,
    replica: Option<ReplicaFiles>,
) -> DiskUser {
    let (mut mounts, mut unlinked_bytes) = (Vec::new(), 0);
    for footprint in
        workload.containers.iter().filter_map(|id| workloads.containerizer.footprint(id))
    {
        directories.extend(footprint.layers);
        mounts.extend(footprint.mounts);
        unlinked_bytes += footprint.unlinked_bytes;
    }
    let data = replica.as_ref().map(|it| it.layer.clone());
    // The spec of a container that became a replica while it ran has the former paths.
    if let Some(replica) = replica {
        directories.push(replica.layer);
        mounts.push(replica.volumes);
    }
    directories.sort();
    directories.dedup_by(|inner, outer| inner.starts_with(outer));
    let bytes =
        directories.iter().map(|path| measure(path)).fold(unlinked_bytes, u64::saturating_add);
    let (namespace, reserved_mb) = (workload.namespace.clone(), workload.reserved("disk"));
    DiskUser { kind: Kind::Running(workload, mounts), namespace, bytes, reserved_mb, data }
}

fn measure(directory: &Path) -> u64 {
    du::measure(directory)
        .map_or(0, |it| if it.is_complete { it.bytes } else { UNMEASURABLE_BYTES })
}

/// Returns the component of a path that is `up` levels above the last.
pub(super) fn name_of(path: &Path, up: usize) -> &str {
    path.iter().nth_back(up).and_then(std::ffi::OsStr::to_str).unwrap_or_default()
}
