//! Steps, prerequisites, restart policies and the rollback of a removal.

use statemachine::TaskState;

use super::data::assert_reason;
use super::{AGENT, fingerprints, outcome};
use crate::model::{Outcome, Scale, Spec, UpdatePolicy, Uuid};
use crate::services::{Change, Command, Definition, Rejection, Reply};
use crate::template::{Lifecycle, Milestone, Pace, Prerequisite, Restart};
use crate::testing::{Harness, definition, path, spec};

fn after(names: &[&str], until: Milestone, mut spec: Spec) -> Spec {
    let prerequisite = |it: &&str| Prerequisite { service: (*it).into(), until };
    spec.lifecycle.waits_for = names.iter().map(prerequisite).collect();
    spec
}

fn with_policy(fingerprint: u64, restart: Restart, retries: Option<u32>) -> Spec {
    Spec { lifecycle: Lifecycle { restart, retries, ..Lifecycle::default() }, ..spec(fingerprint) }
}

fn one(id: &str, spec: Spec) -> Definition {
    definition(id, spec, Scale::Count(1))
}

fn start(harness: &mut Harness, change: Change) -> Uuid {
    match harness.request(&Command::Change(Change { force: true, ..change })) {
        Ok(Reply::Deployment { id, .. }) => id,
        other => panic!("no deployment started: {other:?}"),
    }
}

/// Deploys a database, a migration and a web server, which wait for each other.
fn up(harness: &mut Harness, (migration, web): (u64, u64), rolls_back: bool) -> Uuid {
    let mut step =
        after(&["db"], Milestone::Deployed, with_policy(migration, Restart::Never, None));
    (step.lifecycle.step, step.update.rolls_back) = (true, rolls_back);
    let web = after(&["migrate"], Milestone::Deployed, spec(web));
    let services = vec![one("a/db", spec(1)), one("a/migrate", step), one("a/web", web)];
    start(harness, Change { services, ..Change::default() })
}

fn exit(harness: &mut Harness, id: &str, state: TaskState) {
    let newest = harness.instances(id).into_iter().max_by_key(|it| it.version);
    harness.report(&newest.expect("it runs").tasks[0].id, state, None);
}

fn deployed() -> Harness {
    let mut harness = Harness::new(&[AGENT; 2]);
    let deployment = up(&mut harness, (1, 1), false);
    assert_reason(&harness, "a/web", "waiting for /a/migrate");
    assert!(harness.instances("a/migrate").is_empty());
    harness.run(5, |it| assert!(it.instances("a/web").is_empty()));
    harness.restart_scheduler();
    exit(&mut harness, "a/migrate", TaskState::Finished);
    harness.run(5, |it| assert!(it.instances("a/migrate").is_empty()));
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    harness
}

#[test]
fn a_step_runs_once_in_each_deployment_that_changes_anything() {
    let mut harness = deployed();
    let unchanged = up(&mut harness, (1, 1), false);
    assert_eq!(harness.state().deployment(unchanged).expect("retained").actions().count(), 0);
    let deployment = up(&mut harness, (1, 2), false);
    harness.run(5, |it| assert_eq!(fingerprints(it, "a/web"), [1]));
    exit(&mut harness, "a/migrate", TaskState::Finished);
    harness.run(5, |it| assert!(it.serving("a/web") >= 1));
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    assert_eq!(fingerprints(&harness, "a/web"), [2]);
}

#[test]
fn a_failed_step_fails_the_deployment_and_no_rollback_runs_it() {
    for rolls_back in [false, true] {
        let mut harness = deployed();
        let deployment = up(&mut harness, (2, 2), rolls_back);
        harness.run(1, |_| ());
        exit(&mut harness, "a/migrate", TaskState::Failed);
        let Some(Outcome::Failed { rollback, .. }) = outcome(&harness, deployment) else {
            panic!("it has not failed")
        };
        exit(&mut harness, "a/web", TaskState::Failed);
        harness.run(5, |it| assert!(it.instances("a/migrate").is_empty()));
        assert_eq!(fingerprints(&harness, "a/web"), [1]);
        let expected = rolls_back.then_some(Outcome::Succeeded);
        assert_eq!(rollback.and_then(|it| outcome(&harness, it)), expected);
    }
}

