//! Isolator `disk/xfs`: accounts for and optionally limits sandboxes and persistent volumes with XFS project quotas.
//!
//! Nested containers share the quota of their top-level container.

mod projects;

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_config::Flags;
use agent_model::allocation::Allocation;
use agent_model::container_id;
use agent_model::exit::Limitation;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::du::DiskUsage;
use agent_sys::kernel;
use futures::FutureExt;
use futures::future::BoxFuture;
use nix::sys::statvfs::statvfs;
use protocol::v1;

use self::projects::Projects;
use super::du::{Quota, exceeded, quotas};
use crate::container::{Container, RunningParent};
use crate::isolators::Isolator;
use crate::isolators::filesystem::image_changes;

#[derive(Debug, Clone)]
pub(crate) struct Xfs {
    runtime_dir: PathBuf,
    work_dir: PathBuf,
    is_enforced: bool,
    /// Bytes that a container may write beyond its quota before it is killed. `None` if containers are not killed.
    headroom: Option<u64>,
    interval: Duration,
    projects: Arc<Projects>,
    /// By the id of the top-level container.
    containers: Arc<Mutex<HashMap<String, TrackedContainer>>>,
}

/// In-memory disk state of a container. After an agent restart, the resources are reported again and the project is
/// looked up.
#[derive(Debug, Default, Clone)]
struct TrackedContainer {
    share: Allocation,
    project: Option<u32>,
}

/// A sandbox or volume with a project id.
struct ProjectDirectory {
    /// A directory on the project's filesystem.
    directory: PathBuf,
    project: u32,
    quota: Option<Quota>,
}

impl Xfs {
    /// Fails unless the work directory has XFS project quotas.
    pub(crate) fn new(config: &Flags) -> Result<Self, String> {
        let (flags, work_dir) = (&config.isolation, config.work_dir.clone());
        let is_enforced = flags.enforce_container_disk_quota;
        projects::check(&work_dir, is_enforced)?;
        let headroom = Some(flags.xfs.xfs_quota_headroom);
        Ok(Self {
            runtime_dir: config.runtime_dir(),
            work_dir,
            is_enforced,
            headroom: headroom.filter(|_| is_enforced && flags.xfs.xfs_kill_containers),
            interval: flags.container_disk_watch_interval,
            projects: Arc::new(Projects::new(flags.xfs.xfs_project_range.clone())),
            containers: Arc::default(),
        })
    }

    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn containers(&self) -> MutexGuard<'_, HashMap<String, TrackedContainer>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state of the container's top-level container.
    fn tracked(&self, container_id: &str) -> TrackedContainer {
        let outermost = container_id::outermost(container_id);
        let tracked = self.containers().get(outermost).cloned().unwrap_or_default();
        if tracked.project.is_some() {
            return tracked;
        }
        // A previous agent process launched it.
        let spec = RuntimeDirectory(self.runtime_dir.join(container_id)).read_spec();
        let found = spec.and_then(|spec| self.projects.find(&spec.directory));
        let Ok(project @ Some(_)) = found else { return tracked };
        self.containers().entry(outermost.to_owned()).or_default().project = project;
        TrackedContainer { project, ..tracked }
    }

    fn set_share(&self, container_id: &str, share: &Allocation) -> io::Result<()> {
        // Nested containers share their parent's quota.
        if container_id::parent(container_id).is_some() {
            self.tracked(container_id);
            return Ok(());
        }
        self.containers().entry(container_id.to_owned()).or_default().share.clone_from(share);
        self.limit_sandbox(container_id)
    }

    fn limit_sandbox(&self, container_id: &str) -> io::Result<()> {
        let TrackedContainer { share, project: Some(project) } = self.tracked(container_id) else {
            return Ok(());
        };
        let quota = quotas(&share.resources, &self.work_dir).remove(Path::new(""));
        projects::limit(&self.work_dir, project, self.limit(quota.map(|quota| quota.bytes)))
    }

    /// Returns the hard limit in bytes; 0 is unlimited.
    fn limit(&self, quota: Option<u64>) -> u64 {
        let quota = quota.filter(|quota| self.is_enforced && *quota > 0);
        quota.map_or(0, |quota| quota.saturating_add(self.headroom.unwrap_or(0)))
    }

    fn assign_sandbox(&self, container: &Container) -> io::Result<()> {
        let id = container_id::outermost(&container.id);
        if container.running_parent.is_none() {
            let outer = container.parent.as_ref().map(|parent| &parent.sandbox);
            let project = self.projects.find_or_make(outer.unwrap_or(&container.sandbox))?;
            self.containers().entry(id.to_owned()).or_default().project = Some(project);
            if outer.is_none() {
                return self.set_share(id, &container.share);
            }
        } else if let Some(project) = self.tracked(host(container)).project {
            projects::join(&container.sandbox, project)?;
        }
        self.limit_sandbox(id)
    }

    /// Adds the writable image layers to the project, if they are on the same filesystem.
    fn assign_changes(&self, container: &Container) -> io::Result<()> {
        let Some(project) = self.tracked(host(container)).project else { return Ok(()) };
        let changes = image_changes::root_changes(&self.work_dir, container);
        DirBuilder::new().recursive(true).mode(0o700).create(&changes)?;
        if fs::metadata(&changes)?.dev() != fs::metadata(&self.work_dir)?.dev() {
            return Ok(());
        }
        projects::join(&changes, project)
    }

