//! Iterates over the event batches of a range of entries, across gaps.

use std::ops::RangeInclusive;

use ::journal::ReadError;
use statemachine::Batch;

use crate::journal::{Journal, JournalError};
use crate::past::Past;
use crate::renderer::Place;

/// What comes after a state.
#[derive(Debug)]
pub enum Next {
    /// To be folded into it.
    Batch(Place, Batch),
    /// These first and last entries are missing. Folding goes on from the oldest state behind them.
    Behind((u64, u64), Box<Past>),
}

impl Journal {
    /// The batches of the entries in `range`, as far as they are there, in order. Entries of the journal's
    /// own, and those in which nothing was decided, are passed over. Ends after the first error that is no gap.
    pub fn batches(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<(Place, Batch), JournalError>> {
        self.decoded(range).filter_map(|decoded| match decoded {
            Ok(decoded) if decoded.batch.records.is_empty() => None,
            decoded => Some(decoded.map(|it| (it.place, it.batch))),
        })
    }

    /// What follows the state after an entry, up to another entry.
    pub fn next_after(
        &self,
        index: u64,
        to: u64,
    ) -> impl Iterator<Item = Result<Next, JournalError>> {
        let mut folded = index;
        self.batches(index + 1..=to).filter_map(move |decided| match decided {
            Err(JournalError::Read(ReadError::Gap { first, last })) => {
                Some(self.past_behind(last).map(|past| {
                    folded = past.index;
                    Next::Behind((first, last), Box::new(past))
                }))
            }
            // that state may be later than the first entries behind the gap
            Ok((place, _)) if place.index <= folded => None,
            decided => Some(decided.map(|(place, batch)| Next::Batch(place, batch))),
        })
    }

    /// All batches without a word of gaps: for those who do not fold them.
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
    fn all_that_was_decided_comes_back_in_order() {
        let dir = written(story().into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let all: Vec<_> = journal.batches(0..=u64::MAX).map(|it| it.expect("sound")).collect();
        let batches: Vec<_> = all.iter().map(|(_, batch)| batch.clone()).collect();
        assert_eq!(batches, story());
        let (third, last) = (all[2].0.index, all[3].0.index);
        let some = journal.batches(third..=last).map(|it| it.expect("sound"));
        assert_eq!(some.collect::<Vec<_>>(), all[2..4]);
    }
}
