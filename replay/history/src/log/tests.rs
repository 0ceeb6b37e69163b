//! Tests of the event log on complete and pruned journals.

use statemachine::offer::{Decline, Operation};
use statemachine::operation::Request;
use statemachine::testing::{World, reserved, resources};
use statemachine::{AgentId, TaskState};

use super::*;
use crate::testing::{Step, Tape, lacking, story, with_gap, written};

fn read_lines(journal: &Journal, range: RangeInclusive<u64>) -> Vec<Line> {
    let log = log(journal, range).expect("readable");
    log.collect::<Result<_, _>>().expect("readable")
}

fn events(lines: &[Line]) -> Vec<&str> {
    let events = lines.iter().map(|line| &*line.event);
    events.filter(|event| !event.starts_with("Journal")).collect()
}

#[test]
fn every_event_is_one_line_in_order() {
    let story = story();
    let names: Vec<_> = story.iter().map(|batch| batch.records[0].events[0].name()).collect();
    let dir = written(story.iter().cloned().map(Step::Batch).collect());
    let journal = Journal::open(dir.path()).expect("a journal");
    assert_eq!(events(&read_lines(&journal, 0..=u64::MAX)), names);
}

#[test]
fn lines_have_v1_ids_from_any_start_index() {
    let mut steps: Vec<_> = story().into_iter().map(Step::Batch).collect();
    steps.insert(4, Step::Snapshot);
    let dir = written(steps);
    let journal = Journal::open(dir.path()).expect("a journal");
    let all = read_lines(&journal, 0..=u64::MAX);
    for line in &all {
        let same = all.iter().filter(|other| other.index >= line.index).cloned();
        assert_eq!(read_lines(&journal, line.index..=u64::MAX), same.collect::<Vec<_>>());
    }
    let text: Vec<_> = all.iter().map(ToString::to_string).collect();
    assert!(text.iter().any(|line| line.contains("offer_ids=c-O0")), "{text:#?}");
    assert!(!text.iter().any(|line| line.contains('?')), "{text:#?}");
}

#[test]
fn range_bounds_are_inclusive() {
    let dir = written(story().into_iter().map(Step::Batch).collect());
    let journal = Journal::open(dir.path()).expect("a journal");
    let all = read_lines(&journal, 0..=u64::MAX);
    let some = read_lines(&journal, 3..=4);
    assert_eq!(
        some,
        all.into_iter().filter(|line| (3..=4).contains(&line.index)).collect::<Vec<_>>()
    );
}

fn journal() -> (tempfile::TempDir, Journal) {
    let mut steps: Vec<_> = story().into_iter().map(Step::Batch).collect();
    steps.insert(4, Step::Snapshot);
    let dir = written(steps);
    let journal = Journal::open(dir.path()).expect("a journal");
    (dir, journal)
}

fn of_task(name: &str) -> Filter {
    Filter::default().with(Field::Task, [name.to_owned()])
}

#[test]
fn filter_omits_other_lines() {
    let (_dir, journal) = journal();
    let all = read_lines(&journal, 0..=u64::MAX);
    let of_task = log(&journal, 0..=u64::MAX).expect("a log").only(of_task("t1"));
    let of_task: Vec<_> = of_task.collect::<Result<_, _>>().expect("readable");
    assert_eq!(events(&of_task), ["TaskLaunched", "TaskUpdated", "TaskAcknowledged"]);
    assert!(of_task.iter().all(|line| all.contains(line)), "the same lines");
}

#[test]
fn task_updates_match_agent_and_role_filters() {
    let (_dir, journal) = journal();
    let updates = of_task("t1").with(Field::Event, ["TaskUpdated".to_owned()]);
    let expected = log(&journal, 0..=u64::MAX).expect("a log").only(updates);
    let expected: Vec<_> = expected.collect::<Result<_, _>>().expect("readable");
    for (field, name) in [(Field::Agent, "S0"), (Field::Role, "*")] {
        let filter = Filter::default().with(field, [name.to_owned()]);
        let filter = filter.with(Field::Event, ["TaskUpdated".to_owned()]);
        for from in 0..=expected[0].index {
            let found = search(&journal, from..=u64::MAX, &filter).expect("a log");
            assert!(
                found.map(|line| line.expect("readable")).eq(expected.clone()),
                "{name} {from}"
            );
        }
    }
}

