//! Failed updates, rollbacks and scaling beside canaries, and the names of new services.

use statemachine::TaskState;

use super::{AGENT, fingerprints, outcome, reason, with_needs};
use crate::model::{Outcome, Port, Scale, Spec, UpdatePolicy};
use crate::services::{Change, Command, Rejection, Status, status};
use crate::testing::{Harness, definition, path, spec};

fn running(spec: Spec, count: u32) -> Harness {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("web", spec, Scale::Count(count));
    harness.run(1, |_| ());
    harness
}

fn with_canary(fingerprint: u64) -> Spec {
    Spec { update: UpdatePolicy { canaries: 1, ..spec(1).update }, ..spec(fingerprint) }
}

fn never_healthy(rolls_back: bool) -> Spec {
    let mut broken = spec(2);
    broken.tasks[0].max_health_failures = Some(3);
    (broken.update.deadline_ms, broken.update.rolls_back) = (Some(5000), rolls_back);
    broken
}

fn status_of(harness: &Harness, id: &str) -> Status {
    let (state, view) = (harness.state(), crate::Host::view(&harness.host));
    status(state, view, &state.services[&path(id)])
}

#[test]
fn a_version_that_was_deployed_needs_no_promotion() {
    let mut harness = running(with_canary(1), 2);
    let bad = harness.deploy("web", with_canary(2), Scale::Count(2));
    harness.request(&Command::Promote(bad)).expect("accepted");
    harness.run(5, |_| ());
    let unpromoted = harness.deploy("web", with_canary(3), Scale::Count(2));
    harness.request(&Command::Rollback(unpromoted)).expect("accepted");
    harness.run(5, |_| ());

    let back = harness.deploy("web", with_canary(1), Scale::Count(2));
    harness.run(5, |it| assert!(it.serving("web") >= 2));
    assert_eq!(
        (outcome(&harness, back), fingerprints(&harness, "web")),
        (Some(Outcome::Succeeded), vec![1, 1])
    );
    harness.deploy("web", with_canary(3), Scale::Count(2));
    harness.run(5, |_| ());
    assert_eq!(fingerprints(&harness, "web"), [1, 1, 3], "a version that was never promoted waits");
}

#[test]
fn scaling_beside_a_canary_scales_the_old_version_and_outlasts_a_rollback() {
    let mut harness = running(with_canary(1), 2);
    let mut deployment = harness.deploy("web", with_canary(2), Scale::Count(2));
    for count in [5, 1, 4] {
        harness.run(1, |_| ());
        deployment = harness.deploy("web", with_canary(2), Scale::Count(count));
        harness.run(4, |_| ());
        assert_eq!(fingerprints(&harness, "web"), [vec![1; count as usize], vec![2]].concat());
    }
    harness.request(&Command::Rollback(deployment)).expect("accepted");
    harness.run(4, |it| assert!(it.serving("web") >= 4));
    assert_eq!(fingerprints(&harness, "web"), [1; 4]);
}

#[test]
fn a_failed_update_is_reported_and_its_version_is_not_launched_again() {
    let mut harness = running(spec(1), 3);
    harness.deploy("web", never_healthy(false), Scale::Count(3));
    harness.run(8, |it| assert_eq!(it.serving("web"), 3));
    harness.restart_scheduler();
    let failed = status_of(&harness, "web");
    assert_eq!((failed.is_failed, failed.serving, failed.healthy), (true, 3, 0));
    assert!(
        reason(&harness, "web")
            .is_some_and(|it| it.starts_with("the latest update failed: 0 of 3"))
    );

    let task = harness.instances("web")[0].tasks[0].id.clone();
    harness.report(&task, TaskState::Failed, None);
    assert_eq!(harness.instances("web").len(), 2, "the old version backs off too");
    harness.run(3, |_| ());
    assert_eq!((fingerprints(&harness, "web"), harness.serving("web")), (vec![1, 1, 1], 3));

    harness.deploy("web", spec(3), Scale::Count(3));
    harness.run(5, |_| ());
    assert_eq!((fingerprints(&harness, "web"), reason(&harness, "web")), (vec![3, 3, 3], None));
}

#[test]
fn an_automatic_rollback_stays_visible() {
    let mut harness = running(spec(1), 2);
    harness.deploy("web", never_healthy(true), Scale::Count(2));
    harness.run(10, |_| ());
    assert!(!status_of(&harness, "web").is_failed);
    assert!(reason(&harness, "web").is_some_and(|it| it.contains("failed and was rolled back")));
}

