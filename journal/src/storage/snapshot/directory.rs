//! Finds, creates, installs and deletes the snapshots of a data directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;

use super::file::{self, SnapshotFile};
use super::header::Header;
use super::thinning::{SnapshotSize, select_for_deletion};
use crate::types::error::OpenError;
use crate::types::machine::SnapshotSource;

/// The number of snapshots that are always kept: the newest, and its predecessor in case the newest is corrupt.
const KEPT: usize = 2;

/// A handle on the snapshots; clones share it.
#[derive(Clone)]
pub(crate) struct Snapshots {
    dir: PathBuf,
    newest: Arc<Mutex<Option<SnapshotFile>>>,
    /// One is received at a time, so that peers cannot fill the disk.
    pub(crate) receiving: Arc<Semaphore>,
    /// One is built at a time.
    pub(crate) building: Arc<Semaphore>,
}

impl Snapshots {
    /// Finds the newest intact snapshot in `dir`. Corrupt ones are logged and skipped.
    pub(crate) fn open(dir: &Path) -> Result<Self, OpenError> {
        remove_leftovers(dir).map_err(OpenError::io(dir))?;
        let newest = newest_good(dir).map_err(OpenError::io(dir))?;
        let newest = Arc::new(Mutex::new(newest));
        let one = || Arc::new(Semaphore::new(1));
        Ok(Self { dir: dir.to_path_buf(), newest, receiving: one(), building: one() })
    }

    pub(crate) fn newest(&self) -> Option<SnapshotFile> {
        self.lock().clone()
    }

    /// Returns the size of the newest snapshot, or 0.
    pub(crate) fn newest_bytes(&self) -> u64 {
        self.newest().and_then(|newest| newest.bytes().ok()).unwrap_or(0)
    }

    /// Returns the index of the oldest snapshot at or after `index`.
    pub(crate) fn since(&self, index: u64) -> io::Result<Option<u64>> {
        let mut indexes = named(&self.dir)?.into_iter().map(|((index, _), _)| index);
        Ok(indexes.find(|at| *at >= index))
    }

    /// Writes a snapshot under a temporary name. Leaves nothing behind on failure.
    pub(crate) fn write(
        &self,
        header: &Header,
        source: &dyn SnapshotSource,
    ) -> io::Result<SnapshotFile> {
        let path = self.dir.join(format!("built-{:020}.snap.tmp", header.mark.index));
        let written = file::write(&path, header, source);
        written.and_then(|()| SnapshotFile::open(&path)).inspect_err(|_| {
            // Free the space, since the disk may be full. A leftover is deleted when the journal is next opened.
            let _ = fs::remove_file(&path);
        })
    }

    /// Returns a temporary path for a snapshot from a peer.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.dir.join(format!("received-{:016x}.snap.tmp", rand::random::<u64>()))
    }

    /// Durably renames a complete, synced snapshot to its final name. Deletes it instead if a newer one exists.
    pub(crate) fn keep(&self, snapshot: SnapshotFile) -> io::Result<SnapshotFile> {
        let mark = snapshot.header.mark;
        if let Some(newest) = self.newest().filter(|it| it.header.mark.index > mark.index) {
            fs::remove_file(&snapshot.path)?;
            return Ok(newest);
        }
        let path = self.dir.join(format!("snapshot-{:020}-{:020}.snap", mark.index, mark.term));
        if snapshot.path != path {
            durable_file::rename(&snapshot.path, &path)?;
        }
        let snapshot = snapshot.renamed(&path);
        *self.lock() = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// Deletes the old snapshots that [`select_for_deletion`] selects, for a history that begins at `first`. Snapshots after
    /// `closed`, the last entry in a segment, cannot be judged yet and stay. If entries before `contiguous` are
    /// missing, the snapshot from which the rest is replayed stays too.
    pub(crate) fn thin(
        &self,
        (first, contiguous): (u64, u64),
        closed: u64,
        since: impl Fn(u64, u64) -> u64,
    ) -> io::Result<()> {
        let mut old = named(&self.dir)?;
        old.truncate(old.len().saturating_sub(KEPT));
        old.retain(|((index, _), _)| *index <= closed.max(first));
        if contiguous > first
            && let Some(base) = old.iter().position(|((index, _), _)| index + 1 >= contiguous)
        {
            old.remove(base);
        }
        let sizes: io::Result<Vec<SnapshotSize>> =
            old.iter().map(|((index, _), path)| Ok((*index, fs::metadata(path)?.len()))).collect();
        let deleted = select_for_deletion(&sizes?, first, since);
        for (_, path) in old.iter().filter(|((index, _), _)| deleted.contains(index)) {
            fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Verifies all snapshots, and renames the corrupt ones so that they are no longer used.
    pub(crate) fn quarantine_corrupt(&self) -> io::Result<()> {
        for (_, path) in named(&self.dir)? {
            let read = SnapshotFile::open(&path).and_then(|snapshot| snapshot.verify());
            if let Err(error) = read
                && matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
            {
                tracing::error!(path = %path.display(), %error, "quarantining a corrupt snapshot");
                fs::rename(&path, path.with_extension("damaged"))?;
                *self.lock() = newest_good(&self.dir)?;
            }
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Option<SnapshotFile>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Opens the newest intact snapshot in `dir`. Writes nothing.
pub(crate) fn newest_good(dir: &Path) -> io::Result<Option<SnapshotFile>> {
    for (_, path) in named(dir)?.into_iter().rev() {
        let checked = SnapshotFile::open(&path)
            .and_then(|snapshot| snapshot.verify_hashes().map(|()| snapshot));
        match checked {
            Ok(snapshot) => return Ok(Some(snapshot)),
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "skipping a corrupt snapshot");
            }
        }
    }
    Ok(None)
}

/// A snapshot's index and term, and its path.
pub(crate) type Named = ((u64, u64), PathBuf);

/// Lists the complete snapshots in `dir`, oldest first.
pub(crate) fn named(dir: &Path) -> io::Result<Vec<Named>> {
    let mut found = Vec::new();
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        if let Some(position) = position_in_name(&path) {
            found.push((position, path));
        }
    }
    found.sort();
    Ok(found)
}

fn position_in_name(path: &Path) -> Option<(u64, u64)> {
    let name = path.file_name()?.to_str()?;
    let (index, term) = name.strip_prefix("snapshot-")?.strip_suffix(".snap")?.split_once('-')?;
    Some((index.parse().ok()?, term.parse().ok()?))
}

fn remove_leftovers(dir: &Path) -> io::Result<()> {
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|it| it == "tmp") {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_snapshot_is_quarantined() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("snapshot-00000000000000000007-00000000000000000001.snap");
        fs::write(&path, b"nonsense").expect("written");
        let snapshots = Snapshots::open(dir.path()).expect("it is passed over");
        snapshots.quarantine_corrupt().expect("renamed");
        assert!(!path.exists() && path.with_extension("damaged").exists());
    }
}