#[test]
fn a_new_service_does_not_start_after_its_step_has_failed() {
    let mut harness = Harness::new(&[AGENT]);
    up(&mut harness, (1, 1), true);
    harness.run(2, |_| ());
    exit(&mut harness, "a/migrate", TaskState::Failed);
    harness.run(5, |it| assert!(it.instances("a/web").is_empty()));
    let again = up(&mut harness, (1, 1), true);
    harness.run(3, |_| ());
    exit(&mut harness, "a/migrate", TaskState::Finished);
    harness.run(3, |_| ());
    assert_eq!(outcome(&harness, again), Some(Outcome::Succeeded));
}

#[test]
fn an_interrupted_removal_starts_no_version_before_its_step() {
    let mut harness = deployed();
    up(&mut harness, (2, 2), false);
    harness.run(2, |_| ());
    let deleted = harness.state().services.keys().cloned().collect();
    start(&mut harness, Change { deleted, ..Change::default() });
    up(&mut harness, (3, 3), false);
    harness.run(10, |it| assert!(fingerprints(it, "a/web").iter().all(|it| *it == 1)));
    exit(&mut harness, "a/migrate", TaskState::Finished);
    harness.run(5, |_| ());
    assert_eq!(fingerprints(&harness, "a/web"), [3]);
}

#[test]
fn a_prerequisite_delays_only_the_services_that_name_it() {
    let mut harness = Harness::new(&[AGENT]);
    let update = UpdatePolicy { minimum_ready_ms: 60_000, ..spec(1).update };
    let services = vec![
        one("a/slow", Spec { update, ..spec(1) }),
        one("a/started", after(&["slow"], Milestone::Started, spec(1))),
        one("a/next", after(&["started"], Milestone::Deployed, spec(1))),
        one("a/last", after(&["slow"], Milestone::Deployed, spec(1))),
    ];
    start(&mut harness, Change { services, ..Change::default() });
    assert!(harness.instances("a/started").is_empty());
    harness.run(5, |_| ());
    assert_eq!(["a/started", "a/next", "a/last"].map(|it| harness.serving(it)), [1, 1, 0]);
    let cycle = vec![one("a/slow", after(&["next"], Milestone::Started, spec(1)))];
    let rejected = harness.request(&Command::Change(Change {
        services: cycle,
        force: true,
        ..Change::default()
    }));
    assert!(
        matches!(rejected, Err(Rejection::Invalid { field: "dependencies", .. })),
        "{rejected:?}"
    );
}

#[test]
fn the_restart_policy_decides_which_exits_are_final() {
    use TaskState::{Failed, Finished, Gone};
    for (restart, retries, exits) in [
        (Restart::Never, None, &[Gone, Failed][..]),
        (Restart::Never, None, &[Finished]),
        (Restart::OnFailure, None, &[Failed, Failed, Failed, Finished]),
        (Restart::OnFailure, Some(2), &[Failed, Gone, Failed, Failed]),
    ] {
        let mut harness = Harness::new(&[AGENT]);
        // The same definition starts what has stopped.
        for _ in 0..2 {
            harness.deploy("a", with_policy(1, restart, retries), Scale::Count(1));
            for state in exits {
                harness.run(4, |_| ());
                exit(&mut harness, "a", *state);
            }
            harness.restart_scheduler();
            harness.run(5, |it| assert!(it.instances("a").is_empty(), "{restart:?} {exits:?}"));
        }
    }
}

#[test]
fn a_version_that_exits_at_once_replaces_no_working_one() {
    for state in [TaskState::Finished, TaskState::Failed] {
        let mut harness = Harness::new(&[AGENT]);
        harness.deploy("a", with_policy(1, Restart::Never, None), Scale::Count(1));
        harness.run(2, |_| ());
        let deployment = harness.deploy("a", with_policy(2, Restart::Never, None), Scale::Count(1));
        exit(&mut harness, "a", state);
        assert!(matches!(outcome(&harness, deployment), Some(Outcome::Failed { .. })));
        harness.run(5, |it| assert_eq!((it.serving("a"), fingerprints(it, "a")), (1, vec![1])));
    }
}

#[test]
fn a_rollback_has_its_own_pace() {
    let mut harness = Harness::new(&[AGENT]);
    let mut first = spec(1);
    first.lifecycle.rollback = Some(Pace { batch: 1, stops_first: true, ..Pace::default() });
    harness.deploy("a", first.clone(), Scale::Count(3));
    harness.run(2, |_| ());
    let undoes = Some(harness.deploy("a", spec(2), Scale::Count(3)));
    harness.run(5, |_| ());
    let services = vec![definition("a", first, Scale::Count(3))];
    start(&mut harness, Change { services, undoes, ..Change::default() });
    harness.run(15, |it| assert!(it.instances("a").len() <= 3 && it.serving("a") >= 2));
    assert_eq!(fingerprints(&harness, "a"), [1; 3]);
}

