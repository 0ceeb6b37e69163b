//! Lists what uses the work directory's disk, once for all disk monitors. It walks no tree.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_containers::replicas::ReplicaFiles;
use agent_containers::storage::volume_paths::VolumePath;
use agent_model::allocation::scalar;
use agent_model::container_id;
use agent_model::layout::WORKLOAD_LOGS;
use agent_model::sandbox_layout;
use agent_model::volume::{ROLES, Volume};
use protocol::v1;
use task_logs::layout::{Log, namespace_of};
use task_usage::{Budgets, prefix_of_task};

use super::walks::SPACING;
use super::workloads::{Workload, Workloads};
use crate::runtime::sandboxes::{Listing, Sandbox, Sandboxes, descend};

/// Listings are spaced by their duration, up to this time. Workloads are listed each time.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Entries by their namespaces.
type Grouped<T> = BTreeMap<Option<String>, Vec<T>>;

/// The users of the disk at one time.
pub(super) struct Census {
    pub(super) workloads: Vec<Workload>,
    /// The sandbox of each executor's container, which a listing may not have yet.
    pub(super) first_sandboxes: BTreeMap<String, PathBuf>,
    pub(super) replicas: Vec<ReplicaFiles>,
    /// The containers that were evicted for disk space. Their last sandboxes have no results.
    pub(super) evicted: BTreeSet<String>,
    pub(super) directories: Arc<Directories>,
    /// Whether the directories are those of an earlier census.
    pub(super) is_behind: bool,
}

#[derive(Default)]
pub(super) struct Directories {
    /// The sandboxes of executors.
    pub(super) sandboxes: Arc<Grouped<Arc<Sandbox>>>,
    /// The directories of volumes, with their sizes. Another disk may be mounted there.
    pub(super) volumes: Grouped<(PathBuf, u64)>,
    pub(super) logs: Grouped<Log>,
}

impl Census {
    /// Returns whether a namespace has anything on this host.
    pub(super) fn has(&self, namespace: &str) -> bool {
        let (key, all) = (Some(namespace.to_owned()), &self.directories);
        all.sandboxes.contains_key(&key)
            || all.volumes.contains_key(&key)
            || all.logs.contains_key(&key)
            || self.workloads.iter().any(|it| it.namespace == key)
            || self.replicas.iter().any(|it| it.role == namespace)
    }
}

pub(super) struct CensusTaker {
    work_dir: PathBuf,
    docker_volumes: PathBuf,
    sandboxes: Sandboxes,
    /// The sandboxes and the built-in scheduler's framework that `directories` was grouped from.
    source: (Arc<Listing>, String),
    directories: Arc<Directories>,
    due_at: Instant,
    evicted: BTreeSet<String>,
}

impl CensusTaker {
    pub(super) fn new(config: &Flags, sandboxes: Sandboxes) -> Self {
        Self {
            work_dir: config.work_dir.clone(),
            docker_volumes: docker_volumes(config),
            sandboxes,
            source: (Arc::default(), String::new()),
            directories: Arc::default(),
            due_at: Instant::now(),
            evicted: BTreeSet::new(),
        }
    }

    pub(super) fn take(&mut self, workloads: &mut Workloads, budgets: &Budgets) -> Census {
        let began = Instant::now();
        let is_behind = self.may_reuse_directories(budgets);
        if !is_behind {
            self.directories = Arc::new(Directories {
                sandboxes: self.list_sandboxes(budgets),
                volumes: self.list_volumes(workloads),
                logs: self.list_logs(budgets),
            });
            self.due_at = Instant::now() + (began.elapsed() * SPACING).min(PAUSE_MAX);
        }
        let replicas = workloads.containerizer.replicas().files();
        // Listed after the sandboxes, since a container is in the state before it has one.
        let running = workloads.list(budgets);
        self.add_evicted(workloads.containerizer.take_disk_victims());
        if is_behind && !self.may_reuse_directories(budgets) {
            return self.take(workloads, budgets);
        }
        Census {
            workloads: running,
            first_sandboxes: self.first_sandboxes(workloads),
            replicas,
            evicted: self.evicted.clone(),
            directories: Arc::clone(&self.directories),
            is_behind,
        }
    }

    fn may_reuse_directories(&self, budgets: &Budgets) -> bool {
        Instant::now() < self.due_at && self.source.1 == budgets.framework
    }

    /// Records evicted containers, and expires the listing. In an earlier one, the last sandbox of a slot can be that of an
    /// index which has succeeded.
    fn add_evicted(&mut self, containers: Vec<String>) {
        if !containers.is_empty() {
            self.due_at = Instant::now();
        }
        self.evicted.extend(containers);
    }

