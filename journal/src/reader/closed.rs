//! Finds and opens the segments of a journal or an archive.

use std::path::{Path, PathBuf};

use crate::storage::history::{self, Segment};
use crate::types::error::OpenError;

/// How many files a reader keeps open of one directory: fewer than most systems allow a process.
const OPEN_MAX: usize = 500;

/// Segments, and where those lie that are too damaged to be opened: others may hold the same entries.
#[derive(Debug, Default)]
pub(super) struct SegmentSet {
    pub(super) segments: Vec<Segment>,
    pub(super) damaged: Vec<PathBuf>,
}

impl SegmentSet {
    /// Those in `dir`, oldest first. Writes nothing.
    pub(super) fn find(dir: &Path) -> Result<Self, OpenError> {
        Self::open(&history::paths(dir)?, 0)
    }

    /// The same, and the newest keep their files open, so that questions about subjects are answered at once.
    pub(super) fn find_indexed(dir: &Path) -> Result<Self, OpenError> {
        Self::open(&history::paths(dir)?, OPEN_MAX)
    }

    /// Those in `archives`, none of which may be empty.
    pub(super) fn archived(archives: &[PathBuf]) -> Result<Self, OpenError> {
        let mut all = Self::default();
        for archive in archives {
            let Self { segments, damaged } = match Self::find(archive) {
                Err(error) if error.is_absence() && !archive.exists() => Self::default(),
                found => found?,
            };
            if segments.is_empty() && damaged.is_empty() {
                return Err(OpenError::Unclosed(archive.clone()));
            }
            all.segments.extend(segments);
            all.damaged.extend(damaged);
        }
        Ok(all)
    }

    /// As if these files were lost.
    pub(super) fn without(mut self, left_out: &[PathBuf]) -> Self {
        self.segments.retain(|segment| !left_out.contains(&segment.path));
        self
    }

    /// Opens files, the last `held` of them for longer.
    fn open(paths: &[PathBuf], held: usize) -> Result<Self, OpenError> {
        let mut found = Self::default();
        for (at, path) in paths.iter().enumerate() {
            let is_held = at + held >= paths.len();
            let opened = if is_held { Segment::open_indexed(path) } else { Segment::open(path) };
            match opened {
                Err(OpenError::Damaged { .. }) => found.damaged.push(path.clone()),
                opened => found.segments.push(opened?),
            }
        }
        Ok(found)
    }
}
