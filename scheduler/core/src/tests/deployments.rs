//! Rolling updates, canaries, rollbacks, locks and dependencies.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use statemachine::TaskState;

use super::{AGENT, fingerprints, outcome, reason};
use crate::model::{Outcome, Scale, Spec, UpdatePolicy, VERSIONS_MAX};
use crate::services::{Change, Command, Rejection, decide, forecast};
use crate::testing::{Harness, definition, path, spec};

fn running(count: u32) -> Harness {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("web", spec(1), Scale::Count(count));
    harness.run(1, |_| ());
    harness
}

fn never_healthy(fingerprint: u64) -> Spec {
    let mut spec = spec(fingerprint);
    spec.tasks[0].max_health_failures = Some(3);
    spec
}

#[test]
fn new_service_launches_in_the_entry_that_defines_it() {
    let mut harness = Harness::new(&[AGENT; 3]);
    assert!(harness.cluster().frameworks.is_empty());
    let deployment = harness.deploy("web", spec(1), Scale::Count(3));
    assert!(harness.cluster().agents.values().all(|agent| agent.tasks.len() == 1));
    harness.run(1, |_| ());
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
}

#[test]
fn steady_state_holds_no_offers_and_records_nothing() {
    let mut harness = running(3);
    harness.deploy("too-large", spec(1), Scale::Count(100));
    harness.run(2, |_| ());
    let recorded = |it: &Harness| (it.host.world.events.len(), it.host.events.len());
    let before = recorded(&harness);
    harness.run(300, |it| assert!(it.cluster().offers.is_empty()));
    assert_eq!(recorded(&harness), before);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn update_keeps_the_capacity_limits_across_failovers(
        count in 1..8u32,
        minimum in prop::sample::select(vec![0, 300_000, 500_000, 1_000_000]),
        surge in prop::sample::select(vec![0, 300_000, 1_000_000]),
        choices in prop::collection::vec(any::<u8>(), 200),
    ) {
        let mut harness = running(count);
        let mut updated = spec(2);
        (updated.update.minimum_healthy_ppm, updated.update.maximum_surge_ppm) = (minimum, surge);
        let (floor, ceiling) = updated.update.limits(count as usize, false);
        let deployment = harness.deploy("web", updated, Scale::Count(count));
        for choice in choices {
            prop_assert!(harness.serving("web") >= floor);
            prop_assert!(harness.cluster().tasks.len() <= ceiling);
            let due = harness.due_reports();
            match due.get(usize::from(choice) % due.len().max(1)) {
                _ if choice < 20 => harness.restart_scheduler(),
                Some((task, state)) => harness.report(task, *state, None),
                None => harness.pass_ms(1000),
            }
        }
        prop_assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
        prop_assert_eq!(fingerprints(&harness, "web"), vec![2; count as usize]);
    }
}

#[test]
fn instance_is_withdrawn_before_it_is_killed() {
    let mut harness = running(1);
    harness.deploy("web", spec(1), Scale::Count(0));
    assert_eq!((harness.serving("web"), harness.due_reports().len()), (0, 0));
    harness.pass_ms(2000);
    assert_eq!(harness.due_reports()[0].1, TaskState::Killed);
}

#[test]
fn change_without_a_new_fingerprint_restarts_nothing() {
    let mut harness = running(2);
    let before = harness.instances("web");
    let deployment = harness.deploy("web", Spec { priority: 5, ..spec(1) }, Scale::Count(2));
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    assert_eq!(harness.instances("web"), before);
}

#[test]
fn rollback_keeps_the_healthy_old_instances() {
    let mut harness = running(3);
    let before = harness.instances("web");
    let deployment = harness.deploy("web", never_healthy(2), Scale::Count(3));
    harness.run(5, |_| ());
    assert_eq!(fingerprints(&harness, "web"), [1, 1, 1, 2, 2, 2]);
    harness.request(&Command::Rollback(deployment)).expect("accepted");
    harness.run(5, |it| assert_eq!(it.serving("web"), 3));
    assert_eq!(harness.instances("web"), before);
    assert!(harness.state().deployments.is_empty());
}

#[test]
fn update_rolls_back_after_its_deadline() {
    let mut harness = running(2);
    let mut broken = never_healthy(2);
    (broken.update.deadline_ms, broken.update.rolls_back) = (Some(10_000), true);
    let deployment = harness.deploy("web", broken, Scale::Count(2));
    harness.run(15, |it| assert_eq!(it.serving("web"), 2));
    let Some(Outcome::Failed { cause, rollback: Some(rollback), .. }) =
        outcome(&harness, deployment)
    else {
        panic!("the deployment was not rolled back")
    };
    assert_eq!(&*cause, "0 of 2 instances are healthy after 10 s without progress");
    assert_eq!(outcome(&harness, rollback), Some(Outcome::Succeeded));
    assert_eq!(fingerprints(&harness, "web"), [1, 1]);
}