    fn first_sandboxes(&self, workloads: &Workloads) -> BTreeMap<String, PathBuf> {
        let data = workloads.data.read();
        let all = data.state.executors.iter().map(|(key, executor)| {
            let id = &executor.container_id;
            (id.clone(), sandbox_layout::path(&self.work_dir, data.state.agent_id(), key, id))
        });
        all.collect()
    }

    fn list_sandboxes(&mut self, budgets: &Budgets) -> Arc<Grouped<Arc<Sandbox>>> {
        let listing = self.sandboxes.list().unwrap_or_default();
        if Arc::ptr_eq(&listing, &self.source.0) && self.source.1 == budgets.framework {
            return Arc::clone(&self.directories.sandboxes);
        }
        let (mut groups, mut evicted) = (Grouped::<Arc<Sandbox>>::new(), BTreeSet::<String>::new());
        let of_executors = self.work_dir.join("slaves");
        for sandbox in listing.sandboxes.iter().filter(|it| it.path.starts_with(&of_executors)) {
            let (framework, task) = (name_of(&sandbox.path, 4), name_of(&sandbox.path, 2));
            let namespace = prefix_of_task(task).filter(|_| framework == budgets.framework);
            groups.entry(namespace.map(str::to_owned)).or_default().push(Arc::clone(sandbox));
            evicted.extend(self.evicted.take(container_of(sandbox)));
        }
        (self.source, self.evicted) = ((listing, budgets.framework.clone()), evicted);
        Arc::new(groups)
    }

    fn list_volumes(&self, workloads: &Workloads) -> Grouped<(PathBuf, u64)> {
        let total = workloads.data.read().state.total.clone();
        let (mut sizes, mut groups) = (BTreeMap::new(), Grouped::<(PathBuf, u64)>::new());
        for resource in &total {
            let resource: &v1::Resource = resource;
            if let Some(volume) = Volume::of(resource).filter(|it| it.disk.is_work_dirs()) {
                let size = scalar(std::slice::from_ref(resource), "disk").ceil() as u64;
                sizes.insert(volume.directory(&self.work_dir), size);
            }
        }
        // An anonymous volume has a directory before it is a resource.
        for path in descend(&self.work_dir, &[ROLES, "*", "*"]).unwrap_or_default() {
            let (role, size) =
                (name_of(&path, 1).to_owned(), sizes.get(&path).copied().unwrap_or(0));
            groups.entry(Some(role)).or_default().push((path, size));
        }
        for path in descend(&self.docker_volumes, &["*"]).unwrap_or_default() {
            let namespace = name_of(&path, 0).split_once('_').map(|(prefix, _)| prefix.to_owned());
            groups.entry(namespace).or_default().push((path, 0));
        }
        groups
    }

    fn list_logs(&self, budgets: &Budgets) -> Grouped<Log> {
        let mut groups = Grouped::<Log>::new();
        for log in Log::all(&self.work_dir.join(WORKLOAD_LOGS)).unwrap_or_default() {
            let namespace =
                namespace_of(&log.workload).filter(|_| log.belongs_to(&budgets.framework));
            groups.entry(namespace.map(str::to_owned)).or_default().push(log);
        }
        groups
    }
}

pub(super) fn docker_volumes(config: &Flags) -> PathBuf {
    config.work_dir.join(&config.docker.docker_volume_dir)
}

/// Returns the top-level container that a sandbox belongs to.
pub(super) fn container_of(sandbox: &Sandbox) -> &str {
    container_id::outermost(name_of(&sandbox.path, 0))
}

/// Returns the component of a path that is `up` levels above the last.
pub(super) fn name_of(path: &Path, up: usize) -> &str {
    path.iter().nth_back(up).and_then(std::ffi::OsStr::to_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::event_loop::SharedData;

    #[test]
    fn a_listing_from_before_an_eviction_is_not_reused() {
        let budgets = Budgets::default();
        let mut taker = CensusTaker {
            work_dir: PathBuf::new(),
            docker_volumes: PathBuf::new(),
            sandboxes: Sandboxes::new(Path::new(""), SharedData::default()),
            source: (Arc::default(), budgets.framework.clone()),
            directories: Arc::default(),
            due_at: Instant::now() + Duration::from_secs(3600),
            evicted: BTreeSet::new(),
        };
        taker.add_evicted(Vec::new());
        assert!(taker.may_reuse_directories(&budgets));
        taker.add_evicted(vec!["slot".to_owned()]);
        assert!(!taker.may_reuse_directories(&budgets) && taker.evicted.contains("slot"));
    }
}
