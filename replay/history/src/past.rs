//! Reconstructs the cluster state at an index or a time.

use ::journal::ReadError;
use statemachine::{Batch, State};

use crate::decoded::Decoded;
use crate::extent::Extent;
use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::snapshot::Base;

/// The state at one moment.
#[derive(Clone, Debug)]
pub struct Past {
    /// The last applied entry.
    pub index: u64,
    /// The state after that entry.
    pub state: State,
}

/// Why there is no state for a moment.
#[derive(Debug, thiserror::Error)]
pub enum PastError {
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The moment is outside the retained history.
    #[error("{asked} is outside of the history, which {extent}")]
    Outside {
        /// The requested moment.
        asked: String,
        /// The bounds of the history.
        extent: Extent,
    },
    /// Two moments are not in order.
    #[error("{to} comes before {from}")]
    Reversed {
        /// The start of the range.
        from: Moment,
        /// The end of the range.
        to: Moment,
    },
}

impl Moment {
    /// Checks that this moment is not after `to`. An index and a time are not compared.
    ///
    /// # Errors
    /// Fails if the moments are out of order.
    pub fn check_before(self, to: Self) -> Result<(), PastError> {
        let is_after = match (self, to) {
            (Self::Index(from), Self::Index(to)) => from > to,
            (Self::Time(from), Self::Time(to)) => from > to,
            _ => false,
        };
        if is_after { Err(PastError::Reversed { from: self, to }) } else { Ok(()) }
    }
}

impl Journal {
    /// Reconstructs the state at a moment from the newest earlier snapshot and the entries after it.
    ///
    /// # Errors
    /// Fails if the moment is outside the history or the journal cannot be read.
    pub fn past(&self, moment: Moment) -> Result<Past, PastError> {
        self.replay(moment, None)
    }

    /// Implements [`Self::past`]. It also reconstructs the built-in scheduler's state, if there is a place for it.
    pub(crate) fn replay(
        &self,
        moment: Moment,
        mut scheduler: Option<&mut scheduler_core::State>,
    ) -> Result<Past, PastError> {
        self.reached(moment)?;
        let at_most = match moment {
            Moment::Index(index) => Some(index),
            Moment::Time(time) => self.last_until(time)?,
            Moment::Now => Some(u64::MAX),
        };
        let base = at_most.map(|index| self.base_before(index)).transpose()?.flatten();
        let (Some(at_most), Some(mut past)) = (at_most, base) else {
            self.check_bases(at_most.unwrap_or(0))?;
            return Err(self.outside(moment));
        };
        if let Some(scheduler) = scheduler.as_deref_mut().filter(|_| past.index > 0) {
            *scheduler = self.scheduler_state(past.index)?;
        }
        for entry in self.decoded(past.index.saturating_add(1)..=at_most).with_records() {
            let (Decoded { place, batch, .. }, records) = entry?;
            if let Some(scheduler) = scheduler.as_deref_mut() {
                scheduler.apply_records(batch.at, &records);
            }
            batch.apply(&mut past.state);
            past.index = place.index;
        }
        // A time before the first batch or before the oldest retained state is also outside the history.
        let cluster = &past.state.cluster;
        let is_before = |time| time < cluster.now || cluster.events.0 == 0;
        if matches!(moment, Moment::Time(time) if is_before(time)) {
            Err(self.outside(moment))
        } else {
            Ok(past)
        }
    }

    /// Returns the oldest state to which the retained entries can be applied.
    ///
    /// # Errors
    /// Fails if there is none or it cannot be read.
    pub fn oldest(&self) -> Result<Past, JournalError> {
        if self.is_whole() {
            return Ok(Past { index: 0, state: State::default() });
        }
        self.oldest_base().map(|Base { index, state }| Past { index, state })
    }

    /// Returns the state after an entry or, if that needs missing entries, the oldest state after the gap.
    pub fn past_or_next(&self, index: u64) -> Result<Past, PastError> {
        match self.past(Moment::Index(index)) {
            Err(PastError::Journal(JournalError::Read(ReadError::Gap { last, .. }))) => {
                Ok(self.past_behind(last)?)
            }
            past => past,
        }
    }

    /// Returns the oldest state after the gap that ends at `last`.
    pub fn past_behind(&self, last: u64) -> Result<Past, JournalError> {
        self.base_behind(last).map(|Base { index, state }| Past { index, state })
    }

    /// Returns the newest replay base at or before an entry.
    fn base_before(&self, index: u64) -> Result<Option<Past>, JournalError> {
        let base = self.base(index)?.filter(|base| base.index + 1 >= self.first());
        let past = base.map(|Base { index, state }| Past { index, state });
        Ok(past.or_else(|| self.is_whole().then(|| Past { index: 0, state: State::default() })))
    }

