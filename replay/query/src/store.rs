//! Finds the state at a moment, and keeps a bounded cache of recent results.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use history::states::States;
use history::{Journal, JournalError, Moment};
use statemachine::Time;

use crate::frame::{Frame, lock};
use crate::request::Error;

/// Enough for both ends of a diff.
const PAST_FRAMES_MAX: usize = 2;
/// Cached data is released at this age.
pub(crate) const CACHE_AGE_MAX: Duration = Duration::from_secs(60);

/// A running master, or a journal copy.
pub trait Source: Debug + Send + Sync {
    /// Returns the newest committed states.
    fn newest(&self) -> States;
    /// Returns the index of the oldest retained entry.
    fn first(&self) -> u64;
    /// Opens the journal as it is now.
    fn open(&self) -> Result<Arc<Journal>, JournalError>;
}

#[derive(Debug)]
struct OpenJournal {
    journal: Arc<Journal>,
    committed: u64,
    opened: Instant,
}

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) source: Box<dyn Source>,
    live: Mutex<Option<Arc<Frame>>>,
    /// Most recently used first. The lock is held during a replay, so concurrent requests share it.
    past: Mutex<Vec<Arc<Frame>>>,
    journal: Mutex<Option<OpenJournal>>,
}

impl Store {
    pub(crate) fn new(source: Box<dyn Source>) -> Self {
        let (live, past, journal) = Default::default();
        Self { source, live, past, journal }
    }

    /// Releases old data, skipping caches that are in use.
    pub(crate) fn expire(&self) {
        lock(&self.live).take_if(|it| it.created.elapsed() > CACHE_AGE_MAX);
        if let Ok(mut past) = self.past.try_lock() {
            past.retain(|it| it.created.elapsed() <= CACHE_AGE_MAX);
        }
        if let Ok(mut journal) = self.journal.try_lock() {
            journal.take_if(|it| it.opened.elapsed() > CACHE_AGE_MAX);
        }
    }

    pub(crate) fn close_journal(&self) {
        *lock(&self.journal) = None;
    }

    /// Returns a journal that reaches `at`, and its last committed index. Opening one copies its tail.
    pub(crate) fn journal(&self, at: Moment) -> Result<(Arc<Journal>, u64), JournalError> {
        let mut cached = lock(&self.journal);
        let newest = self.source.newest().index;
        cached.take_if(|it| it.journal.first() < self.source.first());
        if let Some(it) = &*cached {
            let needed = match at {
                Moment::Index(index) => index,
                Moment::Time(time) => it.journal.first_since(time.after_ms(1))?,
                Moment::Now => newest,
            };
            if needed.min(newest) <= it.committed {
                return Ok((it.journal.clone(), it.committed));
            }
        }
        let journal = self.source.open()?;
        let committed = newest.min(journal.last().unwrap_or(0));
        *cached = Some(OpenJournal { journal: journal.clone(), committed, opened: Instant::now() });
        Ok((journal, committed))
    }

    /// Returns the state at `at`. For the present, a recent state from `min_index` on may be reused.
    pub(crate) fn frame(&self, at: Moment, min_index: u64) -> Result<Arc<Frame>, Error> {
        let newest = self.source.newest();
        match at {
            Moment::Now => Ok(self.live(newest, min_index)),
            Moment::Index(index) if index == newest.index => Ok(self.live(newest, index)),
            Moment::Time(time) if time >= newest.time && self.ends_by(&newest, time)? => {
                Ok(self.live(newest, u64::MAX))
            }
            Moment::Index(_) | Moment::Time(_) => self.replay(at),
        }
    }

    /// Returns whether the newest entry is not after `time`. Entries of the scheduler alone leave the cluster's time
    /// behind, so only the journal has theirs.
    fn ends_by(&self, newest: &States, time: Time) -> Result<bool, JournalError> {
        let (journal, _) = self.journal(Moment::Time(time))?;
        Ok(journal.first_since(time.after_ms(1))? > newest.index)
    }

    fn live(&self, newest: States, min_index: u64) -> Arc<Frame> {
        let mut live = lock(&self.live);
        live.take_if(|it| it.index != newest.index && (it.index < min_index || !it.is_reusable()));
        live.get_or_insert_with(|| Frame::new(newest)).clone()
    }

    fn replay(&self, at: Moment) -> Result<Arc<Frame>, Error> {
        let mut frames = lock(&self.past);
        let (journal, committed) = self.journal(at)?;
        let index = match at {
            Moment::Index(index) if index <= committed => index,
            Moment::Time(time) => journal.first_since(time.after_ms(1))?.saturating_sub(1),
            Moment::Index(_) | Moment::Now => return Err(journal.outside(at).into()),
        };
        // A time before the first retained state also maps to an index. `Journal::past` rejects it.
        let precedes = |frame: &Frame| {
            let cluster = &frame.state.cluster;
            frame.index <= index
                && cluster.events.0 > 0
                && !matches!(at, Moment::Time(time) if time < cluster.now)
        };
        if let Some(position) = frames.iter().position(|it| it.index == index && precedes(it)) {
            frames.swap(0, position);
            return Ok(frames[0].clone());
        }
        let snapshots = journal.reader.snapshot_indexes().map_err(JournalError::from)?;
        let snapshot = snapshots.into_iter().filter(|it| *it <= index).max().unwrap_or(0);
        let bases = frames.iter().filter(|it| precedes(it) && it.index >= snapshot);
        let base = bases.max_by_key(|it| it.index).map(|it| it.states());
        frames.truncate(PAST_FRAMES_MAX - 1);
        let frame = Frame::new(match base {
            Some(mut states) => {
                for entry in journal.decoded(states.index + 1..=index).with_records() {
                    let (decoded, records) = entry?;
                    states.apply(decoded.place.index, &decoded.batch, &records);
                }
                States { index, ..states }
            }
            None => States::at(&journal, at)?,
        });
        frames.insert(0, frame.clone());
        Ok(frame)
    }
}
