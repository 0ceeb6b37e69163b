//! What the work on volumes needs of the agent, and its directories beside the volumes.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use agent_containers::replicas::Replicas;
use agent_containers::storage::host_data::HostData;
use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_containers::storage::volume_paths::{DiskPath, VolumePath};
use agent_model::volume::{DiskSource, Volume};
use agent_sys::disk_space;
use agent_sys::mountinfo::{self, Mount};
use backup::orders::{self, Order};
use backup::restic::Repository;
use protocol::tls::Tls;

use super::CopyStore;
use crate::runtime::event_loop::SharedData;

/// The directory, beside the copies of volumes, with their records of uploaded files.
pub(super) const RECORDS: &str = ".merges";
/// The directory, in a backup's [`RECORDS`], with the lists of sparse files.
pub(super) const SPARSE_FILES: &str = ".sparse";
/// The directory, in a backup's [`RECORDS`], with the lists of [original times](super::shifts).
pub(super) const SHIFTED_FILES: &str = ".times";
/// The directory, in a backup's [`RECORDS`], with a file for each volume that stands for a host path, which contains that path.
pub(super) const HOST_PATHS: &str = ".paths";
pub(super) const TRASH: &str = ".trash";

/// An agent's volumes and containers.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) data: SharedData,
    pub(crate) directories: Arc<VolumeDirectories>,
    pub(crate) kept: Arc<CopyStore>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) work_dir: PathBuf,
    pub(crate) runtime_dir: PathBuf,
    pub(crate) tls: Option<Tls>,
    /// The space that copies leave free.
    pub(crate) reserved_bytes: u64,
    /// The volumes that other agents may read, by the hash of their ticket.
    pub(crate) served: Mutex<BTreeMap<String, Vec<orders::Volume>>>,
}

impl Host {
    pub(super) fn volume(&self, wanted: &orders::Volume) -> io::Result<Volume> {
        let is_wanted = |it: &Volume| it.role == wanted.role && it.id == wanted.id;
        let volume =
            self.data.read().state.total.iter().filter_map(|it| Volume::of(it)).find(is_wanted);
        // The state has a new volume before its checkpoint is durable, and its directory is created afterwards.
        volume.filter(|it| self.directories.is_desired(it)).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::WouldBlock,
                format!("waiting for the agent to create the volume {}", wanted.id),
            )
        })
    }

    /// Returns a volume that the agent has, with the directory of its data. It creates a missing directory.
    pub(super) fn find(&self, wanted: &orders::Volume) -> io::Result<(Volume, PathBuf)> {
        let volume = self.volume(wanted)?;
        let (directory, _) = self.directories.find_unguarded(&volume)?;
        let Some(path) = wanted.host_path.as_deref().map(Path::new) else {
            return Ok((volume, directory));
        };
        HostData::new(&self.work_dir).check_disk(path)?;
        if !path.exists() {
            // The directory must not pass for the data.
            self.directories.set_lacks_data(&volume, true)?;
            fs::create_dir_all(path)?;
        }
        Ok((volume, self.resolve(path)?))
    }

    /// Like [`Self::find`], but fails unless the volume has its data.
    pub(super) fn find_complete(&self, wanted: &orders::Volume) -> io::Result<(Volume, PathBuf)> {
        self.replicas.check_complete(&wanted.id)?;
        self.directories.check_present(&self.volume(wanted)?)?;
        if let Some(path) = wanted.host_path.as_deref().map(Path::new) {
            HostData::new(&self.work_dir).check(path)?;
            self.resolve(path)?;
        }
        let (volume, directory) = self.find(wanted)?;
        self.directories.check_data(&volume).map(|()| (volume, directory))
    }

    /// Resolves a host path, unless a restore of it would replace more than the files of one directory.
    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let failed =
            |cause: &str| io::Error::other(format!("host path {} {cause}", path.display()));
        let real = path.canonicalize().map_err(|error| failed(&format!("is unusable: {error}")))?;
        let overlaps = |own: &PathBuf| {
            own.canonicalize().is_ok_and(|it| it.starts_with(&real) || real.starts_with(it))
        };
        let is_below = |it: &Mount| it.mount_point != real && it.mount_point.starts_with(&real);
        if !real.is_dir() {
            Err(failed("is not a directory"))
        } else if [&self.work_dir, &self.runtime_dir].into_iter().any(overlaps) {
            Err(failed("overlaps the agent's directories"))
        } else if mountinfo::all()?.iter().any(is_below) {
            Err(failed("contains a mount point"))
        } else {
            Ok(real)
        }
    }

    /// Returns whether a volume's data arrives and leaves by a rename of its directory.
    pub(super) fn is_renamed(&self, volume: &Volume, directory: &Path) -> bool {
        volume.disk.is_work_dirs() && directory == volume.directory(&self.work_dir)
    }

    pub(super) fn find_all(&self, wanted: &[orders::Volume]) -> io::Result<Vec<(Volume, PathBuf)>> {
        wanted.iter().map(|it| self.find(it)).collect()
    }

    /// Returns the path of a directory beside the volumes of the work directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        DiskSource::Shared(PathBuf::new()).volumes(&self.work_dir).join(name)
    }

    /// Creates such a directory, for the agent's user only.
    pub(super) fn create(&self, name: &str) -> io::Result<PathBuf> {
        fs::create_dir_all(self.path(""))?;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.path(name))
            .map(|()| self.path(name))
    }

    /// Removes a directory from its place at once, and deletes it in the background.
    pub(super) fn discard(&self, directory: &Path) {
        let discarded = self.create(TRASH).and_then(|trash| {
            let name = trash.join(uuid::Uuid::new_v4().to_string());
            fs::rename(directory, &name)?;
            std::thread::Builder::new().spawn(move || agent_sys::remove::remove(&name))
        });
        if let Err(error) = discarded {
            tracing::warn!(directory = %directory.display(), %error, "cannot delete a copy of volumes");
        }
    }

    /// Fails unless `bytes` more fit beside the volumes without the eviction of a task.
    pub(super) fn check_space(&self, bytes: u64) -> io::Result<()> {
        let free = spare_bytes(&self.path(""), &self.work_dir, self.reserved_bytes)?;
        if bytes < free {
            return Ok(());
        }
        let cause = format!(
            "too little space for a copy: it needs {}MB more, and {}MB are free",
            (bytes >> 20) + 1,
            free >> 20
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, cause))
    }

    /// Returns whether the disk of a directory is below the reserve of eviction, or that of downloads and archives.
    pub(super) fn is_short(&self, directory: &Path) -> bool {
        // Some filesystems report no size.
        let has_size = rustix::fs::statvfs(directory).is_ok_and(|it| it.f_blocks > 0);
        let spare = spare_bytes(directory, &self.work_dir, self.reserved_bytes);
        let checked = fs::File::open(directory).and_then(|it| disk_space::check(0, it));
        has_size && spare.is_ok_and(|it| it == 0)
            || checked.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
    }

    /// Opens a repository, with a cache on this host.
    pub(super) fn open(&self, repository: &Repository) -> io::Result<Repository> {
        let mut repository = repository.clone();
        repository.cache = Some(self.create(".cache")?);
        Ok(repository)
    }

    /// Replaces the volumes that other agents may read.
    pub(super) fn serve<'a>(&self, orders: impl Iterator<Item = &'a Order>) {
        let served = orders.filter_map(|it| match it {
            Order::Serve { volumes, ticket } => {
                Some((pki::fingerprint(ticket.as_bytes()), volumes.clone()))
            }
            _ => None,
        });
        *self.served.lock().unwrap_or_else(PoisonError::into_inner) = served.collect();
    }
}

