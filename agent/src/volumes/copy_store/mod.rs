//! Finds and deletes the kept copies on all disks. No lock that other disks need is held while a PATH or MOUNT disk is accessed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use agent_containers::storage::kept_copies::{self, REPLACED};
use agent_containers::storage::volume_directories::ARRIVALS;
use agent_containers::storage::volume_paths::DiskPath;
use agent_model::volume::DiskSource;
use agent_sys::remove::remove;
use backup::kept::{Report, Reported};
use tokio::sync::Notify;

use super::changes;
use super::host::{TRASH, component};
use super::kept::{CONFLICTS, data_of, describe, lock, pins};
use crate::runtime::eviction::Expendable;

/// Copies by their directories, each with the device of its filesystem.
type Listing = BTreeMap<PathBuf, (u64, Reported)>;

/// The kept copies of an agent.
#[derive(Debug)]
pub(crate) struct CopyStore {
    /// The `volumes` directory of the work directory.
    volumes: PathBuf,
    /// The copies on PATH and MOUNT disks, as of the last scan of each disk.
    elsewhere: Mutex<Listing>,
    claims: Mutex<Vec<Weak<Claim>>>,
    /// By device. Held while copies are deleted for a shortage, so that an eviction waits for their space.
    reliefs: Mutex<BTreeMap<u64, Arc<Mutex<()>>>>,
    /// Notified when the list of copies has changed.
    pub(super) changed: Notify,
}

/// Keeps a copy from being deleted while it is read, or from being opened while it is deleted.
#[derive(Debug)]
pub(crate) struct Claim {
    id: String,
    is_deletion: bool,
}

/// A copy that is not deleted while its claim exists.
pub(super) struct OpenCopy {
    pub(super) kept: PathBuf,
    pub(super) data: PathBuf,
    pub(super) claim: Arc<Claim>,
}

/// Returns the copies that a shortage of a device deletes, in order: those of destroyed volumes that are not in use, oldest first.
fn expendable<'a>(
    copies: &'a Listing,
    device: u64,
    in_use: &BTreeSet<String>,
) -> Vec<(&'a Path, &'a Reported)> {
    let mut found: Vec<_> = copies
        .iter()
        .filter(|(kept, (own, it))| {
            *own == device && it.is_destroyed && !in_use.contains(&id_of(kept))
        })
        .map(|(kept, (_, it))| (kept.as_path(), it))
        .collect();
    found.sort_by_key(|(_, it)| it.kept_ms);
    found
}

fn id_of(kept: &Path) -> String {
    kept.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path())
}

fn list(parent: &Path) -> Listing {
    let describe = |kept: &Path| Some((kept.metadata().ok()?.dev(), describe(kept, true)?));
    entries(parent).filter_map(|kept| describe(&kept).map(|it| (kept, it))).collect()
}

/// Moves a copy, or a `part` of it, to the trash of its disk, and returns its path there.
fn move_to_trash(kept: &Path, part: &Path) -> io::Result<PathBuf> {
    let trash = kept.parent().unwrap_or(kept).with_file_name(TRASH);
    // It usually exists. Otherwise the rename reports a failure.
    let _ = DirBuilder::new().mode(0o700).create(&trash);
    let trashed = trash.join(uuid::Uuid::new_v4().to_string());
    fs::rename(part, &trashed).map(|()| trashed)
}

fn remove_in_background(trashed: PathBuf) -> io::Result<()> {
    std::thread::Builder::new().spawn(move || remove(&trashed)).map(drop)
}

/// Deletes the data of a copy that has been installed on another filesystem.
pub(super) fn discard_data(data: &Path) -> io::Result<()> {
    remove_in_background(move_to_trash(data.parent().unwrap_or(data), data)?)
}

impl Expendable for CopyStore {
    fn give_way(&self, directory: &Path, is_short: &mut dyn FnMut() -> bool) {
        self.relieve(directory, is_short);
    }
}

impl CopyStore {
    pub(crate) fn new(work_dir: &Path) -> Self {
        let volumes = DiskSource::Shared(PathBuf::new()).volumes(work_dir);
        let (elsewhere, claims, reliefs, changed) = Default::default();
        Self { volumes, elsewhere, claims, reliefs, changed }
    }

    /// Returns whether a path is on a PATH or MOUNT disk, and not beside the volumes of the work directory.
    pub(super) fn is_elsewhere(&self, path: &Path) -> bool {
        !path.starts_with(&self.volumes)
    }

    /// Returns the directory of a copy. It accesses only the work directory.
    pub(super) fn find(&self, id: &str) -> io::Result<Option<PathBuf>> {
        let id = component(id)?;
        let own = [REPLACED, CONFLICTS].map(|it| self.volumes.join(it).join(id));
        let other = || lock(&self.elsewhere).keys().find(|it| it.ends_with(id)).cloned();
        Ok(own.into_iter().find(|it| it.exists()).or_else(other))
    }

    pub(super) fn open(&self, id: &str) -> io::Result<OpenCopy> {
        let missing =
            || io::Error::new(ErrorKind::NotFound, format!("the copy {id} no longer exists"));
        let claim = self.claim(id, false).ok_or_else(missing)?;
        let kept = self.find(id)?.ok_or_else(missing)?;
        let data = data_of(&kept).ok_or_else(missing)?;
        Ok(OpenCopy { kept, data, claim })
    }

