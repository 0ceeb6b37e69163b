//! Finds the bounds of the retained history, and maps times to entry indexes.

use std::fmt;
use std::ops::RangeInclusive;

use ::journal::ReadError;
use statemachine::Time;

use crate::journal::{Journal, JournalError};
use crate::moment::{self, Moment};
use crate::past::PastError;

/// Where a history begins and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// First entry after which the state can be known.
    pub first: u64,
    /// Newest entry; none while there is nothing.
    pub last: Option<u64>,
    /// When the last decisions up to either were taken, if any was.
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
    /// Where its history begins and ends.
    ///
    /// # Errors
    /// When something cannot be read.
    pub fn extent(&self) -> Result<Extent, JournalError> {
        if self.is_whole() {
            return self.extent_of_entries();
        }
        let oldest = self.oldest_base()?;
        self.extent_from(oldest.index, Some(oldest.state.cluster.now))
    }

    /// Where the entries begin and end that can be read, if only without a state.
    fn extent_of_entries(&self) -> Result<Extent, JournalError> {
        let first = self.first();
        let begin = self.next_time(first, self.last().map_or(first, |last| last + 1))?;
        self.extent_from(first, begin.map(|(_, begin)| begin))
    }

    fn extent_from(&self, first: u64, begin: Option<Time>) -> Result<Extent, JournalError> {
        let (kept, last) = (self.first(), self.last());
        let end = last.map_or(kept, |last| last + 1);
        let mut times = begin.map(|begin| (begin, begin));
        // entries of the journal's own have no time: the last batch before them does
        let mut index = end;
        while let (Some((begin, _)), true) = (times, index > kept) {
            index -= 1;
            if let Some(batch) = self.batch(index)? {
                times = Some((begin, batch.at));
                break;
            }
        }
        Ok(Extent { first, last, times })
    }

    /// The entries from one moment to another, both included. What is not there yet may be asked for.
    ///
    /// # Errors
    /// When the history ends before `from` or begins after `to`, no file holds anything between them, or something cannot
    /// be read.
    pub fn range(&self, from: Moment, to: Moment) -> Result<RangeInclusive<u64>, PastError> {
        let end = self.last().map_or(self.first(), |last| last + 1);
        let begin = match from {
            Moment::Index(index) => index,
            Moment::Time(time) => match self.first_since(time)? {
                // what has left the history since then is asked for, too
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
            // nothing happened between the two, or nobody knows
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

    /// That a moment is not one after the newest entry.
    ///
    /// # Errors
    /// It is, or the journal cannot be read.
    pub(crate) fn reached(&self, moment: Moment) -> Result<(), PastError> {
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

    /// That there is no state at a moment, and where there are some.
    pub(crate) fn outside(&self, moment: Moment) -> PastError {
        outside(moment, self.extent())
    }

    /// That there is no entry at a moment, and where there are some.
    pub(crate) fn not_there(&self, moment: Moment) -> PastError {
        outside(moment, self.extent_of_entries())
    }

    /// The first entry that was decided at this time or later; the one to come if there is none.
    pub(crate) fn first_since(&self, time: Time) -> Result<u64, JournalError> {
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

    /// Whether the oldest state that is left is of a later time.
    pub(crate) fn begins_after(&self, time: Time) -> Result<bool, JournalError> {
        Ok(!self.is_whole() && time < self.oldest_base()?.state.cluster.now)
    }

    /// The last entry that was decided up to this time, if there is one.
    ///
    /// # Errors
    /// When it may lie in a gap, or something cannot be read.
    pub(crate) fn last_until(&self, time: Time) -> Result<Option<u64>, JournalError> {
        let since = self.first_since(time.after_ms(1))?;
        if let Some((first, last)) = self.gaps().find(|(_, last)| since <= *last)
            && self.next_time(since, first)?.is_none()
        {
            return Err(ReadError::Gap { first, last }.into());
        }
        Ok(since.checked_sub(1))
    }

    /// The first entry of these that was decided at some time, and that time.
    fn next_time(&self, from: u64, end: u64) -> Result<Option<(u64, Time)>, JournalError> {
        let gaps = self.reader.gaps();
        for index in (from..end).filter(|index| !gaps.iter().any(|gap| gap.contains(index))) {
            if let Some(batch) = self.batch(index)? {
                return Ok(Some((index, batch.at)));
            }
        }
        Ok(None)
    }
}

fn outside(moment: Moment, extent: Result<Extent, JournalError>) -> PastError {
    match extent {
        Ok(extent) => PastError::Outside { asked: moment.to_string(), extent },
        Err(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use statemachine::Settings;

    use super::*;
    use crate::testing::{Step, Tape, lacking, story, with_gap, with_newest_state, written};
    use crate::{Changes, show, what_if};

    /// A journal whose decisions are a second apart, and where the first of them lies.
    fn check(from: &str, to: &str, expected: Result<(u64, u64), &str>) {
        let mut batches = story();
        for (batch, second) in batches.iter_mut().zip(1..) {
            batch.at = Time(second * 1000);
        }
        let count = batches.len() as u64;
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        let first = journal.last().expect("entries") + 1 - count;
        let (from, to) =
            (Moment::beginning(from).expect("a moment"), to.parse().expect("a moment"));
        let range = journal.range(from, to).map_err(|error| error.to_string());
        match (range, expected) {
            (Ok(range), Ok((begin, end))) => {
                assert_eq!(range, first + begin - 1..=(first - 1).saturating_add(end));
            }
            (Err(error), Err(expected)) => assert!(error.starts_with(expected), "{error}"),
            (range, _) => panic!("{from} to {to}: {range:?}"),
        }
    }

    #[test]
    fn times_lie_between_entries() {
        let time = |second: u32| format!("1970-01-01T00:00:0{second}Z");
        check(&time(2), &time(4), Ok((2, 4)));
        check("1970-01-01T00:00:02.001Z", "1970-01-01T00:00:03.999Z", Ok((3, 3)));
        check(&time(3), "now", Ok((3, u64::MAX)));
        check(
            "1970-01-01T01:00:00Z",
            "now",
            Err("1970-01-01T01:00:00.000Z is outside of the history"),
        );
        check("900", "now", Err("index 900 is outside of the history, which goes from entry 0 ("));
    }

    #[test]
    fn a_history_begins_when_its_first_state_was() {
        let tape = Tape::of_agents();
        let (dir, _) = lacking(&tape.batches(), 0..1);
        let journal = Journal::open(dir.path()).expect("a journal");
        let Extent { first, times, .. } = journal.extent().expect("readable");
        let begin = journal.past(Moment::Index(first)).expect("its beginning").state.cluster.now;
        assert!(first > 0);
        assert_eq!(times.map(|(begin, _)| begin), Some(begin));
    }

    /// `log` and `show` need no state, so they do not say that the history begins with one.
    #[test]
    fn entries_from_before_the_oldest_state_are_there() {
        let dir = with_newest_state(&Tape::of_agents().batches());
        let journal = Journal::open(dir.path()).expect("a journal");
        let first = journal.first();
        assert!(journal.extent().expect("readable").first > first);
        let before = Moment::Index(first - 1);
        let log = journal.range(Moment::Index(first), before).expect_err("gone").to_string();
        let shown = show(&journal, first - 1).expect_err("gone").to_string();
        let expected =
            format!("{before} is outside of the history, which goes from entry {first} (");
        assert!(log.starts_with(&expected) && shown == log, "{log}; {shown}");
    }

    /// As that of a master is that was away and came back with a snapshot: no entry lies before its oldest state.
    #[test]
    fn what_was_before_a_snapshot_is_not_known() {
        let (dir, _) = lacking(&Tape::of_agents().batches(), 0..1);
        let journal = Journal::open(dir.path()).expect("a journal");
        let Extent { first: base, times, .. } = journal.extent().expect("readable");
        assert!(journal.past_of_task("t", Moment::Index(base)).expect("no error").is_none());
        let (begin, _) = times.expect("decisions");
        let [before, at] = [Time(begin.0 - 1), begin].map(Moment::Time);
        assert_eq!(journal.past(at).expect("its own time").index, base);
        let error = journal.past(before).expect_err("not known").to_string();
        assert!(error.contains("is outside of the history, which goes from entry"), "{error}");
        let start = |from| *journal.range(from, Moment::Now).expect("what is left").start();
        assert!(start(before) <= base && base <= start(at), "what has left is asked for");
        let forecast =
            |from| what_if(&journal, (from, Moment::Now), &Changes::default(), Settings::default());
        forecast(before).expect_err("not known");
        forecast(at).expect("known");
    }

    /// What was decided up to then is not known.
    #[test]
    fn a_time_in_a_gap_has_no_state() {
        let tape = Tape::of_agents();
        let (_dir, journal) = with_gap(&tape.batches(), 20..22);
        let (first, last) = journal.gaps().next().expect("a gap");
        let at = |index| journal.batch(index).expect("readable").expect("a batch").at;
        let past = |time| journal.past(Moment::Time(time)).map(|past| past.index);
        let (before, after) = (at(first - 1), at(last + 1));
        assert_eq!(past(Time(before.0 - 1)).expect("before it"), first - 2);
        assert_eq!(past(after).expect("after it"), last + 1);
        for time in [before, before.after_ms(1), Time(after.0 - 1)] {
            let error = past(time).expect_err("in it").to_string();
            assert_eq!(error, format!("no file holds entries {first} to {last}"));
        }
        let [from, to] = [1, 2].map(|ms| Moment::Time(before.after_ms(ms)));
        let within = [first + 1, last - 1].map(Moment::Index);
        for [from, to] in [[from, to], within] {
            let error = journal.range(from, to).expect_err("in it").to_string();
            assert_eq!(error, format!("no file holds entries {first} to {last}"));
        }
    }
}
