//! Deletes the oldest segments of logs, for their age or for disk space.

use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::layout::{DELETION_MARK, Log, segment, segments};

/// The age at which lines are deleted.
pub const AGE_MAX: Duration = Duration::from_hours(336);

/// Returns the bytes of a log.
pub fn size(log: &Log) -> u64 {
    let all = segments(&log.directory).unwrap_or_default();
    let Some((first, last)) = all.first().zip(all.last()) else { return 0 };
    last - first + fs::metadata(segment(&log.directory, *last)).map_or(0, |file| file.len())
}

/// Deletes a segment, and records for readers up to which time the log is incomplete.
pub(crate) fn delete(directory: &Path, start: u64) -> io::Result<()> {
    let path = segment(directory, start);
    let time = fs::metadata(&path)?.modified()?;
    let mark = || {
        let file = File::options().append(true).create(true).open(directory.join(DELETION_MARK))?;
        file.set_modified(time)
    };
    let marked = mark();
    fs::remove_file(path)?;
    // A full disk may have space for the mark only now.
    let _ = marked.or_else(|_| mark());
    Ok(())
}

/// Replaces the newest segment with an empty one at its end, so that readers can count what they have missed.
fn delete_newest(path: &Path, start: u64) -> io::Result<()> {
    let directory = File::open(path)?;
    directory.try_lock()?;
    let replace = || {
        let end = start + fs::metadata(segment(path, start))?.len();
        delete(path, start)?;
        File::options().append(true).create(true).open(segment(path, end)).map(drop)
    };
    let result = replace();
    directory.unlock().and(result)
}

/// Deletes the segments that were last written before a time, and then an empty log.
pub fn expire(log: &Log, before: SystemTime) -> io::Result<()> {
    for start in segments(&log.directory)? {
        let path = segment(&log.directory, start);
        let is_old = || fs::metadata(&path).and_then(|file| file.modified()).map(|at| at < before);
        if !is_old()? {
            return Ok(());
        }
        let directory = File::open(&log.directory)?;
        if directory.try_lock().is_err() {
            return Ok(());
        }
        let result =
            is_old().and_then(|is_old| if is_old { delete(&log.directory, start) } else { Ok(()) });
        directory.unlock().and(result)?;
    }
    let _ = fs::remove_file(log.directory.join(DELETION_MARK));
    fs::remove_dir(&log.directory)
}

/// Frees `bytes`, always from the log that is largest. The `kept` newest segments of each stay.
///
/// Returns the bytes that it has freed, and the workloads that have lost lines.
pub fn shrink(logs: &[Log], bytes: u64, kept: usize) -> (u64, BTreeSet<&str>) {
    let measure = |(index, log): (usize, &Log)| {
        (size(log), index, VecDeque::from(segments(&log.directory).unwrap_or_default()))
    };
    let mut heap: BinaryHeap<_> = logs.iter().enumerate().map(measure).collect();
    let (mut freed, mut workloads) = (0, BTreeSet::new());
    while freed < bytes
        && let Some((size, index, mut starts)) = heap.pop()
    {
        let Some(oldest) = starts.pop_front().filter(|_| starts.len() >= kept) else { continue };
        let length = starts.front().map_or(size, |next| next - oldest);
        let remove = if starts.is_empty() { delete_newest } else { delete };
        if length > 0 && remove(&logs[index].directory, oldest).is_ok() {
            freed += length;
            workloads.insert(logs[index].workload.as_str());
        }
        heap.push((size.saturating_sub(length), index, starts));
    }
    (freed, workloads)
}