    /// Returns the ids of the copies that are claimed, or that an arrival is about to install.
    fn in_use(&self, claims: &[Weak<Claim>]) -> BTreeSet<String> {
        let pinned = entries(&self.volumes.join(ARRIVALS)).flat_map(|it| pins(&it));
        let claimed = claims.iter().filter_map(Weak::upgrade).map(|it| it.id.clone());
        pinned.map(|pin| id_of(Path::new(&pin))).chain(claimed).collect()
    }

    fn claim(&self, id: &str, is_deletion: bool) -> Option<Arc<Claim>> {
        let mut claims = lock(&self.claims);
        claims.retain(|it| it.strong_count() > 0);
        let is_taken = if is_deletion {
            self.in_use(&claims).contains(id)
        } else {
            claims.iter().filter_map(Weak::upgrade).any(|it| it.is_deletion && it.id == id)
        };
        let claim = (!is_taken).then(|| Arc::new(Claim { id: id.to_owned(), is_deletion }))?;
        claims.push(Arc::downgrade(&claim));
        Some(claim)
    }

    /// Moves a copy to the trash unless it is in use, and returns its path there.
    fn take(&self, kept: &Path) -> io::Result<PathBuf> {
        let _claim = self.claim(&id_of(kept), true).ok_or_else(|| {
            io::Error::new(ErrorKind::WouldBlock, "waiting for the restore of the copy")
        })?;
        move_to_trash(kept, kept).inspect(|_| self.unlist(kept))
    }

    /// Removes a deleted or installed copy from the list, ahead of the next scan.
    pub(super) fn unlist(&self, kept: &Path) {
        lock(&self.elsewhere).remove(kept);
        self.changed.notify_one();
    }

    /// Deletes a copy, unless it is in use.
    pub(super) fn delete(&self, id: &str) -> io::Result<()> {
        self.find(id)?.map_or(Ok(()), |kept| remove_in_background(self.take(&kept)?))
    }

    /// Deletes the copies in a disk's [`REPLACED`] whose retention has ended.
    pub(super) fn expire(&self, parent: &Path) {
        for kept in entries(parent).filter(|it| kept_copies::has_expired(it)) {
            // The next pass tries again.
            let _ = self.take(&kept).and_then(remove_in_background);
        }
    }

    /// Deletes [`expendable`] copies on the filesystem of `directory` while it is short of space. Blocks until they are deleted.
    pub(crate) fn relieve(&self, directory: &Path, mut is_short: impl FnMut() -> bool) {
        let Ok(device) = directory.metadata().map(|it| it.dev()) else { return };
        let relief = Arc::clone(lock(&self.reliefs).entry(device).or_default());
        let _only = lock(&relief);
        if !is_short() {
            return;
        }
        let mut copies = list(&self.volumes.join(REPLACED));
        copies.extend(lock(&self.elsewhere).clone());
        let in_use = self.in_use(&lock(&self.claims));
        for (kept, Reported { volume, .. }) in expendable(&copies, device, &in_use) {
            let copy = id_of(kept);
            let deleted = self.take(kept).and_then(|trashed| {
                tracing::warn!(
                    copy,
                    volume,
                    "disk is short of space; deleting the copy of a destroyed volume"
                );
                remove(&trashed)
            });
            if let Err(error) = deleted {
                tracing::warn!(copy, volume, %error, "cannot delete the copy of a destroyed volume");
            }
            if !is_short() {
                break;
            }
        }
    }

    /// Returns the copies on PATH and MOUNT disks, without accessing those disks.
    pub(super) fn on_other_disks(&self) -> Report {
        lock(&self.elsewhere).iter().map(|(kept, (_, it))| (id_of(kept), it.clone())).collect()
    }

    fn listed_in(&self, parent: &Path) -> Listing {
        let mut listed = lock(&self.elsewhere).clone();
        listed.retain(|kept, _| kept.starts_with(parent));
        listed
    }

    /// Lists and expires the copies in the [`REPLACED`] of a PATH or MOUNT disk, and returns whether there are any. It waits for
    /// that disk, and trusts new entries only if `is_own`.
    pub(super) fn scan(&self, parent: &Path, is_own: impl FnOnce() -> bool) -> bool {
        let (present, mut listed) =
            (entries(parent).collect::<BTreeSet<_>>(), self.listed_in(parent));
        if !present.iter().eq(listed.keys()) {
            let is_trusted = !present.is_empty() && is_own();
            let mut found = if is_trusted { list(parent) } else { Listing::new() };
            for (kept, (_, copy)) in &mut found {
                let known = listed.get(kept).filter(|(_, it)| it.kept_ms == copy.kept_ms);
                copy.bytes = known.and_then(|(_, it)| it.bytes);
            }
            if found != listed {
                let mut all = lock(&self.elsewhere);
                all.retain(|kept, _| !kept.starts_with(parent));
                all.extend(found.clone());
                self.changed.notify_one();
            }
            if !is_trusted {
                return false;
            }
            listed = found;
        }
        self.expire(parent);
        !listed.is_empty()
    }

    /// Measures the copies that a [scan](Self::scan) has added. It waits for their disk.
    pub(super) fn measure(&self, parent: &Path) {
        for (kept, _) in self.listed_in(parent).iter().filter(|(_, (_, it))| it.bytes.is_none()) {
            if let Ok(bytes) = changes::bytes(kept)
                && let Some((_, copy)) = lock(&self.elsewhere).get_mut(kept)
            {
                copy.bytes = Some(bytes);
                self.changed.notify_one();
            }
        }
    }
}
