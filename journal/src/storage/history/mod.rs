//! The history: immutable segment files that hold the entries moved out of the tail.

mod block;
mod compact;
mod held;
mod joined;
mod segment;
mod subjects;

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

pub(crate) use held::{hash_at, held, read_batch};
pub(crate) use joined::{gaps, joined, path, tells};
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
    /// Finds the segments in `dir` and checks that they follow one another. Those up to `purged` no longer count.
    pub(crate) fn open(
        dir: &Path,
        purged: Option<Mark>,
        subjects: Subjects,
    ) -> Result<Self, OpenError> {
        let mut paths = paths(dir)?;
        let first = purged.map_or(0, |purged| purged.index + 1);
        paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last >= first));
        let (mut segments, mut damaged) = (Vec::new(), None);
        for path in paths {
            match Segment::open(&path) {
                Ok(segment) => segments.push(segment),
                Err(error) => {
                    damaged = Some((path, error));
                    break;
                }
            }
        }
        // what peers gave lies in other files than what was lost, which may be back
        let segments = joined(Vec::new(), segments)?;
        check_start(dir, &segments, purged)?;
        check_gaps(&segments)?;
        if let Some((path, error)) = damaged {
            // what lies before it is wanted first: a damaged one is mended from there on
            let next = segments.last().map_or(first, |before| before.last.index + 1);
            let start = range_in_name(&path).map_or(0, |(start, _)| start);
            return Err(if next < start { lost(&path, next, start - 1) } else { error });
        }
        let segments = RwLock::new(segments.into_iter().map(Arc::new).collect());
        Ok(Self { dir: dir.to_path_buf(), subjects, segments })
    }

    /// The same with the newest segments alone, as far back as they follow one another and can be opened. None if that
    /// is lost which the tail goes on from, the entry `base`.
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
                // its entries may not have left the tail yet
                Err(_) if segments.is_empty() => {}
                _ => break,
            }
        }
        let segments = RwLock::new(segments.into_iter().map(Arc::new).collect());
        Ok(Self { dir: dir.to_path_buf(), subjects, segments })
    }

    /// Mark of the newest entry in the history.
    pub(crate) fn last(&self) -> Option<Mark> {
        self.segments().last().map(|segment| segment.last)
    }

    /// Entries of `range` that lie in the history, checked, as many as lie in one segment.
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, ReadError> {
        let segments = self.segments();
        let found = segments.iter().find(|segment| segment.contains(range.start));
        found.map_or_else(|| Ok(Vec::new()), |segment| segment.read(range))
    }

    /// Closes `entries`, which follow the newest segment, into a segment of their own.
    pub(crate) fn close(&self, base: Hash, entries: &[Entry]) -> Result<(), OpenError> {
        let segment = Segment::create(&self.dir, base, entries, self.subjects)?;
        // an earlier attempt may have failed after it had made its file, and ended elsewhere
        for path in paths(&self.dir)? {
            let begins = range_in_name(&path).is_some_and(|(first, _)| first == segment.first);
            if begins && path != segment.path {
                fs::remove_file(&path).map_err(OpenError::io(&path))?;
            }
        }
        self.write().push(Arc::new(segment));
        Ok(())
    }

    /// Puts a segment that was written anew into the place of the old one.
    pub(crate) fn replace(&self, mended: &Segment) {
        for segment in self.write().iter_mut().filter(|segment| segment.path == mended.path) {
            *segment = Arc::new(mended.clone());
        }
    }

    /// Lets go of the segments that end at or before `index`. Their files stay until upkeep has seen to them.
    pub(crate) fn purge(&self, index: u64) {
        self.write().retain(|segment| segment.last.index > index);
    }

    /// The segments as of now, oldest first.
    pub(crate) fn segments(&self) -> Vec<Arc<Segment>> {
        self.segments.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, Vec<Arc<Segment>>> {
        self.segments.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Where the segments in `dir` lie, oldest first.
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

/// The last entry and the bytes of each segment in `dir`.
pub(crate) fn sizes(dir: &Path) -> Result<Vec<(u64, u64)>, OpenError> {
    let size = |path: PathBuf| {
        let bytes = fs::metadata(&path).map_err(OpenError::io(&path))?.len();
        Ok((range_in_name(&path).map_or(0, |(_, last)| last), bytes))
    };
    paths(dir)?.into_iter().map(size).collect()
}

/// The segments in `dir` that end at or before `index`.
pub(crate) fn up_to(dir: &Path, index: u64) -> Result<Vec<PathBuf>, OpenError> {
    let is_before = |path: &PathBuf| range_in_name(path).is_some_and(|(_, last)| last <= index);
    Ok(paths(dir)?.into_iter().filter(is_before).collect())
}

/// Names the segment that is missing between two.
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

/// That the segments go on from what was purged.
fn check_start(dir: &Path, segments: &[Segment], purged: Option<Mark>) -> Result<(), OpenError> {
    let Some(segment) = segments.first() else { return Ok(()) };
    let (start, base) = purged.map_or((0, Hash::START), |it| (it.index + 1, it.hash));
    if start < segment.first {
        return Err(lost(&segment.path, start, segment.first - 1));
    }
    let fits = match purged {
        Some(purged) if segment.contains(purged.index) => {
            tells(segment, purged.index, purged.hash)?
        }
        _ => segment.base == base,
    };
    if fits {
        return Ok(());
    }
    Err(OpenError::Apart { one: segment.path.clone(), other: dir.join(TAIL) })
}

/// That entries are missing which lay in a closed file, or in several, beside this one.
pub(crate) fn lost(beside: &Path, first: u64, last: u64) -> OpenError {
    OpenError::Lost(path(beside.parent().unwrap_or(beside), first, last))
}