#[test]
fn a_removed_definition_is_archived_until_its_id_is_used_again() {
    for (keeps_volumes, expected) in [(true, vec![1]), (false, Vec::new())] {
        let mut harness = deployed();
        let deleted = vec![path("a/web")];
        start(&mut harness, Change { deleted, keeps_volumes, archives: true, ..Change::default() });
        harness.run(5, |_| ());
        let archived = harness.state().archive.values().map(|it| it.version.spec.fingerprint);
        assert_eq!(archived.collect::<Vec<_>>(), expected);
        harness.deploy("a/web", spec(2), Scale::Count(1));
        assert!(harness.state().archive.is_empty());
    }
}

/// However deployments end, no version of the web server starts before its migration has succeeded, and migrations
/// never overlap.
#[test]
fn random_changes_start_nothing_before_its_step() {
    for seed in 0..24 {
        let (mut harness, mut migrated) = (Harness::new(&[AGENT]), Vec::new());
        let check = |harness: &Harness, migrated: &[u64]| {
            assert!(harness.instances("a/migrate").len() <= 1, "seed {seed}");
            let versions = fingerprints(harness, "a/web");
            assert!(versions.iter().all(|it| migrated.contains(it)), "seed {seed}: {versions:?}");
        };
        up(&mut harness, (1, 1), seed % 2 == 0);
        for turn in 2..22 {
            let random = Uuid::new(seed, statemachine::Time(turn)).to_string();
            let pick = |at: usize, count: u8| random.as_bytes()[at] % count;
            let running = harness.state().deployments.keys().next().copied();
            let is_running = |id: &str| !harness.instances(id).is_empty();
            match (pick(0, 7), running) {
                (0 | 1, _) if is_running("a/migrate") => {
                    migrated.extend(fingerprints(&harness, "a/migrate"));
                    exit(&mut harness, "a/migrate", TaskState::Finished);
                }
                (2, _) if is_running("a/migrate") => {
                    exit(&mut harness, "a/migrate", TaskState::Failed);
                }
                (3, _) if is_running("a/web") => exit(&mut harness, "a/web", TaskState::Failed),
                (4, Some(id)) => drop(harness.request(&Command::Cancel(id))),
                (5, _) => harness.restart_scheduler(),
                _ => _ = up(&mut harness, (turn, turn), seed % 2 == 0),
            }
            check(&harness, &migrated);
            harness.run(pick(1, 3).into(), |it| check(it, &migrated));
        }
    }
}

#[test]
fn a_canary_that_fits_nowhere_delays_no_repair() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(2));
    harness.run(2, |_| ());
    let mut huge = super::with_needs(spec(2), |needs| needs.tasks[0].mem.0 *= 1000);
    huge.update.canaries = 1;
    harness.deploy("web", huge, Scale::Count(2));
    exit(&mut harness, "web", TaskState::Failed);
    harness.run(5, |_| ());
    assert_eq!((harness.serving("web"), fingerprints(&harness, "web")), (2, vec![1, 1]));
    assert_reason(&harness, "web", "would not fit");
}

#[test]
fn a_service_serves_until_its_dependants_have_stopped() {
    for is_removal in [true, false] {
        let mut harness = deployed();
        let mut change = Change::default();
        for service in harness.state().services.values() {
            if is_removal {
                change.deleted.push(service.id.clone());
            } else {
                let spec = Spec::clone(&service.current.spec);
                change.services.push(definition(service.id.as_str(), spec, Scale::Count(0)));
            }
        }
        let deployment = start(&mut harness, change);
        harness.pass_ms(60_000);
        harness.restart_scheduler();
        assert_eq!(harness.serving("a/db"), 1);
        assert_reason(&harness, "a/db", "waiting for /a/web");
        harness.run(5, |_| ());
        assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    }
}

#[test]
fn the_rollback_of_a_removal_restores_only_services_whose_step_has_run() {
    let mut new = Harness::new(&[AGENT; 2]);
    up(&mut new, (1, 1), false);
    for (mut harness, serving) in [(deployed(), 1), (new, 0)] {
        let deleted = ["a/db", "a/migrate", "a/web"].map(path).into();
        let removal = start(&mut harness, Change { deleted, ..Change::default() });
        harness.request(&Command::Rollback(removal)).expect("accepted");
        harness.run(10, |_| ());
        assert_eq!((harness.serving("a/db"), harness.serving("a/web")), (1, serving));
    }
}