/// Returns the space for copies in `volumes`. If that is a separate disk, at most a tenth of it is reserved.
fn spare_bytes(volumes: &Path, work_dir: &Path, reserved: u64) -> io::Result<u64> {
    let device = work_dir.metadata()?.dev();
    let is_separate = volumes.metadata().is_ok_and(|it| it.dev() != device);
    let disk = rustix::fs::statvfs(if is_separate { volumes } else { work_dir })?;
    let [size, free] = [disk.f_blocks, disk.f_bavail].map(|it| it.saturating_mul(disk.f_frsize));
    Ok(free.saturating_sub(if is_separate { reserved.min(size / 10) } else { reserved }))
}

/// Rejects an id that is not a single path component.
pub(super) fn component(id: &str) -> io::Result<&str> {
    let is_name = agent_model::container_id::is_name(id)
        && ![RECORDS, SPARSE_FILES, SHIFTED_FILES, HOST_PATHS].contains(&id);
    is_name.then_some(id).ok_or_else(|| io::Error::other(format!("{id:?} is not a valid name")))
}

#[cfg(test)]
mod tests {
    use nix::mount::{MntFlags, MsFlags, mount, umount2};

    use super::*;

    #[test]
    fn copies_are_limited_by_the_disk_that_has_the_volumes() {
        let work_dir = tempfile::tempdir().expect("a temporary directory");
        let volumes = work_dir.path().join("volumes");
        let spare = |reserved| spare_bytes(&volumes, work_dir.path(), reserved).expect("measured");
        assert_eq!(spare(u64::MAX), 0);
        fs::create_dir(&volumes).expect("created");
        let kind = Some("tmpfs");
        if mount(kind, &volumes, kind, MsFlags::empty(), Some("size=10m")).is_err() {
            return agent_sys::testing::skip("requires permission to mount");
        }
        let found = [0, u64::MAX].map(spare);
        umount2(&volumes, MntFlags::MNT_DETACH).expect("unmounted");
        assert_eq!(found, [10 << 20, 9 << 20]);
    }
}
