//! Resolves the host directories of persistent volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use agent_config::Flags;
use agent_model::volume::{DiskSource, Volume};

use super::root_volumes;

/// Timeout for resolving the path to a disk.
pub(crate) const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves the host path of a disk.
pub trait DiskPath: Sized {
    /// Returns the agent's directory of volumes on the disk. The root itself would belong to the volume's user.
    fn volumes(&self, work_dir: &Path) -> PathBuf;
}

impl DiskPath for DiskSource {
    fn volumes(&self, work_dir: &Path) -> PathBuf {
        let (Self::Shared(root) | Self::Whole(root)) = self;
        let (Ok(root) | Err(root)) = canonical_root(work_dir, root);
        root.join("volumes")
    }
}

/// Resolves the host path of a persistent volume.
pub trait VolumePath: Sized {
    /// Returns `volumes/roles/<role>/<id>` on its disk, or the root of a MOUNT disk imported from Mesos.
    fn directory(&self, work_dir: &Path) -> PathBuf;
}

impl VolumePath for Volume {
    fn directory(&self, work_dir: &Path) -> PathBuf {
        let mut path = self.disk.volumes(work_dir);
        // If the list is unreadable, opening the volume fails and reports why.
        if root_volumes::contains(work_dir, self).unwrap_or(false) {
            path.pop();
        } else {
            path.push(self.place());
        }
        path
    }
}

/// Returns the volume disks other than the work directory's. They are hidden entirely: hiding only the volumes would
/// require accessing each disk for every container, and one may be unresponsive or mounted later.
pub(crate) fn disks(config: &Flags) -> Result<Vec<PathBuf>, String> {
    let declared = protocol::resource::parse(&config.resources, &config.default_role);
    let declared = declared.map_err(|error| error.to_string())?;
    let of_others = declared.iter().filter_map(DiskSource::of).filter(|disk| !disk.is_work_dirs());
    let mut roots = BTreeSet::new();
    for DiskSource::Shared(root) | DiskSource::Whole(root) in of_others {
        if let Err(missing) = canonical_root(&config.work_dir, &root)
            && let Err(error) = fs::create_dir_all(&missing)
        {
            tracing::warn!(disk = %missing.display(), %error, "cannot use volume disk");
        }
        let (Ok(root) | Err(root)) = canonical_root(&config.work_dir, &root);
        if root.parent().is_none() {
            return Err("the root of a volume disk cannot be '/'".to_owned());
        }
        roots.insert(root);
    }
    Ok(roots.into_iter().collect())
}

/// Returns a disk's canonical path, or the given path as the error. Symlinks above the root are the operator's; those
/// below are untrusted and not followed. The result is cached, because a parent may become unresponsive.
fn canonical_root(work_dir: &Path, root: &Path) -> Result<PathBuf, PathBuf> {
    static FOUND: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());
    let path = work_dir.join(root);
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(found) = found().get(&path) {
        return Ok(found.clone());
    }
    let (to_resolve, (sender, receiver)) = (path.clone(), mpsc::channel());
    thread::spawn(move || sender.send(to_resolve.canonicalize()));
    // An unresponsive path is used as given.
    match receiver.recv_timeout(DISK_TIMEOUT).unwrap_or_else(|_| Ok(path.clone())) {
        Ok(real) => Ok(found().entry(path).or_insert(real).clone()),
        Err(_) => Err(path),
    }
}