#[test]
fn a_failed_deployment_marks_the_services_that_it_did_not_reach() {
    let mut harness = running(spec(1), 1);
    let services = vec![
        definition("db", never_healthy(false), Scale::Count(1)),
        definition("web", Spec { dependencies: vec![path("db")], ..spec(2) }, Scale::Count(1)),
    ];
    harness.request(&Command::Change(Change { services, ..Change::default() })).expect("accepted");
    harness.run(8, |_| ());
    assert!(status_of(&harness, "db").is_failed && status_of(&harness, "web").is_failed);
    let late = harness.instances("db")[0].tasks[0].id.clone();
    harness.report(&late, TaskState::Running, Some(true));
    assert!(!status_of(&harness, "db").is_failed, "all its instances are new and healthy");
    assert!(reason(&harness, "web").is_some_and(|it| it.contains("/db")));
}

#[test]
fn an_update_that_needs_the_port_of_an_old_instance_names_the_remedy() {
    let fixed =
        |it| with_needs(spec(it), |it| it.ports = vec![Port { task: 0, fixed: Some(31000) }]);
    let mut harness = running(fixed(1), 3);
    harness.deploy("web", fixed(2), Scale::Count(3));
    let reason = reason(&harness, "web").expect("it waits");
    assert!(reason.contains("port 31000") && reason.contains("minimumHealthCapacity"), "{reason}");
}

#[test]
fn a_new_service_cannot_take_the_dns_name_of_another() {
    let mut harness = Harness::new(&[AGENT]);
    let long = "a".repeat(63);
    let create = |id: &str| Change {
        services: vec![definition(id, spec(1), Scale::Count(0))],
        ..Change::default()
    };
    for (first, second) in [
        ("prod/api", "api-prod"),
        ("prod/web", "web.prod"),
        (&format!("x/{long}"), &format!("y/{long}")),
    ] {
        harness.deploy(first, spec(1), Scale::Count(0));
        let rejected = harness.request(&Command::Change(create(second)));
        assert!(matches!(rejected, Err(Rejection::Invalid { field: "id", .. })), "{second}");
        let renamed = Change { deleted: vec![path(first)], ..create(second) };
        harness.request(&Command::Change(renamed)).expect("the name is free");
    }
}

#[test]
fn services_that_already_share_a_dns_name_can_change() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("prod/api", spec(1), Scale::Count(0));
    let mut state = harness.state().clone();
    let twin = crate::model::Service {
        id: path("api-prod"),
        ..(*state.services[&path("prod/api")]).clone()
    };
    state.services.insert(path("api-prod"), twin.into());
    let state = crate::State::decode(&state.encode()).expect("it decodes");
    for id in ["prod/api", "api-prod"] {
        let change = Change {
            services: vec![definition(id, spec(2), Scale::Count(1))],
            ..Change::default()
        };
        crate::services::decide(&state, harness.host.world.now, 0, &Command::Change(change))
            .expect(id);
    }
}

#[test]
fn a_failure_of_an_old_instance_does_not_fail_canaries_that_wait_for_promotion() {
    let mut harness = running(spec(1), 2);
    let old = harness.instances("web")[0].tasks[0].id.clone();
    let mut updated = with_canary(2);
    updated.update.deadline_ms = Some(5000);
    let deployment = harness.deploy("web", updated, Scale::Count(2));
    harness.run(20, |_| ());
    harness.report(&old, TaskState::Failed, None);
    harness.run(5, |_| ());
    assert_eq!(
        (outcome(&harness, deployment), fingerprints(&harness, "web")),
        (None, vec![1, 1, 2])
    );
}

#[test]
fn an_instance_is_ready_only_with_the_update_that_carries_its_address() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    let task = harness.cluster().tasks.values().next().expect("a task").clone();
    let status = statemachine::Status {
        update: Some(statemachine::UpdateId([7; 16])),
        ..statemachine::Status::by_master(
            TaskState::Starting,
            statemachine::Reason(0),
            "",
            harness.host.world.now,
        )
    };
    harness.call(statemachine::task::Update {
        agent: task.agent,
        session: harness.cluster().agents[&task.agent].session().expect("connected"),
        framework: harness.cluster().frameworks[&task.key.framework].wire_id.clone(),
        task: task.key.task.clone(),
        executor: None,
        status: status.into(),
        latest: TaskState::Running,
    });
    assert_eq!(harness.serving("web"), 0);
    harness.report(&task.key.task, TaskState::Running, None);
    assert_eq!(harness.serving("web"), 1);
}