#[test]
fn indexed_search_equals_a_full_scan() {
    let (_dir, journal) = journal();
    let of = |field: Field, name: &str| Filter::default().with(field, [name.to_owned()]);
    let offers = of(Field::Offer, "O0");
    for filter in [of_task("t1"), offers.clone(), offers.with(Field::Task, ["t1".into()])] {
        let read = log(&journal, 0..=u64::MAX).expect("a log").only(filter.clone());
        let mut found = search(&journal, 0..=u64::MAX, &filter).expect("an index");
        assert!(matches!(found.entries, Source::Found(..)));
        let lines = |log: &mut Log<'_>| log.map(|line| line.expect("readable")).collect::<Vec<_>>();
        let mut read = read;
        assert_eq!(lines(&mut found), lines(&mut read), "{filter:?}");
        assert_eq!(found.end().next, read.end().next);
    }
}

#[test]
fn last_returns_the_tail_of_the_log() {
    let (_dir, journal) = journal();
    let all = read_lines(&journal, 0..=u64::MAX);
    for count in 0..=all.len() + 1 {
        let (lines, _) = last(&journal, 0..=u64::MAX, &Filter::default(), count).expect("a log");
        assert_eq!(lines, &all[all.len().saturating_sub(count)..], "{count}");
    }
}

#[test]
fn log_resumes_from_a_bookmark() {
    let (_dir, journal) = journal();
    let all = read_lines(&journal, 0..=u64::MAX);
    for index in 0..=journal.last().expect("entries") {
        let mut log = log(&journal, 0..=index).expect("a log");
        let mut lines: Vec<_> = (&mut log).collect::<Result<_, _>>().expect("readable");
        let rest = log.end().go_on(&journal, u64::MAX).expect("a log");
        lines.extend(rest.map(|line| line.expect("readable")));
        assert_eq!(lines, all, "left after {index}");
    }
}

/// This happens when a master installs a snapshot from the leader.
#[test]
fn log_resumes_after_a_gap() {
    let (dir, journal) = with_gap(&Tape::of_agents().batches(), 20..22);
    let left = Journal::open(dir.path()).expect("a journal");
    let (first, last) = journal.gaps().next().expect("a gap");
    let mut before = log(&journal, 0..=first - 1).expect("a log");
    assert!(before.all(|line| line.is_ok()));
    let place = before.end();
    for (journal, last) in [(&journal, last), (&left, left.first() - 1)] {
        assert_eq!(journal.missing(place.next()..=u64::MAX), [(first, last)]);
        let rest = place.clone().go_on(journal, u64::MAX).expect("a log");
        let rest: Vec<_> = rest.map(|line| line.expect("readable")).collect();
        assert_eq!(rest, read_lines(journal, last + 1..=u64::MAX));
        assert!(!rest.is_empty());
    }
}

#[test]
fn unknown_names_are_reported_with_suggestions() {
    let (_dir, journal) = journal();
    assert_eq!(unknown(&journal, &of_task("t1")).expect("a log"), None);
    let unknown = unknown(&journal, &of_task("t")).expect("a log").expect("no such task");
    let text = "unknown task 't' in this journal; did you mean t1?";
    assert_eq!(unknown.to_string(), text);
    let never = Filter::default().with(Field::Event, ["AgentGone".to_owned()]);
    assert_eq!(super::unknown(&journal, &never).expect("a log"), None, "a valid event name");
}

#[test]
fn task_with_pruned_events_is_not_unknown() {
    let mut tape = Tape::new();
    tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    let framework = tape.step("Subscribe", |world| world.framework(&["*"]));
    tape.step("Accept", |world| world.launch(framework, "early", "cpus:1;mem:32"));
    for _ in 0..60 {
        tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    }
    let (dir, _) = lacking(&tape.batches(), 0..1);
    let journal = Journal::open(dir.path()).expect("a journal");
    let found = search(&journal, 0..=u64::MAX, &of_task("early")).expect("an index").count();
    assert_eq!((found, unknown(&journal, &of_task("early")).expect("a log")), (0, None));
}

