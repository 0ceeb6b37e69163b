//! The journal's part of `mesolith why`.

use std::sync::Arc;

use history::states::States;
use history::tenancy::Tenancy;
use history::testing::{Step, written_with};
use protocol::access::Rights;
use query::incidents::{Question, Report, current_waits, incidents};
use scheduler_core::model::{Failure, KnownCause, Scale, Spec, StopCause, Stopping, Uuid};
use scheduler_core::services::{Command, status};
use scheduler_core::template::Members;
use scheduler_core::testing::{job_spec, path, spec};
use scheduler_core::{EntryWriter, Event, Host, Record};
use statemachine::agent::{DrainAgent, Reactivate};
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Batch, TaskState, Time};

use super::workloads::Recording;
use crate::{Journal, Moment, WhyError, why};

const MINUTE_MS: u64 = 60_000;

fn entry(minute: u64, events: &[Event]) -> Step {
    entry_of("Test", minute, events)
}

fn entry_of(cause: &str, minute: u64, events: &[Event]) -> Step {
    let mut writer = EntryWriter::default();
    writer.begin(Record {
        cause: cause.into(),
        principal: Some("ann".into()),
        origin: None,
        events: Vec::new(),
    });
    for event in events {
        writer.push(event);
    }
    Step::Entry(writer.finish(Batch::join(Time(minute * MINUTE_MS), &[])))
}

fn definition(minute: u64, id: &str, priority: i32) -> Event {
    Event::ServiceDefined {
        service: path(id),
        deployment: Uuid::new(minute, Time(1)),
        spec: Some(Arc::new(Spec { priority, ..spec(1) })),
        scale: Scale::Count(1),
        restarted_at: Time(0),
    }
}

/// An update whose deployment the state lacks, as if it had been pruned.
fn update(minute: u64, id: &str, priority: i32) -> Step {
    entry(minute, &[definition(minute, id, priority)])
}

/// An update whose deployment is still running.
fn deploy(minute: u64, id: &str, priority: i32) -> Step {
    let started = Event::DeploymentStarted {
        deployment: Uuid::new(minute, Time(1)),
        version: Time(minute * MINUTE_MS),
        steps: Vec::new(),
        rollback_of: None,
        author: None,
    };
    entry(minute, &[started, definition(minute, id, priority)])
}

/// A crash of the version from the minute `version`.
fn crash(minute: u64, id: &str, version: u64) -> Step {
    failed(minute, id, version, "Command exited with status 1\x1b[2J")
}

fn failed(minute: u64, id: &str, version: u64, message: &str) -> Step {
    let (version, at, message) =
        (Time(version * MINUTE_MS), Time(minute * MINUTE_MS), message.into());
    let failure = Failure {
        task: "t".into(),
        agent: AgentId(0),
        version,
        state: TaskState::Failed,
        reason: None,
        message,
        cause: KnownCause::default(),
        at,
    };
    entry(minute, &[Event::FailureRecorded { service: path(id), failure: Arc::new(failure) }])
}

fn ask(steps: Vec<Step>, name: &str, member: Option<&Rights>) -> Result<Report, WhyError> {
    // Only a long history fills a segment.
    let dir = if steps.len() > 1000 {
        written_with(steps, |it| (it.subjects, it.segment_bytes) = (crate::SUBJECTS, 32 << 10))
    } else {
        written_with(steps, |it| it.subjects = crate::SUBJECTS)
    };
    let journal = Journal::open(dir.path()).expect("a journal");
    let mut newest = States::at(&journal, Moment::Now).expect("a state");
    newest.cluster.cluster.feature_level = FeatureLevel::LATEST;
    let tenancy = member.map(|it| Tenancy::of(it, &newest));
    incidents(&journal, &newest, &Question { tenancy, ..Question::about(name, newest.time) })
}

#[test]
fn an_update_before_a_failure_is_on_its_timeline_and_is_no_cause() {
    let authors = |last| {
        let report = ask(vec![deploy(1, "web", 0), deploy(20, "web", 1), last], "web", None);
        let item = report.expect("a report").causes.remove(0);
        assert_eq!((&item.cause, &item.principal), (&None, &None));
        item.timeline.into_iter().filter_map(|change| change.principal).collect::<Vec<_>>()
    };
    assert_eq!(authors(crash(21, "web", 20)), ["ann"]);
    assert_eq!(authors(crash(40, "web", 20)), [""; 0], "it ran for a while");
}

