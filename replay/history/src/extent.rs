//! Finds the bounds of the retained history, and maps times to entry indexes.

use std::fmt;
use std::ops::RangeInclusive;

use ::journal::ReadError;
use statemachine::Time;

use crate::journal::{Journal, JournalError};
use crate::moment::{self, Moment};
use crate::past::PastError;

/// The bounds of the retained history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The first entry after which the state can be reconstructed.
    pub first: u64,
    /// The newest entry, or `None` if the journal is empty.
    pub last: Option<u64>,
    /// The times of the last batches at or before `first` and `last`, if any.
    pub times: Option<(Time, Time)>,
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(last) = self.last else { return f.write_str("is empty") };
        let time = |time: Option<Time>| {
            time.map_or_else(String::new, |time| format!(" ({})", moment::text(time)))
        };
        let (begin, end) = self.times.unzip();
        write!(f, "goes from entry {}{} to entry {last}{}", self.first, time(begin), time(end))
    }
}

impl Journal {
    /// Returns the bounds of the history.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn extent(&self) -> Result<Extent, JournalError> {
        if self.is_whole() {
            return self.extent_of_entries();
        }
        let oldest = self.oldest_base()?;
        self.extent_from(oldest.index, Some(oldest.state.cluster.now))
    }

    /// Returns the bounds of the readable entries, including those for which no state can be reconstructed.
    fn extent_of_entries(&self) -> Result<Extent, JournalError> {
        let first = self.first();
        let begin = self.next_time(first, self.last().map_or(first, |last| last + 1))?;
        self.extent_from(first, begin.map(|(_, begin)| begin))
    }

    fn extent_from(&self, first: u64, begin: Option<Time>) -> Result<Extent, JournalError> {
        let (first_retained, last) = (self.first(), self.last());
        let end = last.map_or(first_retained, |last| last + 1);
        let mut times = begin.map(|begin| (begin, begin));
        // Internal Raft entries have no time, so use the last batch before them.
        let mut index = end;
        while let (Some((begin, _)), true) = (times, index > first_retained) {
            index -= 1;
            if let Some(at) = self.entry_time(index)? {
                times = Some((begin, at));
                break;
            }
        }
        Ok(Extent { first, last, times })
    }

    /// Returns the inclusive range of entries between two moments. `to` may be in the future.
    ///
    /// # Errors
    /// Fails if the history ends before `from` or begins after `to`, the range lies in a gap, or the journal cannot be
    /// read.
    pub fn range(&self, from: Moment, to: Moment) -> Result<RangeInclusive<u64>, PastError> {
        let end = self.last().map_or(self.first(), |last| last + 1);
        let begin = match from {
            Moment::Index(index) => index,
            Moment::Time(time) => match self.first_since(time)? {
                // The range includes the entries pruned since that time.
                first if first == self.first() && self.begins_after(time).unwrap_or(true) => {
                    first.saturating_sub(1)
                }
                first => first,
            },
            Moment::Now => end,
        };
        let last = match to {
            Moment::Index(index) => Some(index),
            Moment::Time(time) => self.first_since(time.after_ms(1))?.checked_sub(1),
            Moment::Now => Some(u64::MAX),
        };
        if let Moment::Time(time) = to
            && last.is_none_or(|last| last < begin)
        {
            // The range is empty. Fail if that is only because of a gap.
            self.last_until(time)?;
        }
        let in_gap =
            |(first, end): &(u64, u64)| *first <= begin && last.is_some_and(|it| it <= *end);
        if let Some((first, last)) = self.gaps().find(in_gap) {
            return Err(JournalError::from(ReadError::Gap { first, last }).into());
        }
        match last {
            _ if begin >= end && from != Moment::Now => Err(self.not_there(from)),
            Some(last) if last >= self.first() => Ok(begin..=last),
            _ => Err(self.not_there(to)),
        }
    }

    /// Checks that a moment is not after the newest entry.
    ///
    /// # Errors
    /// Fails if it is, or if the journal cannot be read.
    pub fn reached(&self, moment: Moment) -> Result<(), PastError> {
        let end = self.last().map_or(self.first(), |last| last + 1);
        let is_reached = match moment {
            Moment::Index(index) => index < end,
            Moment::Time(_) => {
                let since = self.first_since(moment.begin())?;
                self.next_time(since, end)?.is_some()
            }
            Moment::Now => true,
        };
        if is_reached { Ok(()) } else { Err(self.outside(moment)) }
    }

    /// Builds the error for a moment without a state, with the bounds of the history.
    pub fn outside(&self, moment: Moment) -> PastError {
        outside(moment, self.extent())
    }

    /// Builds the error for a moment without an entry, with the bounds of the retained entries.
    pub fn not_there(&self, moment: Moment) -> PastError {
        outside(moment, self.extent_of_entries())
    }

    /// Returns the first entry at or after `time`, or the next index if there is none.
    pub fn first_since(&self, time: Time) -> Result<u64, JournalError> {
        let mut low = self.first();
        let mut high = self.last().map_or(low, |last| last + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.next_time(middle, high)? {
                Some((index, at)) if at < time => low = index + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// Returns whether the oldest retained state is later than `time`.
    pub fn begins_after(&self, time: Time) -> Result<bool, JournalError> {
        Ok(!self.is_whole() && time < self.oldest_base()?.state.cluster.now)
    }

    /// Returns the last entry at or before `time`, if any.
    ///
    /// # Errors
    /// Fails if that entry may be in a gap, or the journal cannot be read.
    pub(crate) fn last_until(&self, time: Time) -> Result<Option<u64>, JournalError> {
        let since = self.first_since(time.after_ms(1))?;
        if let Some((first, last)) = self.gaps().find(|(_, last)| since <= *last)
            && self.next_time(since, first)?.is_none()
        {
            return Err(ReadError::Gap { first, last }.into());
        }
        Ok(since.checked_sub(1))
    }

    /// Returns the first entry in `from..end` that has a time, and that time.
    fn next_time(&self, from: u64, end: u64) -> Result<Option<(u64, Time)>, JournalError> {
        let gaps = self.reader.gaps();
        for index in (from..end).filter(|index| !gaps.iter().any(|gap| gap.contains(index))) {
            if let Some(at) = self.entry_time(index)? {
                return Ok(Some((index, at)));
            }
        }
        Ok(None)
    }

    /// Returns the time of an entry that has events of either state machine.
    pub(crate) fn entry_time(&self, index: u64) -> Result<Option<Time>, JournalError> {
        let entry = self.decoded(index..=index).next_with_scheduler().transpose()?;
        let entry =
            entry.filter(|(it, records)| !it.batch.records.is_empty() || !records.is_empty());
        Ok(entry.map(|(it, _)| it.batch.at))
    }
}

fn outside(moment: Moment, extent: Result<Extent, JournalError>) -> PastError {
    match extent {
        Ok(extent) => PastError::Outside { asked: moment.to_string(), extent },
        Err(error) => error.into(),
    }
}
