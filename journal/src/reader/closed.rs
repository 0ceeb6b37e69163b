//! Finds and opens the segments of a journal or an archive.

use std::path::{Path, PathBuf};

use crate::storage::history::{self, Segment};
use crate::types::error::OpenError;

/// The maximum number of open files per directory, which is below the usual descriptor limit.
const OPEN_MAX: usize = 500;

/// Segments, and the paths of those too corrupt to open, whose entries other files may hold.
#[derive(Debug, Default)]
pub(super) struct SegmentSet {
    pub(super) segments: Vec<Segment>,
    pub(super) damaged: Vec<PathBuf>,
}

impl SegmentSet {
    /// Opens the segments in `dir`, oldest first. Writes nothing.
    pub(super) fn find(dir: &Path) -> Result<Self, OpenError> {
        Self::open(&history::paths(dir)?, 0)
    }

    /// Opens the segments in `dir` and keeps the newest files open, for fast lookups by subject.
    pub(super) fn find_indexed(dir: &Path) -> Result<Self, OpenError> {
        Self::open(&history::paths(dir)?, OPEN_MAX)
    }

    /// Opens the segments in `archives`, none of which may be empty.
    pub(super) fn archived(archives: &[PathBuf]) -> Result<Self, OpenError> {
        let mut all = Self::default();
        for archive in archives {
            let Self { segments, damaged } = match Self::find(archive) {
                Err(error) if error.is_not_found() && !archive.exists() => Self::default(),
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

    /// Drops the given segments, as if they were lost.
    pub(super) fn without(mut self, excluded: &[PathBuf]) -> Self {
        self.segments.retain(|segment| !excluded.contains(&segment.path));
        self
    }

    /// Opens segments, and keeps the last `keep_open` files open.
    fn open(paths: &[PathBuf], keep_open: usize) -> Result<Self, OpenError> {
        let mut found = Self::default();
        for (at, path) in paths.iter().enumerate() {
            let stays_open = at + keep_open >= paths.len();
            let opened = if stays_open { Segment::open_indexed(path) } else { Segment::open(path) };
            match opened {
                Err(OpenError::Damaged { .. }) => found.damaged.push(path.clone()),
                opened => found.segments.push(opened?),
            }
        }
        Ok(found)
    }
}
