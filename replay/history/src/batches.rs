//! Iterates over the event batches of a range of entries, across gaps.

use std::ops::RangeInclusive;

use ::journal::ReadError;
use statemachine::Batch;

use crate::journal::{Journal, JournalError};
use crate::past::Past;
use crate::place::Place;

/// The next step of a replay.
#[derive(Debug)]
pub enum Next {
    /// A batch to apply.
    Batch(Place, Batch),
    /// A gap, with its first and last index. Replay resumes from the oldest state after the gap.
    Behind((u64, u64), Box<Past>),
}

impl Journal {
    /// Iterates over the retained batches in `range`, in order. Skips internal Raft entries and empty batches. Stops
    /// after the first error other than a gap.
    pub fn batches(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<(Place, Batch), JournalError>> {
        self.decoded(range).filter_map(|decoded| match decoded {
            Ok(decoded) if decoded.batch.records.is_empty() => None,
            decoded => Some(decoded.map(|it| (it.place, it.batch))),
        })
    }

    /// Iterates over the replay steps after entry `index`, up to entry `to`.
    pub fn next_after(
        &self,
        index: u64,
        to: u64,
    ) -> impl Iterator<Item = Result<Next, JournalError>> {
        let mut applied = index;
        self.batches(index + 1..=to).filter_map(move |item| match item {
            Err(JournalError::Read(ReadError::Gap { first, last })) => {
                Some(self.past_behind(last).map(|past| {
                    applied = past.index;
                    Next::Behind((first, last), Box::new(past))
                }))
            }
            // The state after a gap may already include the first entries that follow the gap.
            Ok((place, _)) if place.index <= applied => None,
            item => Some(item.map(|(place, batch)| Next::Batch(place, batch))),
        })
    }

    /// Iterates over the retained batches without reporting gaps, for callers that do not apply them.
    pub fn batches_left(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<(Place, Batch), JournalError>> {
        self.batches(range).filter(|it| !matches!(it, Err(error) if error.is_gap()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Step, story, written};

    #[test]
    fn batches_are_returned_in_order() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let all: Vec<_> = journal.batches(0..=u64::MAX).map(|it| it.expect("readable")).collect();
        let batches: Vec<_> = all.iter().map(|(_, batch)| batch.clone()).collect();
        assert_eq!(batches, story());
        let (third, last) = (all[2].0.index, all[3].0.index);
        let some = journal.batches(third..=last).map(|it| it.expect("readable"));
        assert_eq!(some.collect::<Vec<_>>(), all[2..4]);
    }
}
