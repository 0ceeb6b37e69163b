//! Tests of history bounds and time lookup on pruned journals.

use history::testing::{Step, Tape, lacking, story, with_gap, with_newest_state, written};
use history::{Extent, Journal, Moment};
use statemachine::LeaderSettings;

use crate::{Changes, show, what_if};
use statemachine::Time;

/// Checks a range in a journal with one batch per second. `expected` counts batches from 1.
fn check(from: &str, to: &str, expected: Result<(u64, u64), &str>) {
    let mut batches = story();
    for (batch, second) in batches.iter_mut().zip(1..) {
        batch.at = Time(second * 1000);
    }
    let count = batches.len() as u64;
    let dir = written(batches.into_iter().map(Step::Batch).collect());
    let journal = Journal::open(dir.path()).expect("a journal");
    let first = journal.last().expect("entries") + 1 - count;
    let (from, to) = (Moment::beginning(from).expect("a moment"), to.parse().expect("a moment"));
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
fn times_map_to_entry_ranges() {
    let time = |second: u32| format!("1970-01-01T00:00:0{second}Z");
    check(&time(2), &time(4), Ok((2, 4)));
    check("1970-01-01T00:00:02.001Z", "1970-01-01T00:00:03.999Z", Ok((3, 3)));
    check(&time(3), "now", Ok((3, u64::MAX)));
    check("1970-01-01T01:00:00Z", "now", Err("1970-01-01T01:00:00.000Z is outside of the history"));
    check("900", "now", Err("index 900 is outside of the history, which goes from entry 0 ("));
}

#[test]
fn history_starts_at_the_time_of_its_first_state() {
    let tape = Tape::of_agents();
    let (dir, _) = lacking(&tape.batches(), 0..1);
    let journal = Journal::open(dir.path()).expect("a journal");
    let Extent { first, times, .. } = journal.extent().expect("readable");
    let begin = journal.past(Moment::Index(first)).expect("its beginning").state.cluster.now;
    assert!(first > 0);
    assert_eq!(times.map(|(begin, _)| begin), Some(begin));
}

/// `log` and `show` need no state, so their errors give the bounds of the entries.
#[test]
fn entries_before_the_oldest_state_are_readable() {
    let dir = with_newest_state(&Tape::of_agents().batches());
    let journal = Journal::open(dir.path()).expect("a journal");
    let first = journal.first();
    assert!(journal.extent().expect("readable").first > first);
    let before = Moment::Index(first - 1);
    let log = journal.range(Moment::Index(first), before).expect_err("gone").to_string();
    let shown = show(&journal, first - 1).expect_err("gone").to_string();
    let expected = format!("{before} is outside of the history, which goes from entry {first} (");
    assert!(log.starts_with(&expected) && shown == log, "{log}; {shown}");
}

/// A master that installed a snapshot after downtime has no entry before its oldest state.
#[test]
fn time_before_the_oldest_snapshot_is_outside_the_history() {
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
    assert!(start(before) <= base && base <= start(at), "the range includes pruned entries");
    let forecast = |from| {
        what_if(&journal, (from, Moment::Now), &Changes::default(), LeaderSettings::default())
    };
    forecast(before).expect_err("not known");
    forecast(at).expect("known");
}

/// The entries up to that time are unknown.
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
