//! Creates, lists and installs the [copies of volumes](kept_copies) that the agent has set aside.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_containers::storage::kept_copies::{self, MERGES, ORIGIN, Origin, REPLACED};
use agent_model::volume::Volume;
use agent_sys::file::optional;
use agent_sys::walk::walk;
use backup::kept::{Report, Reported};
use tokio::task::{JoinHandle, spawn_blocking};

use super::copy_store::CopyStore;
use super::host::{Host, component};

/// The copies that may have writes which their volume lacks. Only an operator deletes them.
pub(super) const CONFLICTS: &str = ".conflicts";
/// The directory of an arrival that names, for each volume, the copy that it installs: by its id, or by its path if it is on
/// a PATH or MOUNT disk.
const PINS: &str = "kept";

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A volume that is about to be set aside.
#[derive(Debug)]
pub(super) struct Departure {
    parent: &'static str,
    origin: Origin,
    merges: Option<Vec<u8>>,
}

impl Departure {
    /// Describes a volume before it is marked as lacking its data.
    pub(super) fn of(
        host: &Host,
        volume: &Volume,
        parent: &'static str,
        arrival: Option<&str>,
    ) -> io::Result<Self> {
        let origin = Origin {
            arrival: arrival.map(str::to_owned),
            is_intact: host.directories.check_data(volume).is_ok(),
            ..Origin::of(volume)
        };
        let merges = optional(fs::read(host.directories.merge_record(volume)))?;
        Ok(Self { parent, origin, merges })
    }

    /// Returns whether a volume's directory is worth keeping. An empty volume is, unless its data is only missing.
    pub(super) fn keeps(&self, directory: &Path) -> io::Result<bool> {
        let entries = optional(fs::read_dir(directory))?;
        Ok(entries.is_some_and(|mut it| self.origin.is_intact || it.next().is_some()))
    }

    /// Creates the directory of the copy.
    pub(super) fn create(&self, host: &Host) -> io::Result<PathBuf> {
        kept_copies::create(&host.create(self.parent)?, &uuid::Uuid::new_v4().to_string())
    }

    /// Writes the record of the copy.
    pub(super) fn record(&self, kept: &Path) {
        self.origin.write(kept, self.merges.as_deref());
    }
}

/// Returns the directory with a copy's data.
pub(super) fn data_of(kept: &Path) -> Option<PathBuf> {
    let mut entries = fs::read_dir(kept).ok()?.flatten();
    entries.find(|it| it.file_type().is_ok_and(|it| it.is_dir())).map(|it| it.path())
}

/// Makes an arrival install an open copy for a volume. The data stays in place until then, so a cancellation loses nothing.
pub(super) fn pin(
    store: &CopyStore,
    (arrival, record): (&Path, &Path),
    volume: &str,
    kept: &Path,
) -> io::Result<()> {
    optional(fs::copy(kept.join(MERGES), record))?;
    fs::create_dir_all(arrival.join(PINS))?;
    let pin = kept.file_name().filter(|_| !store.is_elsewhere(kept)).unwrap_or(kept.as_os_str());
    fs::write(arrival.join(PINS).join(component(volume)?), pin.as_encoded_bytes())
}

/// Returns the directory of a pinned copy. It fails for a missing disk, because a missing copy counts as installed.
fn resolve(store: &CopyStore, pin: &str) -> io::Result<Option<PathBuf>> {
    let Some((parent, _)) = pin.rsplit_once('/') else { return store.find(pin) };
    let found = fs::read_dir(parent).and_then(|_| optional(fs::read_dir(pin)));
    let found =
        found.map_err(|error| io::Error::other(format!("cannot read the copy {pin}: {error}")))?;
    Ok(found.map(|_| pin.into()))
}

/// Returns the data of the copy that an arrival has yet to install for a volume.
pub(super) fn pinned(
    store: &CopyStore,
    arrival: &Path,
    volume: &str,
) -> io::Result<Option<PathBuf>> {
    let pin = optional(fs::read_to_string(arrival.join(PINS).join(component(volume)?)))?;
    let Some(pin) = pin else { return Ok(None) };
    Ok(resolve(store, &pin)?.and_then(|kept| data_of(&kept)))
}

/// Iterates over the [pins](PINS) of the copies that an arrival installs.
pub(super) fn pins(arrival: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(arrival.join(PINS)).into_iter().flatten().flatten();
    entries.filter_map(|it| fs::read_to_string(it.path()).ok())
}

/// Removes the records of the copies that an arrival has installed.
pub(super) fn clean_up(store: &CopyStore, arrival: &Path) {
    for kept in pins(arrival).filter_map(|pin| resolve(store, &pin).ok()?) {
        for name in [ORIGIN, MERGES].into_iter().filter(|_| data_of(&kept).is_none()) {
            let _ = fs::remove_file(kept.join(name));
        }
        let _ = fs::remove_dir(&kept);
        store.unlist(&kept);
    }
}

/// Lists the copies, and measures each once in the background.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// By a copy's id and time.
    sizes: Arc<Mutex<BTreeMap<(String, u64), u64>>>,
    measuring: Option<JoinHandle<()>>,
}

impl Inventory {
    /// Returns whether the last list lacked a size that is being measured.
    pub(super) fn is_measuring(&self) -> bool {
        self.measuring.is_some()
    }

    /// Returns whether a measurement has ended since the last list.
    pub(super) fn has_measured(&self) -> bool {
        self.measuring.as_ref().is_some_and(JoinHandle::is_finished)
    }

    pub(super) fn list(&mut self, host: &Host) -> Report {
        self.measuring.take_if(|it| it.is_finished());
        let (mut report, mut unmeasured) = (host.kept.on_other_disks(), Vec::new());
        let mut sizes = lock(&self.sizes);
        for parent in [REPLACED, CONFLICTS] {
            for entry in fs::read_dir(host.path(parent)).into_iter().flatten().flatten() {
                let Some(mut copy) = describe(&entry.path(), parent == REPLACED) else { continue };
                let key = (entry.file_name().to_string_lossy().into_owned(), copy.kept_ms);
                copy.bytes = sizes.get(&key).copied();
                unmeasured.extend(copy.bytes.is_none().then(|| (key.clone(), entry.path())));
                report.insert(key.0, copy);
            }
        }
        sizes.retain(|(id, _), _| report.contains_key(id));
        if self.measuring.is_none() && !unmeasured.is_empty() {
            let sizes = self.sizes.clone();
            self.measuring = Some(spawn_blocking(move || {
                for (key, kept) in unmeasured {
                    let mut blocks = 0;
                    // A copy that is deleted meanwhile leaves the list.
                    let _ = walk(&kept, |_, _, it| blocks += it.st_blocks.unsigned_abs());
                    lock(&sizes).insert(key, blocks * 512);
                }
            }));
        }
        report
    }
}

pub(super) fn describe(kept: &Path, expires: bool) -> Option<Reported> {
    let name = data_of(kept)?.file_name()?.to_string_lossy().into_owned();
    let (at, end) = kept_copies::period(kept)?;
    let origin = Origin::read(kept);
    let role = origin.as_ref().map(|it| it.role.clone());
    let Origin { id, arrival, is_intact, is_destroyed, overwritten, .. } =
        origin.unwrap_or_else(|| Origin { id: name, ..Origin::default() });
    Some(Reported {
        volume: id,
        role,
        arrival,
        is_intact,
        is_destroyed,
        overwritten,
        kept_ms: at.as_millis() as u64,
        expires_ms: expires.then_some(end.as_millis() as u64),
        bytes: None,
    })
}
