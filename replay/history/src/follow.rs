//! Follows a journal while a master appends to it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use crate::journal::{Journal, JournalError};

/// How long entries may take on their way to an archive.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(30);

/// Opens a journal anew whenever something has been written to it.
#[derive(Debug)]
pub struct Follow {
    dir: PathBuf,
    archives: Vec<PathBuf>,
    /// The newest write that was there before the journal was last opened.
    seen: Option<SystemTime>,
    /// Since when entries are missing that may come to an archive, and for how long they are waited for.
    awaited: Option<Instant>,
    patience: Duration,
}

/// What has become of a journal that is followed.
#[derive(Debug)]
pub enum Newer {
    /// Nothing new.
    Nothing,
    /// There may be more in it than before.
    Journal(Journal),
    /// There is more, and these first and last entries before it are waited for from now on.
    Awaited(Vec<(u64, u64)>),
}

impl Follow {
    /// Follows the journal in `dir`. What it lets go before that was read may lie in `archives`, or come there.
    pub fn new(dir: &Path, archives: &[PathBuf]) -> Self {
        let patience = if archives.is_empty() { Duration::ZERO } else { ARCHIVED_WITHIN };
        let (dir, archives) = (dir.to_owned(), archives.to_owned());
        Self { dir, archives, seen: None, awaited: None, patience }
    }

    /// The journal, if there may be more in it than when it was last given out. `next` is the first entry that will be
    /// read.
    ///
    /// # Errors
    /// When it cannot be opened any more.
    pub fn newer(&mut self, next: u64) -> Result<Newer, JournalError> {
        // whatever keeps a directory from being read, opening the journal in it tells best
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
            && self.awaited.get_or_insert_with(Instant::now).elapsed() < self.patience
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
    fn a_journal_is_given_out_again_when_it_was_written_to() {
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
    fn what_is_missing_is_taken_from_an_archive_or_waited_for() {
        let batches = Tape::of_agents().batches();
        let (dir, archive) = lacking(&batches, 20..22);
        let archives = [archive];
        let patient = |patience| Follow { patience, ..Follow::new(dir.path(), &archives) };
        let mut follow = patient(Duration::MAX);
        let Newer::Awaited(missing) = follow.newer(0).expect("readable") else { panic!("a gap") };
        assert!(journal(follow.newer(0)).is_none(), "and it is said once");
        let rest = journal(patient(Duration::ZERO).newer(0)).expect("the rest");
        assert_eq!((rest.missing(0..=u64::MAX), rest.first()), (missing.clone(), 0));
        let behind = missing[0].1 + 1;
        assert!(journal(follow.newer(behind)).is_some(), "nothing is missing from there on");
        let later = Follow::new(dir.path(), &[dir.path().join("later")]).newer(0);
        assert!(matches!(later, Ok(Newer::Awaited(_))), "nothing is archived yet: {later:?}");
        let whole = journal(Follow::new(dir.path(), &[]).newer(0)).expect("nobody waits");
        assert_eq!(whole.missing(0..=u64::MAX), [(0, whole.first() - 1)]);
    }

    /// A live master lets go of a segment while somebody reads.
    #[test]
    fn what_goes_meanwhile_is_read() {
        let batches = Tape::of_agents().batches();
        let count = batches.len();
        let steps = batches.into_iter().map(Step::Batch).collect();
        let dir = written_with(steps, |config| config.segment_bytes = 1 << 10);
        let journal = journal(Follow::new(dir.path(), &[]).newer(0)).expect("entries");
        let segment = journal.reader.path_of(journal.first());
        assert!(!segment.ends_with("tail.redb"), "one that is closed");
        fs::remove_file(segment).expect("removed");
        let read = journal.batches(0..=u64::MAX).collect::<Result<Vec<_>, _>>().expect("readable");
        assert!(read.len() >= count, "{}", read.len());
    }
}