    /// Adds the container's private files outside its directories to the project.
    fn assign_files(&self, container: &Container, spec: &Spec) -> io::Result<()> {
        let Some(project) = self.tracked(host(container)).project else { return Ok(()) };
        for file in spec.file_system.iter().flat_map(|it| &it.own_files) {
            let file = File::open(file)?;
            if file.metadata()?.dev() == fs::metadata(&self.work_dir)?.dev() {
                kernel::set_project(&file, project, false)?;
            }
        }
        Ok(())
    }

    fn assign_volumes(&self, resources: &[v1::Resource]) -> Result<(), IsolateError> {
        for (directory, quota) in quotas(resources, &self.work_dir) {
            // A MOUNT disk is limited by its size.
            if quota.disk.is_some() && !quota.is_whole_disk() {
                self.assign_volume(&directory, quota.bytes).map_err(failed(&directory))?;
            }
        }
        Ok(())
    }

    fn assign_volume(&self, directory: &Path, bytes: u64) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let project = self.projects.find_or_make(directory)?;
        projects::limit(directory, project, self.limit(Some(bytes)))
    }

    /// Returns the projects of a container.
    fn project_directories(&self, container_id: &str) -> Vec<ProjectDirectory> {
        let tracked = self.tracked(container_id);
        let mut quotas = quotas(&tracked.share.resources, &self.work_dir);
        let (directory, quota) = (self.work_dir.clone(), quotas.remove(Path::new("")));
        let sandbox = tracked.project.map(|project| ProjectDirectory { directory, project, quota });
        let volumes = quotas.into_iter().filter(|(_, quota)| !quota.is_whole_disk());
        let volumes = volumes.filter_map(|(directory, quota)| {
            let project = self.projects.find(&directory).ok()??;
            Some(ProjectDirectory { directory, project, quota: Some(quota) })
        });
        sandbox.into_iter().chain(volumes).collect()
    }

    /// Returns the first quota that is exceeded.
    fn check_quotas(&self, container_id: &str) -> Option<Limitation> {
        self.project_directories(container_id).into_iter().find_map(|it| {
            let bytes = projects::used(&it.directory, it.project).ok()?;
            let quota = it.quota.map(|quota| quota.bytes).filter(|bytes| *bytes > 0)?;
            exceeded(quota, &DiskUsage { bytes, is_complete: true })
        })
    }
}

impl Isolator for Xfs {
    fn name(&self) -> &'static str {
        "disk/xfs"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    fn recover(&self, _known: &BTreeSet<String>) {
        match self.projects.clear(&self.work_dir) {
            Ok(0) => {}
            Ok(count) => tracing::info!(count, "cleared quotas of unused XFS projects"),
            Err(error) => tracing::warn!(%error, "cannot clear XFS project quotas"),
        }
    }

    fn prepare(&self, container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        self.assign_sandbox(container).map_err(failed(&container.sandbox))?;
        if container.has_images() {
            self.assign_changes(container).map_err(failed(&self.work_dir))?;
        }
        let outer = container.parent.iter().flat_map(|parent| &parent.resources);
        let resources = container.share.resources.iter().chain(outer);
        self.assign_volumes(&resources.cloned().collect::<Vec<_>>())
    }

    fn post_fetch(&self, container: &Container, spec: &Spec) -> Result<(), IsolateError> {
        if spec.is_sealed() {
            self.assign_changes(container).map_err(failed(&self.work_dir))?;
        }
        self.assign_files(container, spec).map_err(failed(Path::new("/etc")))
    }

    fn add_volume(
        &self,
        _: &str,
        _: &RunningParent,
        volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        self.assign_volumes(std::slice::from_ref(volume))
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        self.headroom?;
        let (this, id) = (self.clone(), container_id.to_owned());
        let watched = async move {
            loop {
                let (isolator, id) = (this.clone(), id.clone());
                // A failed check is retried.
                let check_quotas = tokio::task::spawn_blocking(move || isolator.check_quotas(&id));
                if let Ok(Some(limitation)) = check_quotas.await {
                    return limitation;
                }
                tokio::time::sleep(this.interval).await;
            }
        };
        Some(watched.boxed())
    }

    /// The container may have filled its headroom and failed between two checks.
    fn exceeded_limit(&self, container_id: &str) -> Option<Limitation> {
        self.headroom.and_then(|_| self.check_quotas(container_id))
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let doing = "cannot update the disk quota".to_owned();
        self.set_share(container_id, share).map_err(|source| IsolateError::Io { doing, source })
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        for ProjectDirectory { directory, project, quota } in self.project_directories(container_id)
        {
            let used = projects::used(&directory, project).ok();
            match quota {
                Some(quota) if quota.disk.is_some() => {
                    statistics.disk_statistics.push(quota.into_statistics(used));
                }
                quota => {
                    statistics.disk_limit_bytes = quota.map(|quota| quota.bytes);
                    statistics.disk_used_bytes = used;
                }
            }
        }
        let quotas = quotas(&self.tracked(container_id).share.resources, &self.work_dir);
        for (directory, quota) in quotas.into_iter().filter(|(_, quota)| quota.is_whole_disk()) {
            let disk = statvfs(&directory).ok();
            let used = disk.map(|it| (it.blocks() - it.blocks_free()) * it.fragment_size());
            statistics.disk_statistics.push(quota.into_statistics(used));
        }
    }

    /// The project remains in use until its files are deleted.
    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.containers().remove(container_id);
        Ok(())
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> IsolateError {
    let doing = format!("cannot assign an XFS project to {}", path.display());
    move |source| IsolateError::Io { doing, source }
}

/// Returns the parent's id for a nested container, and its own id otherwise.
fn host(container: &Container) -> &str {
    let host = container.running_parent.as_ref().and_then(|_| container_id::parent(&container.id));
    host.unwrap_or(&container.id)
}
