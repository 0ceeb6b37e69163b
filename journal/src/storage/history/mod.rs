//! The history: immutable segment files that hold the entries moved out of the tail.

mod block;
mod compact;
mod direct;
mod immutable_file;
mod joined;
mod segment;
mod subjects;

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

pub(crate) use direct::{hash_at, read_batch, read_unlisted};
pub(crate) use joined::{gaps, has_hash_at, joined, path};
pub(crate) use segment::Segment;

pub(crate) use crate::types::format::range_in_name;
pub(crate) use subjects::index;

use crate::storage::store::TAIL;
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError};
use crate::types::format::Mark;
use crate::types::subject::Subjects;

/// The closed segments of one journal, oldest first, without gaps. Some may overlap.
pub(crate) struct History {
    dir: PathBuf,
    subjects: Subjects,
    segments: RwLock<Vec<Arc<Segment>>>,
}

impl History {
    /// Opens the segments in `dir` and checks that they are consecutive. Segments up to `purged` are ignored.
    pub(crate) fn open(
        dir: &Path,
        purged: Option<Mark>,
        subjects: Subjects,
    ) -> Result<Self, OpenError> {
        let mut paths = paths(dir)?;
        let first = purged.map_or(0, |purged| purged.index + 1);
        paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last >= first));
        let (mut segments, mut corrupt) = (Vec::new(), None);
        for path in paths {
            match Segment::open(&path) {
                Ok(segment) => segments.push(segment),
                Err(error) => {
                    corrupt = Some((path, error));
                    break;
                }
            }
        }
        // Segments fetched from peers can overlap lost files that were restored since.
        let segments = joined(Vec::new(), segments)?;
        check_start(dir, &segments, purged)?;
        check_gaps(&segments)?;
        if let Some((path, error)) = corrupt {
            // Report an earlier gap first, because a corrupt segment is repaired from its predecessor's hash.
            let next = segments.last().map_or(first, |before| before.last.index + 1);
            let start = range_in_name(&path).map_or(0, |(start, _)| start);
            return Err(if next < start { lost(&path, next, start - 1) } else { error });
        }
        let segments = RwLock::new(segments.into_iter().map(Arc::new).collect());
        Ok(Self { dir: dir.to_path_buf(), subjects, segments })
    }

    /// Opens only the newest consecutive, readable segments. Opens none if the entry `base`, from which the tail
    /// continues, is lost.
    pub(crate) fn open_newest(
        dir: &Path,
        base: Option<Mark>,
        subjects: Subjects,
    ) -> Result<Self, OpenError> {
        let mut segments: Vec<Segment> = Vec::new();
        for path in paths(dir)?.iter().rev() {
            let is_next = |before: &Segment| match segments.first() {
                Some(after) => follows(before, after),
                None => base.is_none_or(|base| base.index <= before.last.index),
            };
            match Segment::open(path) {
                Ok(before) if is_next(&before) => segments.insert(0, before),
                Ok(more) if segments.first().is_some_and(|it| it.first <= more.last.index) => {}
                // Its entries may still be in the tail.
                Err(_) if segments.is_empty() => {}
                _ => break,
            }
        }
        let segments = RwLock::new(segments.into_iter().map(Arc::new).collect());
        Ok(Self { dir: dir.to_path_buf(), subjects, segments })
    }

    /// Returns the mark of the newest entry in the history.
    pub(crate) fn last(&self) -> Option<Mark> {
        self.segments().last().map(|segment| segment.last)
    }

    /// Reads and verifies the first entries of `range` from one segment.
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let segments = self.segments();
        let found = segments.iter().find(|segment| segment.contains(range.start));
        found.map_or_else(|| Ok(Vec::new()), |segment| segment.read(range))
    }

    /// Writes `entries`, which follow the newest segment, as a new segment.
    pub(crate) fn close(&self, base: Hash, entries: &[Entry]) -> Result<(), OpenError> {
        let segment = Segment::create(&self.dir, base, entries, self.subjects)?;
        // A failed earlier attempt may have left a file with the same start and a different end.
        for path in paths(&self.dir)? {
            let begins = range_in_name(&path).is_some_and(|(first, _)| first == segment.first);
            if begins && path != segment.path {
                fs::remove_file(&path).map_err(OpenError::io(&path))?;
            }
        }
        self.write().push(Arc::new(segment));
        Ok(())
    }

    /// Replaces a segment with its rebuilt version.
    pub(crate) fn replace(&self, rebuilt: &Segment) {
        for segment in self.write().iter_mut().filter(|segment| segment.path == rebuilt.path) {
            *segment = Arc::new(rebuilt.clone());
        }
    }

    /// Drops the segments that end at or before `index`. Background maintenance deletes their files later.
    pub(crate) fn purge(&self, index: u64) {
        self.write().retain(|segment| segment.last.index > index);
    }

    /// Returns the current segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<Arc<Segment>> {
        self.segments.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, Vec<Arc<Segment>>> {
        self.segments.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Lists the segments in `dir`, oldest first.
pub(crate) fn paths(dir: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let mut found = Vec::new();
    for file in fs::read_dir(dir).map_err(OpenError::io(dir))? {
        let path = file.map_err(OpenError::io(dir))?.path();
        if let Some((first, _)) = range_in_name(&path) {
            found.push((first, path));
        }
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Returns the last index and the size of each segment in `dir`.
pub(crate) fn sizes(dir: &Path) -> Result<Vec<(u64, u64)>, OpenError> {
    let size = |path: PathBuf| {
        let bytes = fs::metadata(&path).map_err(OpenError::io(&path))?.len();
        Ok((range_in_name(&path).map_or(0, |(_, last)| last), bytes))
    };
    paths(dir)?.into_iter().map(size).collect()
}

/// Lists the segments in `dir` that end at or before `index`.
pub(crate) fn up_to(dir: &Path, index: u64) -> Result<Vec<PathBuf>, OpenError> {
    let is_before = |path: &PathBuf| range_in_name(path).is_some_and(|(_, last)| last <= index);
    Ok(paths(dir)?.into_iter().filter(is_before).collect())
}

/// Fails with the name of the first segment that is missing between two others.
fn check_gaps(segments: &[Segment]) -> Result<(), OpenError> {
    let mut pairs = segments.windows(2).filter_map(|pair| Some((pair.first()?, pair.last()?)));
    match pairs.find(|(before, after)| before.last.index + 1 < after.first) {
        Some((before, after)) => Err(lost(&after.path, before.last.index + 1, after.first - 1)),
        None => Ok(()),
    }
}

fn follows(before: &Segment, after: &Segment) -> bool {
    before.last.index + 1 == after.first && before.last.hash == after.base
}

/// Checks that the segments continue from the last pruned entry.
fn check_start(dir: &Path, segments: &[Segment], purged: Option<Mark>) -> Result<(), OpenError> {
    let Some(segment) = segments.first() else { return Ok(()) };
    let (start, base) = purged.map_or((0, Hash::START), |it| (it.index + 1, it.hash));
    if start < segment.first {
        return Err(lost(&segment.path, start, segment.first - 1));
    }
    let fits = match purged {
        Some(purged) if segment.contains(purged.index) => {
            has_hash_at(segment, purged.index, purged.hash)?
        }
        _ => segment.base == base,
    };
    if fits {
        return Ok(());
    }
    Err(OpenError::Apart { one: segment.path.clone(), other: dir.join(TAIL) })
}

/// Builds the error for missing entries, whose segments were in the same directory as `beside`.
pub(crate) fn lost(beside: &Path, first: u64, last: u64) -> OpenError {
    OpenError::Lost(path(beside.parent().unwrap_or(beside), first, last))
}