/// An older snapshot that lacks later ids must not affect the result.
#[test]
fn pruned_journal_renders_retained_entries_identically() {
    let mut tape = Tape::of_agents();
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    for task in (0..30).map(|number| format!("t{number}")) {
        tape.step("Accept", |world| world.launch(framework, &task, "cpus:1;mem:32"));
        for (state, update) in [(TaskState::Running, 1), (TaskState::Finished, 2)] {
            tape.step("Update", |world| world.update(framework, &task, state, update))
                .expect("an update of a known task");
            tape.step("Acknowledge", |world| world.acknowledge(framework, &task, update));
        }
    }
    let (dir, archive) = lacking(&tape.batches(), 1000..1000);
    let old = std::fs::read_dir(&archive).expect("an archive").map(|file| file.expect("a file"));
    let old = old.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
    let old = old.min_by_key(std::fs::DirEntry::file_name).expect("an archived snapshot");
    std::fs::copy(old.path(), dir.path().join(old.file_name())).expect("copied");
    let left = Journal::open(dir.path()).expect("a journal");
    let whole = Journal::open_with(dir.path(), &[archive]).expect("a journal");
    let oldest = left.reader.snapshot_indexes().expect("readable")[0];
    let early = left.base(oldest).expect("readable").expect("the old one").state;
    assert!(early.frameworks.is_empty() && left.first() > oldest + 1, "{oldest} {}", left.first());
    for from in left.first()..=left.last().expect("entries") {
        assert_eq!(
            read_lines(&left, from..=u64::MAX),
            read_lines(&whole, from..=u64::MAX),
            "{from}"
        );
    }
}

#[test]
fn offer_events_match_framework_agent_and_role_filters() {
    let mut tape = Tape::new();
    tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    tape.step("Allocate", World::allocate);
    let offers = tape.world.offers(framework);
    let decline = Decline { framework, offers, refuse_seconds: Some(0.0) };
    tape.step("Decline", |world| world.must(decline));
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    for (field, name) in [(Field::Framework, "0000"), (Field::Agent, "S0"), (Field::Role, "eng")] {
        let filter = Filter::default().with(field, [name.to_owned()]);
        let found = search(&journal, 0..=u64::MAX, &filter).expect("a log");
        let found: Vec<_> = found.map(|line| line.expect("readable")).collect();
        assert_eq!(events(&found).last(), Some(&"OffersDeclined"), "{name}: {found:?}");
    }
}

#[test]
fn misspelled_hosts_and_principals_get_suggestions() {
    let mut tape = Tape::new();
    tape.step_by("alice", "RegisterAgent", |world| {
        world.agent("cpus:1;mem:64");
    });
    let host = tape.world.state.agents[&AgentId(0)].description.hostname.to_string();
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let check = |field: Field, name: &str, expected: &str| {
        let filter = Filter::default().with(field, [name.to_owned()]);
        let unknown = unknown(&journal, &filter).expect("a log").map(|it| it.near);
        let expected = (!expected.is_empty()).then(|| vec![expected.to_owned()]);
        assert_eq!(unknown, expected, "{name}");
    };
    check(Field::Principal, "alice", "");
    check(Field::Principal, "alicce", "alice");
    check(Field::Agent, "S7", "S0");
    check(Field::Agent, &host, &format!("S0 ({host})"));
}

#[test]
fn reservation_matches_its_role_filter() {
    let mut tape = Tape::new();
    tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), "eng")));
    let reserve = vec![Operation::Convert(reserve, None)];
    tape.step("Accept", |world| world.operate(framework, reserve));
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let filter = Filter::default().with(Field::Role, ["eng".to_owned()]);
    let found = search(&journal, 0..=u64::MAX, &filter).expect("a log");
    let found: Vec<_> = found.map(|line| line.expect("readable")).collect();
    assert!(events(&found).contains(&"ResourcesConverted"), "{found:?}");
}
