//! Runs and times history queries.

use std::time::{Duration, Instant};

use replay::{Action, Changes, Debugger, Field, Filter, Journal, Moment, Stride, Way};
use statemachine::{LeaderSettings, State};

/// Number of queries per measurement.
const QUERIES: u64 = 101;
/// Number of entries in a what-if query.
const WHAT_IF: u64 = 10_000;

/// Prints one line per kind of query.
pub(crate) fn run(journal: Journal) {
    let last = journal.last().expect("entries");
    let tasks = newest(&journal, "TaskLaunched", Field::Task);
    let offers = newest(&journal, "OffersMade", Field::Offer);
    latency("full state at any index", |sample| {
        journal.past(Moment::Index(sample % last)).expect("inside of the history");
    });
    let task = |sample: u64| format!("job-{}", sample % tasks);
    let offer = |sample: u64| format!("c-O{}", sample % offers);
    let events = |field, name: &str| {
        let filter = Filter::default().with(field, [name.to_owned()]);
        let log = replay::search(&journal, 0..=u64::MAX, &filter).expect("readable");
        let indexes: Vec<u64> = log.map(|line| line.expect("intact").index).collect();
        *indexes.first().unwrap_or_else(|| panic!("nothing of {name}"))
    };
    latency("all events of any task", |sample| _ = events(Field::Task, &task(sample)));
    latency("all events of any offer", |sample| _ = events(Field::Offer, &offer(sample)));
    latency("any task at any index", |sample| {
        let past = journal.past_of_task(&task(sample), Moment::Now).expect("readable");
        assert!(past.is_some(), "{} is found by itself", task(sample));
    });
    let created: Vec<_> =
        samples().map(|sample| (sample, events(Field::Offer, &offer(sample)))).collect();
    let mut created = created.iter();
    latency("any offer at any index", |_| {
        let (sample, index) = created.next().expect("as many as questions");
        let id = replay::offer_number(&offer(*sample)).expect("a number");
        journal.past_of_offer(id, Moment::Index(*index)).expect("readable").expect("on the table");
    });
    latency("why any task ran where it ran", |sample| {
        replay::why(&journal, &task(sample), None, Moment::Now).expect("it was launched");
    });
    latency(&format!("what-if over {WHAT_IF} entries"), |sample| {
        let from = sample % last.saturating_sub(WHAT_IF).max(1);
        let range = (Moment::Index(from), Moment::Index((from + WHAT_IF).min(last)));
        let (changes, settings) = (Changes::default(), LeaderSettings::default());
        replay::what_if(&journal, range, &changes, settings).expect("something happened");
    });
    full_scans(&journal);
    debug(journal);
}

/// Measures operations on the whole history.
fn full_scans(journal: &Journal) {
    let mut state = State::default();
    let alone = Journal::open(journal.dir()).expect("a journal");
    rate("fold, on one core", || {
        for decided in alone.batches(0..=u64::MAX) {
            decided.expect("intact").1.apply(&mut state);
        }
        state.cluster.events.0
    });
    rate("log, on one core", || {
        replay::log(&alone, 0..=u64::MAX).expect("readable").count() as u64
    });
    rate("log, on all cores", || {
        replay::log(journal, 0..=u64::MAX).expect("readable").count() as u64
    });
    rate("verify", || replay::verify(journal).expect("a sound journal").events);
    let draw = || drop(journal.timeline(Moment::Index(0), Moment::Now).expect("readable").svg());
    println!("{:36} {:.1} s", "timeline of it all", timed(draw).1.as_secs_f64());
}

/// Moves the debugger to the middle, then steps backward.
fn debug(journal: Journal) {
    let middle = Moment::Index(journal.last().expect("entries") / 2);
    let (debugger, time) = timed(|| Debugger::new(journal, middle).expect("readable"));
    println!("{:36} {:.0} ms", "step: to the middle", milliseconds(time));
    let mut debugger = debugger.expect("events");
    latency("step: an entry back", |_| {
        debugger.act(Action::Go(Way::Back, Stride::Entry)).expect("readable");
    });
}

/// Returns the number in the newest id of an event of this kind.
fn newest(journal: &Journal, event: &str, field: Field) -> u64 {
    let filter = Filter::default().with(Field::Event, [event.to_owned()]);
    let (lines, _) = replay::last(journal, 0..=u64::MAX, &filter, 1).expect("readable");
    let names = lines.iter().flat_map(|line| field.of(line));
    let number = |name: &str| name.trim_start_matches(|it: char| !it.is_ascii_digit()).parse().ok();
    names.filter_map(|name| number(name.rsplit('-').next()?)).max().expect("a number")
}

/// Returns deterministic pseudo-random numbers.
fn samples() -> impl Iterator<Item = u64> {
    (1..=QUERIES).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8)
}

/// Prints the median, minimum and maximum latency, and that of the first query, which has cold caches.
pub(super) fn latency(what: &str, mut query: impl FnMut(u64)) {
    let mut times: Vec<f64> =
        samples().map(|sample| milliseconds(timed(|| query(sample)).1)).collect();
    let first = times[0];
    times.sort_by(f64::total_cmp);
    let (middle, slowest) = (times[times.len() / 2], times[times.len() - 1]);
    println!("{what:36} {middle:.1} ms ({:.1} - {slowest:.1}, first {first:.1})", times[0]);
}

/// Prints events per second of wall time and of this thread's CPU time, which excludes background load.
fn rate(what: &str, run: impl FnOnce() -> u64) {
    let before = cpu_seconds();
    let (events, time) = timed(run);
    let [clock, processor] = [time.as_secs_f64(), cpu_seconds() - before];
    let [clock, processor] = [clock, processor].map(|seconds| events as f64 / seconds);
    println!("{what:36} {clock:.0} events/s, {processor:.0} events/s of its processor time");
}

/// Returns this thread's CPU time in seconds.
fn cpu_seconds() -> f64 {
    let schedstat =
        std::fs::read_to_string("/proc/thread-self/schedstat").expect("a readable file");
    let ns: f64 = schedstat.split(' ').next().and_then(|ns| ns.parse().ok()).expect("a number");
    ns / 1e9
}

pub(crate) fn timed<R>(work: impl FnOnce() -> R) -> (R, Duration) {
    let start = Instant::now();
    let result = work();
    (result, start.elapsed())
}

pub(crate) fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
