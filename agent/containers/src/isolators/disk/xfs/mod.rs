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

use agent_config::Config;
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
    /// Bytes that a container may have beyond what it asked for, until it is ended for them. Unset if it gets none.
    headroom: Option<u64>,
    interval: Duration,
    projects: Arc<Projects>,
    /// By the ids of those that live in no other.
    containers: Arc<Mutex<HashMap<String, Known>>>,
}

/// What the agent process knows of a container's disk. It is told again, and finds the project again, when another one
/// takes over.
#[derive(Debug, Default, Clone)]
struct Known {
    share: Allocation,
    project: Option<u32>,
}

/// Something that has a project.
struct Counted {
    /// On the same file system.
    directory: PathBuf,
    project: u32,
    quota: Option<Quota>,
}

impl Xfs {
    /// Errors say in words what is missing.
    pub(crate) fn new(config: &Config) -> Result<Self, String> {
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

    /// A panic elsewhere leaves the map whole: every change to it is one call.
    fn containers(&self) -> MutexGuard<'_, HashMap<String, Known>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is known of a container, or of the outermost one that it lives in.
    fn known(&self, container_id: &str) -> Known {
        let outermost = container_id::outermost(container_id);
        let known = self.containers().get(outermost).cloned().unwrap_or_default();
        if known.project.is_some() {
            return known;
        }
        // An earlier agent process has launched it.
        let spec = RuntimeDirectory(self.runtime_dir.join(container_id)).read_spec();
        let found = spec.and_then(|spec| self.projects.find(&spec.directory));
        let Ok(project @ Some(_)) = found else { return known };
        self.containers().entry(outermost.to_owned()).or_default().project = project;
        Known { project, ..known }
    }

    fn set_share(&self, container_id: &str, share: &Allocation) -> io::Result<()> {
        // What lives in others has what they have.
        if container_id::parent(container_id).is_some() {
            self.known(container_id);
            return Ok(());
        }
        self.containers().entry(container_id.to_owned()).or_default().share.clone_from(share);
        self.limit_sandbox(container_id)
    }

    fn limit_sandbox(&self, container_id: &str) -> io::Result<()> {
        let Known { share, project: Some(project) } = self.known(container_id) else {
            return Ok(());
        };
        let quota = quotas(&share.resources, &self.work_dir).remove(Path::new(""));
        projects::limit(&self.work_dir, project, self.limit(quota.map(|quota| quota.bytes)))
    }

    /// Bytes at which the kernel is to refuse more; 0 is never.
    fn limit(&self, quota: Option<u64>) -> u64 {
        let quota = quota.filter(|quota| self.is_enforced && *quota > 0);
        quota.map_or(0, |quota| quota.saturating_add(self.headroom.unwrap_or(0)))
    }

    fn count_sandbox(&self, container: &Container) -> io::Result<()> {
        let id = container_id::outermost(&container.id);
        if container.host.is_none() {
            let above = container.parent.as_ref().map(|parent| &parent.sandbox);
            let project = self.projects.find_or_make(above.unwrap_or(&container.sandbox))?;
            self.containers().entry(id.to_owned()).or_default().project = Some(project);
            if above.is_none() {
                return self.set_share(id, &container.share);
            }
        } else if let Some(project) = self.known(host(container)).project {
            projects::join(&container.sandbox, project)?;
        }
        self.limit_sandbox(id)
    }

    /// What a container changes of its images counts, too, if it is on the same file system.
    fn count_changes(&self, container: &Container) -> io::Result<()> {
        let Some(project) = self.known(host(container)).project else { return Ok(()) };
        let changes = image_changes::changes(&self.work_dir, &container.id);
        DirBuilder::new().recursive(true).mode(0o700).create(&changes)?;
        if fs::metadata(&changes)?.dev() != fs::metadata(&self.work_dir)?.dev() {
            return Ok(());
        }
        projects::join(&changes, project)
    }

    /// So do the files that it has been given beside its directories.
    fn count_files(&self, container: &Container, spec: &Spec) -> io::Result<()> {
        let Some(project) = self.known(host(container)).project else { return Ok(()) };
        for file in spec.file_system.iter().flat_map(|it| &it.own_files) {
            let file = File::open(file)?;
            if file.metadata()?.dev() == fs::metadata(&self.work_dir)?.dev() {
                kernel::set_project(&file, project, false)?;
            }
        }
        Ok(())
    }

    fn count_volumes(&self, resources: &[v1::Resource]) -> Result<(), IsolateError> {
        for (directory, quota) in quotas(resources, &self.work_dir) {
            // Who has a whole disk has its limit.
            if quota.disk.is_some() && !quota.is_whole_disk() {
                self.count_volume(&directory, quota.bytes).map_err(failed(&directory))?;
            }
        }
        Ok(())
    }

    fn count_volume(&self, directory: &Path, bytes: u64) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let project = self.projects.find_or_make(directory)?;
        projects::limit(directory, project, self.limit(Some(bytes)))
    }