#[test]
fn no_update_is_suspected_of_a_reboot() {
    let message = "The host rebooted, or the agent's runtime directory changed";
    let steps = vec![deploy(1, "web", 0), deploy(20, "web", 1), failed(21, "web", 20, message)];
    let report = ask(steps, "web", None).expect("a report");
    let incident = report.incidents.last().expect("an incident");
    assert_eq!((incident.kind.as_str(), incident.cause.as_deref()), ("lost", Some(message)));
}

#[test]
fn a_disconnection_explains_only_the_tasks_lost_until_the_return() {
    for (pause_ms, is_blamed) in [(0, true), (MINUTE_MS, false)] {
        let (mut recording, agent) = (Recording::new(), AgentId(0));
        recording.step(|harness| harness.host.world.disconnect(agent));
        recording.step(|harness| {
            let mut hello = harness.host.world.hello(Some(agent), "cpus:2;mem:4096");
            hello.description.clone_from(&harness.cluster().agents[&agent].description);
            harness.call(hello);
            harness.deploy("web", spec(1), Scale::Count(1));
        });
        recording.step(|harness| {
            harness.run(1, |_| ());
            harness.pass_ms(pause_ms);
        });
        recording.step(|harness| {
            let task = harness.instances("web")[0].tasks[0].id.clone();
            harness.report(&task, TaskState::Gone, None);
        });
        let (_dir, journal) = recording.finish();
        let newest = States::at(&journal, Moment::Now).expect("a state");
        let report =
            incidents(&journal, &newest, &Question::about("web", newest.time)).expect("a report");
        let lost = report.incidents.iter().find(|it| it.kind == "lost").expect("a lost task");
        let names_event = lost.cause.as_ref().is_some_and(|it| it.contains(" at "));
        assert_eq!(names_event, is_blamed, "{report}");
    }
}

#[test]
fn a_crash_loop_is_one_incident_and_hides_no_change() {
    let steps = std::iter::once(update(1, "web", 0)).chain((2..1200).map(|it| crash(it, "web", 1)));
    let report = ask(steps.collect(), "web", None).expect("a report");
    assert_eq!((report.incidents.len(), report.actions.len()), (1, 1));
    let text = report.to_string();
    assert!(
        text.contains("; cause unknown")
            && text.contains("too many failures")
            && !text.contains('\x1b'),
        "{text}"
    );
}

#[test]
fn a_member_sees_nothing_of_others_or_of_an_earlier_owner() {
    let rights = Rights::default()
        .with_namespaces([("shop".into(), false)])
        .with_creation_times([("shop".into(), 5 * MINUTE_MS)]);
    let steps = || {
        vec![
            update(1, "shop/old", 0),
            update(2, "shop/web", 7),
            crash(3, "shop/web", 2),
            update(6, "shop/web", 0),
            update(7, "bank/web", 0),
        ]
    };
    for name in ["", "web", "/shop"] {
        let report = ask(steps(), name, Some(&rights)).expect(name);
        let seen: Vec<_> = report
            .incidents
            .iter()
            .chain(&report.actions)
            .map(|it| (it.last, it.evidence.len()))
            .collect();
        assert_eq!(seen, [(6 * MINUTE_MS, 0)], "{report}");
    }
    for name in ["shop/old", "bank/web"] {
        assert!(matches!(ask(steps(), name, Some(&rights)), Err(WhyError::Unknown(_))), "{name}");
    }
}

#[test]
fn segments_of_an_earlier_release_are_scanned() {
    let steps = std::iter::once(update(1, "web", 0))
        .chain((2..52).map(|it| crash(it, "web", 1)))
        .chain([Step::Snapshot]);
    let dir = written_with(steps.collect(), |config| {
        (config.subjects.rules, config.segment_bytes) = (crate::SUBJECTS.rules, 1 << 10);
    });
    let journal = Journal::open(dir.path()).expect("a journal");
    let newest = States::at(&journal, Moment::Now).expect("a state");
    let report =
        incidents(&journal, &newest, &Question::about("web", newest.time)).expect("a report");
    assert_eq!(report.incidents[0].count, 50);
}

