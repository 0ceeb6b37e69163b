//! Follows a journal while a master appends to it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use crate::journal::{Journal, JournalError};

/// How long to wait for pruned entries to appear in an archive.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(30);

/// Reopens a journal whenever it has been written to.
#[derive(Debug)]
pub struct Follow {
    dir: PathBuf,
    archives: Vec<PathBuf>,
    /// The newest modification time seen before the journal was last opened.
    seen: Option<SystemTime>,
    /// When the wait for missing entries to be archived began.
    awaited: Option<Instant>,
    archive_timeout: Duration,
}

/// The result of polling a followed journal.
#[derive(Debug)]
pub enum Newer {
    /// Nothing new.
    Nothing,
    /// The journal may have new entries.
    Journal(Journal),
    /// There are new entries, but these ranges before them are missing. The wait for an archive has begun.
    Awaited(Vec<(u64, u64)>),
}

impl Follow {
    /// Follows the journal in `dir`. Entries pruned before they were read are looked up in `archives`.
    pub fn new(dir: &Path, archives: &[PathBuf]) -> Self {
        let archive_timeout = if archives.is_empty() { Duration::ZERO } else { ARCHIVED_WITHIN };
        let (dir, archives) = (dir.to_owned(), archives.to_owned());
        Self { dir, archives, seen: None, awaited: None, archive_timeout }
    }

    /// Returns the journal if it may have grown since it was last returned. `next` is the first entry to be read.
    ///
    /// # Errors
    /// Fails if the journal can no longer be opened.
    pub fn newer(&mut self, next: u64) -> Result<Newer, JournalError> {
        // If the directory is unreadable, opening the journal gives the better error.
        let newest = newest_write(&self.dir).ok();
        if newest.is_some() && newest == self.seen && self.awaited.is_none() {
            return Ok(Newer::Nothing);
        }
        self.seen = newest;
        let mut journal = Journal::open_held(&self.dir)?;
        if next < journal.first() && !self.archives.is_empty() {
            match Journal::open_with(&self.dir, &self.archives) {
                Err(error) if error.is_unclosed() => {}
                opened => journal = opened?,
            }
        }
        let missing = journal.missing(next..=u64::MAX);
        let is_new = self.awaited.is_none();
        if !missing.is_empty()
            && self.awaited.get_or_insert_with(Instant::now).elapsed() < self.archive_timeout
        {
            return Ok(if is_new { Newer::Awaited(missing) } else { Newer::Nothing });
        }
        self.awaited = None;
        Ok(Newer::Journal(journal))
    }
}

fn newest_write(dir: &Path) -> io::Result<SystemTime> {
    let mut newest = SystemTime::UNIX_EPOCH;
    for file in fs::read_dir(dir)? {
        newest = newest.max(file?.metadata()?.modified()?);
    }
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Step, Tape, lacking, story, written, written_with};

    fn journal(newer: Result<Newer, JournalError>) -> Option<Journal> {
        match newer.expect("readable") {
            Newer::Journal(journal) => Some(journal),
            Newer::Nothing | Newer::Awaited(_) => None,
        }
    }

    #[test]
    fn journal_is_reopened_after_a_write() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let mut follow = Follow::new(dir.path(), &[]);
        assert!(journal(follow.newer(0)).is_some());
        assert!(journal(follow.newer(0)).is_none());
        let tail = fs::File::open(dir.path().join("tail.redb")).expect("a tail");
        tail.set_modified(SystemTime::now() + Duration::from_secs(9)).expect("changed");
        assert!(journal(follow.newer(0)).is_some());
        fs::remove_dir_all(dir.path()).expect("removed");
        follow.newer(0).expect_err("it is gone");
    }

    #[test]
    fn missing_entries_are_read_from_an_archive_or_awaited() {
        let batches = Tape::of_agents().batches();
        let (dir, archive) = lacking(&batches, 20..22);
        let archives = [archive];
        let with_timeout =
            |archive_timeout| Follow { archive_timeout, ..Follow::new(dir.path(), &archives) };
        let mut follow = with_timeout(Duration::MAX);
        let Newer::Awaited(missing) = follow.newer(0).expect("readable") else { panic!("a gap") };
        assert!(journal(follow.newer(0)).is_none(), "the wait is reported once");
        let rest = journal(with_timeout(Duration::ZERO).newer(0)).expect("the rest");
        assert_eq!((rest.missing(0..=u64::MAX), rest.first()), (missing.clone(), 0));
        let behind = missing[0].1 + 1;
        assert!(journal(follow.newer(behind)).is_some(), "nothing is missing from there on");
        let later = Follow::new(dir.path(), &[dir.path().join("later")]).newer(0);
        assert!(matches!(later, Ok(Newer::Awaited(_))), "nothing is archived yet: {later:?}");
        let whole = journal(Follow::new(dir.path(), &[]).newer(0)).expect("no archive to wait for");
        assert_eq!(whole.missing(0..=u64::MAX), [(0, whole.first() - 1)]);
    }

    /// A live master may prune a segment during a read.
    #[test]
    fn segment_pruned_during_a_read_stays_readable() {
        let batches = Tape::of_agents().batches();
        let count = batches.len();
        let steps = batches.into_iter().map(Step::Batch).collect();
        let dir = written_with(steps, |config| config.segment_bytes = 1 << 10);
        let journal = journal(Follow::new(dir.path(), &[]).newer(0)).expect("entries");
        let segment = journal.reader.path_of(journal.first());
        assert!(!segment.ends_with("tail.redb"), "a sealed segment");
        fs::remove_file(segment).expect("removed");
        let read = journal.batches(0..=u64::MAX).collect::<Result<Vec<_>, _>>().expect("readable");
        assert!(read.len() >= count, "{}", read.len());
    }
}
