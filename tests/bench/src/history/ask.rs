//! Runs and times history queries.

use std::time::{Duration, Instant};

use replay::{Action, Changes, Debugger, Field, Filter, Journal, Moment, Stride, Way};
use statemachine::{Settings, State};

/// How many moments, tasks and offers are asked for.
const QUESTIONS: u64 = 101;
/// How many entries a what-if takes in.
const WHAT_IF: u64 = 10_000;

/// Prints a line for each question.
pub(crate) fn ask(journal: Journal) {
    let last = journal.last().expect("entries");
    let tasks = newest(&journal, "TaskLaunched", Field::Task);
    let offers = newest(&journal, "OffersMade", Field::Offer);
    one_at_a_time("full state at any index", |place| {
        journal.past(Moment::Index(place % last)).expect("inside of the history");
    });
    let task = |place: u64| format!("job-{}", place % tasks);
    let offer = |place: u64| format!("c-O{}", place % offers);
    let events = |field, name: &str| {
        let filter = Filter::default().with(field, [name.to_owned()]);
        let log = replay::search(&journal, 0..=u64::MAX, &filter).expect("readable");
        let indexes: Vec<u64> = log.map(|line| line.expect("sound").index).collect();
        *indexes.first().unwrap_or_else(|| panic!("nothing of {name}"))
    };
    one_at_a_time("all events of any task", |place| _ = events(Field::Task, &task(place)));
    one_at_a_time("all events of any offer", |place| _ = events(Field::Offer, &offer(place)));
    one_at_a_time("any task at any index", |place| {
        let past = journal.past_of_task(&task(place), Moment::Now).expect("readable");
        assert!(past.is_some(), "{} is found by itself", task(place));
    });
    let made: Vec<_> = places().map(|place| (place, events(Field::Offer, &offer(place)))).collect();
    let mut made = made.iter();
    one_at_a_time("any offer at any index", |_| {
        let (place, index) = made.next().expect("as many as questions");
        let id = replay::offer_number(&offer(*place)).expect("a number");
        journal.past_of_offer(id, Moment::Index(*index)).expect("readable").expect("on the table");
    });
    one_at_a_time("why any task ran where it ran", |place| {
        replay::why(&journal, &task(place), None, Moment::Now).expect("it was launched");
    });
    one_at_a_time(&format!("what-if over {WHAT_IF} entries"), |place| {
        let from = place % last.saturating_sub(WHAT_IF).max(1);
        let range = (Moment::Index(from), Moment::Index((from + WHAT_IF).min(last)));
        let (changes, settings) = (Changes::default(), Settings::default());
        replay::what_if(&journal, range, &changes, settings).expect("something happened");
    });
    all_of_it(&journal);
    debug(journal);
}

/// Everything from the first event to the last.
fn all_of_it(journal: &Journal) {
    let mut state = State::default();
    let alone = Journal::open(journal.dir()).expect("a journal");
    rate("fold, on one core", || {
        for decided in alone.batches(0..=u64::MAX) {
            decided.expect("sound").1.apply(&mut state);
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

/// The debugger goes to the middle, and a few steps back and forth.
fn debug(journal: Journal) {
    let middle = Moment::Index(journal.last().expect("entries") / 2);
    let (debugger, time) = timed(|| Debugger::new(journal, middle).expect("readable"));
    println!("{:36} {:.0} ms", "step: to the middle", milliseconds(time));
    let mut debugger = debugger.expect("events");
    one_at_a_time("step: an entry back", |_| {
        debugger.act(Action::Go(Way::Back, Stride::Entry)).expect("readable");
    });
}

/// The number in the newest id that an event of this kind names.
fn newest(journal: &Journal, event: &str, field: Field) -> u64 {
    let filter = Filter::default().with(Field::Event, [event.to_owned()]);
    let (lines, _) = replay::last(journal, 0..=u64::MAX, &filter, 1).expect("readable");
    let names = lines.iter().flat_map(|line| field.of(line));
    let number = |name: &str| name.trim_start_matches(|it: char| !it.is_ascii_digit()).parse().ok();
    names.filter_map(|name| number(name.rsplit('-').next()?)).max().expect("a number")
}

/// Numbers without a pattern.
fn places() -> impl Iterator<Item = u64> {
    (1..=QUESTIONS).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8)
}

/// The median, the fastest and the slowest; and the first, which finds nothing prepared.
fn one_at_a_time(what: &str, mut question: impl FnMut(u64)) {
    let mut times: Vec<f64> =
        places().map(|place| milliseconds(timed(|| question(place)).1)).collect();
    let first = times[0];
    times.sort_by(f64::total_cmp);
    let (middle, slowest) = (times[times.len() / 2], times[times.len() - 1]);
    println!("{what:36} {middle:.1} ms ({:.1} - {slowest:.1}, first {first:.1})", times[0]);
}

/// By the clock, and by the processor time of this thread alone: other work on the machine does not count there.
fn rate(what: &str, run: impl FnOnce() -> u64) {
    let before = processor_s();
    let (events, time) = timed(run);
    let [clock, processor] = [time.as_secs_f64(), processor_s() - before];
    let [clock, processor] = [clock, processor].map(|seconds| events as f64 / seconds);
    println!("{what:36} {clock:.0} events/s, {processor:.0} events/s of its processor time");
}

/// Time that this thread has had a processor.
fn processor_s() -> f64 {
    let told = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux tells it");
    let ns: f64 = told.split(' ').next().and_then(|ns| ns.parse().ok()).expect("a number");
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