    /// Returns the batch of an entry, if it has one.
    pub fn batch(&self, index: u64) -> Result<Option<Batch>, JournalError> {
        Ok(self.batches(index..=index).next().transpose()?.map(|(_, batch)| batch))
    }
}

#[cfg(test)]
mod tests {
    use statemachine::Time;

    use super::*;
    use crate::testing::{Step, Tape, lacking, story, with_newest_state, written};

    /// Checks every index, with and without a snapshot.
    #[test]
    fn state_at_an_index_equals_the_applied_entries() {
        for snapshot_after in [None, Some(4)] {
            let batches = story();
            let mut steps: Vec<_> = batches.iter().cloned().map(Step::Batch).collect();
            if let Some(place) = snapshot_after {
                steps.insert(place, Step::Snapshot);
            }
            let dir = written(steps);
            let journal = Journal::open(dir.path()).expect("a journal");
            let mut state = State::default();
            for index in 0..=journal.last().expect("entries") {
                if let Some(batch) = journal.batch(index).expect("readable") {
                    batch.apply(&mut state);
                }
                let past = journal.past(Moment::Index(index)).expect("inside of the history");
                assert_eq!((past.index, past.state), (index, state.clone()));
            }
            assert_eq!(journal.past(Moment::Now).expect("now").state, state);
        }
    }

    #[test]
    fn oldest_state_starts_the_history() {
        let batches = Tape::of_agents().batches();
        for dir in [with_newest_state(&batches), lacking(&batches, 0..1).0] {
            let journal = Journal::open(dir.path()).expect("a journal");
            let Past { index, state } = journal.oldest().expect("a state");
            assert!(index > 0 && index == journal.extent().expect("readable").first);
            assert_eq!(state, journal.past(Moment::Index(index)).expect("inside").state);
        }
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let oldest = Journal::open(dir.path()).expect("a journal").oldest().expect("a state");
        assert_eq!((oldest.index, oldest.state), (0, State::default()));
    }

    #[test]
    fn out_of_range_error_gives_the_bounds() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let last = journal.last().expect("entries");
        let error = journal.past(Moment::Index(last + 1)).expect_err("not yet").to_string();
        assert!(error.starts_with(&format!("index {} is outside", last + 1)), "{error}");
        assert!(error.contains("goes from entry 0 (1970-01-01T00:16:40.000Z) to entry"), "{error}");
        assert!(error.ends_with(&format!(" {last} (1970-01-01T00:16:40.000Z)")), "{error}");
        journal.past(Moment::Time(Time(999_999))).expect_err("a moment before the first decision");
        journal.past(Moment::Time(Time(1_000_000))).expect("that of all decisions");
        journal.past(Moment::Time(Time(1_000_999))).expect("the end of that second");
        journal.past(Moment::Time(Time(1_001_000))).expect_err("a moment after the last decision");
    }

    /// An unreadable snapshot must not be reported as a moment outside the history.
    #[test]
    fn corrupt_base_snapshot_is_named_in_the_error() {
        let (dir, _) = lacking(&Tape::of_agents().batches(), 0..1);
        let files = || {
            std::fs::read_dir(dir.path()).expect("readable").map(|it| it.expect("a file").path())
        };
        let snapshots: Vec<_> =
            files().filter(|it| it.extension().is_some_and(|it| it == "snap")).collect();
        for path in &snapshots {
            let mut bytes = std::fs::read(path).expect("readable");
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(path, bytes).expect("written");
        }
        let journal = Journal::open(dir.path()).expect("a journal");
        for moment in [Moment::Now, Moment::Index(journal.last().expect("entries"))] {
            let error = journal.past(moment).expect_err("no replay base");
            let is_damage = matches!(&error, PastError::Journal(error) if error.is_damage());
            assert!(is_damage && error.to_string().contains(".snap"), "{error}");
        }
        for path in &snapshots {
            std::fs::remove_file(path).expect("removed");
        }
        let error = journal.past(Moment::Now).expect_err("no replay base").to_string();
        assert!(error.contains("no usable snapshot remains"), "{error}");
    }

    #[test]
    fn reversed_moments_are_rejected() {
        let check = |from: &str, to: &str, expected: Result<(), &str>| {
            let from = Moment::beginning(from).expect("a moment");
            let order = from.check_before(to.parse().expect("a moment"));
            assert_eq!(order.map_err(|error| error.to_string()), expected.map_err(str::to_owned));
        };
        check("7", "7", Ok(()));
        check("7", "now", Ok(()));
        check("7", "1970-01-01", Ok(()));
        check("1970-01-02", "1970-01-02", Ok(()));
        check("8", "7", Err("index 7 comes before index 8"));
        let expected = "1970-01-01T23:59:59.999Z comes before 1970-01-02T00:00:00.000Z";
        check("1970-01-02", "1970-01-01", Err(expected));
    }
}