#[test]
fn a_kill_by_the_scheduler_names_its_deployment() {
    let (mut recording, mut task, mut deployment) =
        (Recording::new(), String::new(), String::new());
    recording.step(|harness| {
        harness.deploy("web", spec(1), Scale::Count(1));
        task = harness.instances("web")[0].tasks[0].id.to_string();
    });
    recording.step(|harness| harness.run(5, |_| ()));
    recording
        .step(|harness| deployment = harness.deploy("web", spec(1), Scale::Count(0)).to_string());
    recording.step(|harness| harness.run(30, |_| ()));
    let (_dir, journal) = recording.finish();
    let ending = why(&journal, &task, None, Moment::Now).expect("a history").ending;
    assert!(
        ending.contains(&format!("because its service was scaled to 0 in deployment {deployment}")),
        "{ending}"
    );
}

#[test]
fn a_move_is_no_incident_although_the_ingress_releases_its_instance_later() {
    let (service, instance) = (path("web"), Uuid::new(7, Time(1)));
    let stopping = Stopping::new(StopCause::Evacuated, Time(0));
    let withdrawn = Event::InstanceWithdrawn { service: service.clone(), instance, stopping };
    let ended = Event::MoveEnded { service, instance, failure: None };
    let moved = entry(2, &[withdrawn.clone(), ended]);
    let released = entry_of(Command::Release(Vec::new()).name(), 3, &[withdrawn]);
    let report = ask(vec![update(1, "web", 0), moved, released], "web", None).expect("a report");
    assert!(report.incidents.is_empty(), "{report}");
}

#[test]
fn an_evacuation_names_the_drain_that_its_event_carries() {
    let (mut recording, agent) = (Recording::new(), AgentId(0));
    let drain = || DrainAgent { agent, max_grace_ns: Some(1_000_000_000), mark_gone: false };
    recording.step(|harness| harness.call(drain()));
    recording.step(|harness| harness.call(Reactivate { agent }));
    recording.step(|harness| harness.deploy("web", spec(1), Scale::Count(1)));
    recording.step(|harness| harness.start_job("report", job_spec()));
    recording.step(|harness| harness.run(5, |_| ()));
    let drained_at = recording.step(|harness| harness.call(drain()));
    recording.step(|harness| harness.run(30, |_| ()));
    let (_dir, journal) = recording.finish();
    let newest = States::at(&journal, Moment::Now).expect("a state");
    let until = newest.time.after_ms(MINUTE_MS);
    let report = incidents(&journal, &newest, &Question::about("", until)).expect("a report");
    let item = report.causes.iter().find(|it| it.kind == "drained").expect("the drain");
    let mut evacuated: Vec<_> = item.consequences.iter().map(|it| (&*it.name, &*it.kind)).collect();
    evacuated.sort_unstable();
    let expected = vec![("/web", "evacuated"), ("report", "evacuated")];
    assert_eq!((item.first, evacuated), (drained_at.0, expected), "{report}");
}

#[test]
fn a_refused_stop_is_an_incident_and_a_current_wait() {
    let member = |fingerprint| {
        let (mut spec, may_stop) = (spec(fingerprint), vec!["check".into()]);
        spec.lifecycle.members = Some(Box::new(Members { may_stop, ..Members::default() }));
        spec
    };
    let mut recording = Recording::new();
    // No agent responds to the inquiry, which counts as a refusal.
    for (fingerprint, expected) in [(1, &[][..]), (2, &["member-set"])] {
        recording.step(|harness| {
            harness.deploy("db", member(fingerprint), Scale::Count(1));
            harness.run(60, |_| ());
            let (state, view, id) = (harness.state(), harness.host.view(), path("db"));
            let waits = current_waits(state, view, &id, &status(state, view, &state.services[&id]));
            assert_eq!(waits.iter().map(|it| it.kind.as_str()).collect::<Vec<_>>(), expected);
        });
    }
    let (_dir, journal) = recording.finish();
    let newest = States::at(&journal, Moment::Now).expect("a state");
    let report = incidents(&journal, &newest, &Question::about("db", newest.time));
    let text = report.expect("a report").to_string();
    assert!(
        text.contains("had a member refuse to stop") && text.contains("does not respond"),
        "{text}"
    );
}