    /// All that the kernel counts for a container.
    fn counted(&self, container_id: &str) -> Vec<Counted> {
        let known = self.known(container_id);
        let mut quotas = quotas(&known.share.resources, &self.work_dir);
        let (directory, quota) = (self.work_dir.clone(), quotas.remove(Path::new("")));
        let sandbox = known.project.map(|project| Counted { directory, project, quota });
        let volumes = quotas.into_iter().filter(|(_, quota)| !quota.is_whole_disk());
        let volumes = volumes.filter_map(|(directory, quota)| {
            let project = self.projects.find(&directory).ok()??;
            Some(Counted { directory, project, quota: Some(quota) })
        });
        sandbox.into_iter().chain(volumes).collect()
    }

    /// What there is too much of.
    fn look(&self, container_id: &str) -> Option<Limitation> {
        self.counted(container_id).into_iter().find_map(|it| {
            let bytes = projects::used(&it.directory, it.project).ok()?;
            let quota = it.quota.map(|quota| quota.bytes).filter(|bytes| *bytes > 0)?;
            exceeded(quota, &DiskUsage { bytes, is_whole: true })
        })
    }
}

impl Isolator for Xfs {
    fn name(&self) -> &'static str {
        "disk/xfs"
    }

    fn recover(&self, _known: &BTreeSet<String>) {
        match self.projects.clear(&self.work_dir) {
            Ok(0) => {}
            Ok(count) => tracing::info!(count, "cleared quotas of unused XFS projects"),
            Err(error) => tracing::warn!(%error, "cannot clear XFS project quotas"),
        }
    }

    fn prepare(&self, container: &Container, _spec: &mut Spec) -> Result<(), IsolateError> {
        self.count_sandbox(container).map_err(failed(&container.sandbox))?;
        if container.has_images() {
            self.count_changes(container).map_err(failed(&self.work_dir))?;
        }
        let above = container.parent.iter().flat_map(|parent| &parent.resources);
        let resources = container.share.resources.iter().chain(above);
        self.count_volumes(&resources.cloned().collect::<Vec<_>>())
    }

    fn fetched(&self, container: &Container, spec: &Spec) -> Result<(), IsolateError> {
        if spec.is_sealed() {
            self.count_changes(container).map_err(failed(&self.work_dir))?;
        }
        self.count_files(container, spec).map_err(failed(Path::new("/etc")))
    }

    fn add_volume(
        &self,
        _: &str,
        _: &RunningParent,
        volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        self.count_volumes(std::slice::from_ref(volume))
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        self.headroom?;
        let (this, id) = (self.clone(), container_id.to_owned());
        let watched = async move {
            loop {
                let (looking, id) = (this.clone(), id.clone());
                // A look that broke is made again.
                let look = tokio::task::spawn_blocking(move || looking.look(&id));
                if let Ok(Some(limitation)) = look.await {
                    return limitation;
                }
                tokio::time::sleep(this.interval).await;
            }
        };
        Some(watched.boxed())
    }

    /// It may have filled its headroom between two looks, and failed by that.
    fn overstepped(&self, container_id: &str) -> Option<Limitation> {
        self.headroom.and_then(|_| self.look(container_id))
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let doing = "cannot update the disk quota".to_owned();
        self.set_share(container_id, share).map_err(|source| IsolateError::Io { doing, source })
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        for Counted { directory, project, quota } in self.counted(container_id) {
            let used = projects::used(&directory, project).ok();
            match quota {
                Some(quota) if quota.disk.is_some() => {
                    statistics.disk_statistics.push(quota.told(used));
                }
                quota => {
                    statistics.disk_limit_bytes = quota.map(|quota| quota.bytes);
                    statistics.disk_used_bytes = used;
                }
            }
        }
        let quotas = quotas(&self.known(container_id).share.resources, &self.work_dir);
        for (directory, quota) in quotas.into_iter().filter(|(_, quota)| quota.is_whole_disk()) {
            let disk = statvfs(&directory).ok();
            let used = disk.map(|it| (it.blocks() - it.blocks_free()) * it.fragment_size());
            statistics.disk_statistics.push(quota.told(used));
        }
    }

    /// The kernel counts for as long as there are files.
    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.containers().remove(container_id);
        Ok(())
    }
}

fn failed(what: &Path) -> impl FnOnce(io::Error) -> IsolateError {
    let doing = format!("cannot assign an XFS project to {}", what.display());
    move |source| IsolateError::Io { doing, source }
}

/// The id of the container that one lives in, or its own.
fn host(container: &Container) -> &str {
    let host = container.host.as_ref().and_then(|_| container_id::parent(&container.id));
    host.unwrap_or(&container.id)
}
