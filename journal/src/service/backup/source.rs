//! Selects a consistent set of files from a data directory that may be in use, and streams it as a tar archive.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::{BackupScope, MARKER};
use crate::storage::envelope;
use crate::storage::history::{self, range_in_name};
use crate::storage::identity::{self, Identity};
use crate::storage::snapshot::{self, SnapshotFile};
use crate::storage::space::AUTO_PRUNE;
use crate::storage::store::{TAIL, copy_tail_bytes};
use crate::types::error::OpenError;

/// A copy of the tail, and the immutable files that it builds on.
pub struct BackupSource {
    dir: PathBuf,
    tail: Vec<u8>,
    /// The newest intact snapshot, held open so that it outlives its deletion.
    snapshot: Option<SnapshotFile>,
    /// Oldest first, so that the backup stays ahead of pruning.
    segments: Vec<PathBuf>,
    older_snapshots: Vec<PathBuf>,
}

impl BackupSource {
    pub(crate) fn open(dir: &Path, scope: BackupScope) -> Result<Self, OpenError> {
        Identity::load(dir)?.ok_or_else(|| OpenError::Missing(dir.into()))?;
        let (_, state, tail) = copy_tail_bytes(dir)?;
        // Files that reach beyond the tail's commit mark were written after the copy.
        let end = state.committed.map(|id| id.index).max(state.base().map(|mark| mark.index));
        let named = snapshot::named(dir).map_err(OpenError::io(dir))?.into_iter();
        let mut older_snapshots: Vec<_> =
            named.filter(|((index, _), _)| Some(*index) <= end).map(|(_, path)| path).collect();
        let snapshot = std::iter::from_fn(|| older_snapshots.pop()).find_map(|path| intact(&path));
        let mut pruned = state.purged.map(|mark| mark.index);
        let covered = snapshot.as_ref().map(|it| it.header.mark.index);
        if covered < pruned {
            return Err(OpenError::damaged(dir, "no intact snapshot covers the pruned entries"));
        }
        if scope == BackupScope::WithoutHistory {
            pruned = covered;
            older_snapshots.clear();
        }
        let mut segments = history::paths(dir)?;
        segments.retain(|path| {
            let last = range_in_name(path).map(|(_, last)| last);
            pruned < last && last <= end
        });
        Ok(Self { dir: dir.into(), tail, snapshot, segments, older_snapshots })
    }

    /// Writes the backup as a tar archive. Blocks.
    ///
    /// # Errors
    /// When `to` fails, or a segment was pruned before it could be sent.
    pub fn write_to(&self, to: impl Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(to);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut append = |name: &Path, size, content: &mut dyn Read| {
            let mut header = tar::Header::new_gnu();
            header.set_size(size);
            header.set_mode(0o600);
            header.set_mtime(now.as_secs());
            archive.append_data(&mut header, name, content)
        };
        self.for_each_file(|name, size, content| {
            if name != Path::new(identity::FILE) {
                return append(name, size, content);
            }
            let mut plain = Vec::new();
            content.read_to_end(&mut plain)?;
            let wrapped = envelope::wrap(plain)?;
            append(name, wrapped.len() as u64, &mut wrapped.as_slice())
        })?;
        append(Path::new(MARKER), 0, &mut io::empty())?;
        archive.into_inner()?.flush()
    }

    /// Passes the name, size and content of each file to `visit`.
    pub(super) fn for_each_file(
        &self,
        mut visit: impl FnMut(&Path, u64, &mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        let identity = self.dir.join(identity::FILE);
        let auto_prune = Some(self.dir.join(AUTO_PRUNE)).filter(|path| path.exists());
        for path in self.segments.iter().chain([&identity]).chain(&auto_prune) {
            let mut file =
                File::open(path).map_err(OpenError::io(path)).map_err(io::Error::other)?;
            visit(file_name(path), file.metadata()?.len(), &mut file)?;
        }
        let older = self.older_snapshots.iter().filter_map(|path| intact(path));
        for snapshot in older.chain(self.snapshot.clone()) {
            visit(file_name(&snapshot.path), snapshot.bytes()?, &mut snapshot.raw())?;
        }
        visit(Path::new(TAIL), self.tail.len() as u64, &mut self.tail.as_slice())
    }
}

impl fmt::Debug for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupSource").field("dir", &self.dir).finish_non_exhaustive()
    }
}

fn intact(path: &Path) -> Option<SnapshotFile> {
    SnapshotFile::open(path).ok().filter(|snapshot| snapshot.verify().is_ok())
}

fn file_name(path: &Path) -> &Path {
    Path::new(path.file_name().unwrap_or_default())
}