#[test]
fn canaries_wait_for_promotion_beside_the_old_version() {
    let mut harness = running(3);
    let old = harness.instances("web")[0].tasks[0].id.clone();
    let mut updated = spec(2);
    (updated.update.canaries, updated.update.deadline_ms) = (1, Some(5000));
    let deployment = harness.deploy("web", updated, Scale::Count(3));
    harness.report(&old, TaskState::Failed, None);
    harness.run(20, |_| ());
    assert_eq!(fingerprints(&harness, "web"), [1, 1, 1, 2]);
    assert!(reason(&harness, "web").is_some_and(|it| it.contains("promotion")));
    harness.request(&Command::Promote(deployment)).expect("accepted");
    harness.run(10, |it| assert!(it.serving("web") >= 3));
    assert_eq!(fingerprints(&harness, "web"), [2, 2, 2]);
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
}

#[test]
fn deployment_locks_its_services_unless_forced() {
    let mut harness = running(1);
    let first = harness.deploy("web", never_healthy(2), Scale::Count(1));
    let change =
        Change { services: vec![definition("web", spec(3), Scale::Count(1))], ..Change::default() };
    assert_eq!(harness.request(&Command::Change(change)), Err(Rejection::Locked(vec![first])));
    let second = harness.deploy("web", spec(3), Scale::Count(1));
    harness.run(6, |it| assert!(it.serving("web") >= 1));
    assert_eq!(outcome(&harness, first), Some(Outcome::Superseded(second)));
    assert_eq!(fingerprints(&harness, "web"), [3]);
}

#[test]
fn dependencies_are_deployed_first_and_cycles_are_rejected() {
    let mut harness = Harness::new(&[AGENT]);
    let after = |id: &str| Spec { dependencies: vec![path(id)], ..spec(1) };
    let services = vec![
        definition("app/web", after("/db"), Scale::Count(1)),
        definition("db/main", spec(1), Scale::Count(1)),
    ];
    harness.request(&Command::Change(Change { services, ..Change::default() })).expect("accepted");
    assert_eq!((harness.instances("db/main").len(), harness.instances("app/web").len()), (1, 0));
    harness.run(1, |_| ());
    assert_eq!(harness.serving("app/web"), 1);

    let cyclic = Change { groups: vec![(path("db"), vec![path("app")])], ..Change::default() };
    let before = harness.state().clone();
    let rejection = harness.request(&Command::Change(cyclic)).expect_err("a cycle");
    assert!(matches!(rejection, Rejection::Invalid { field: "dependencies", .. }), "{rejection}");
    assert_eq!(harness.state(), &before);
}

#[test]
fn deleted_service_disappears_with_its_last_instance() {
    let mut harness = running(2);
    let change = Change { deleted_groups: vec![path("/")], ..Change::default() };
    harness.request(&Command::Change(change)).expect("accepted");
    assert!(harness.state().service(&path("web")).is_none());
    harness.run(4, |_| ());
    let state = harness.state();
    assert!(state.services.is_empty() && state.owners.is_empty() && state.deployments.is_empty());
    assert!(harness.cluster().tasks.is_empty());
}

#[test]
fn versions_are_pruned_unless_an_instance_runs_them() {
    let mut harness = running(1);
    for priority in 1..70 {
        harness.deploy("web", Spec { priority, ..spec(1) }, Scale::Count(1));
    }
    let service = &harness.state().services[&path("web")];
    assert_eq!(service.versions.len(), VERSIONS_MAX + 1);
    assert!(service.versions.contains_key(&harness.instances("web")[0].version));
}

#[test]
fn dry_run_counts_the_instances_that_fit() {
    let harness = running(20);
    let change =
        Change { services: vec![definition("api", spec(1), Scale::Count(6))], ..Change::default() };
    let view = crate::Host::view(&harness.host);
    let events =
        decide(harness.state(), view.now, 0, &Command::Change(change)).expect("valid").events;
    let [it] = &forecast(harness.state(), view, &events)[..] else { panic!("one service") };
    assert_eq!((it.launches, it.fitting), (6, 4));
    assert!(it.explanation.as_ref().is_some_and(|it| it.to_string().contains("short of cpus")));
}

#[test]
fn a_version_that_never_fitted_is_corrected_without_canaries() {
    let mut harness = Harness::new(&[AGENT]);
    let small = Spec { update: UpdatePolicy { canaries: 1, ..spec(1).update }, ..spec(1) };
    let huge = super::with_needs(Spec { fingerprint: 2, ..small.clone() }, |it| {
        it.tasks[0].cpus.0 *= 1000;
    });
    harness.deploy("web", huge, Scale::Count(2));
    let deployment = harness.deploy("web", small, Scale::Count(2));
    harness.run(3, |_| ());
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
}
