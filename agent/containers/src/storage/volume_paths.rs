//! Resolves the host directories of persistent volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use agent_config::Config;
use agent_model::volume::{DiskSource, Volume};

use super::root_volumes;

/// How long the way to a disk is looked for.
pub(crate) const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Resolves the host path of a disk.
pub trait DiskPath: Sized {
    /// The agent's own directory there, in which all volumes are. The root itself would belong to who has the volume.
    fn volumes(&self, work_dir: &Path) -> PathBuf;
}

impl DiskPath for DiskSource {
    fn volumes(&self, work_dir: &Path) -> PathBuf {
        let (Self::Shared(root) | Self::Whole(root)) = self;
        let (Ok(root) | Err(root)) = straight(work_dir, root);
        root.join("volumes")
    }
}

/// Resolves the host path of a persistent volume.
pub trait VolumePath: Sized {
    /// Its directory: `volumes/roles/<role>/<id>` on its disk, or the root of a MOUNT disk imported from Mesos.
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

/// The disks for volumes beside that of the work directory. They are the agent's, whatever else is there: to hide the volumes alone
/// each container would have to look into all of them, and one may not answer, or be mounted only later.
pub(crate) fn disks(config: &Config) -> Result<Vec<PathBuf>, String> {
    let given = protocol::resource::parse(&config.resources, &config.default_role);
    let given = given.map_err(|error| error.to_string())?;
    let of_others = given.iter().filter_map(DiskSource::of).filter(|disk| !disk.is_work_dirs());
    let mut roots = BTreeSet::new();
    for DiskSource::Shared(root) | DiskSource::Whole(root) in of_others {
        if let Err(missing) = straight(&config.work_dir, &root)
            && let Err(error) = fs::create_dir_all(&missing)
        {
            tracing::warn!(disk = %missing.display(), %error, "cannot use volume disk");
        }
        let (Ok(root) | Err(root)) = straight(&config.work_dir, &root);
        if root.parent().is_none() {
            return Err("the root of a volume disk cannot be '/'".to_owned());
        }
        roots.insert(root);
    }
    Ok(roots.into_iter().collect())
}

/// Where a disk is, or else where it would be. Links on the way to it are the operator's; those below could be anybody's, and are
/// not followed. It is looked for once: what it is in may not answer later.
fn straight(work_dir: &Path, root: &Path) -> Result<PathBuf, PathBuf> {
    static FOUND: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());
    let path = work_dir.join(root);
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(found) = found().get(&path) {
        return Ok(found.clone());
    }
    let (looked_for, (sender, answer)) = (path.clone(), mpsc::channel());
    thread::spawn(move || sender.send(looked_for.canonicalize()));
    // One that does not answer is taken to be where it says.
    match answer.recv_timeout(ANSWER_LIMIT).unwrap_or_else(|_| Ok(path.clone())) {
        Ok(real) => Ok(found().entry(path).or_insert(real).clone()),
        Err(_) => Err(path),
    }
}
