//! Releases that create, add, rename and drop services.

use std::sync::Arc;

use statemachine::{Reason, TaskState};

use super::readiness::{fail_newest, run, server, stopping_first};
use super::{AGENT, fingerprints};
use crate::model::releases::{Kind, Request, Stage};
use crate::model::{Scale, Spec};
use crate::services::{Command, Proposal, Rejection, Reply, former_aliases, yielded};
use crate::stored::is_retranslated_as;
use crate::template::{ClusterNetwork, Labels, Milestone, Network, Prerequisite, Restart};
use crate::testing::{Harness, definition, path};

/// Moves a definition off the host network, where no two servers can have one port.
fn private(mut spec: Spec) -> Spec {
    Arc::make_mut(&mut spec.template).network = Network::Bridge { labels: Labels::new() };
    spec
}

fn site(fingerprint: u64) -> Spec {
    private(server(fingerprint, &[80]))
}

fn worker(fingerprint: u64) -> Spec {
    private(server(fingerprint, &[]))
}

fn request(
    harness: &mut Harness,
    services: &[(&str, Spec)],
    removed: &[&str],
) -> Result<Reply, Rejection> {
    request_scaled(harness, services, removed, 1)
}

fn request_scaled(
    harness: &mut Harness,
    services: &[(&str, Spec)],
    removed: &[&str],
    count: u32,
) -> Result<Reply, Rejection> {
    let request = Request {
        services: services
            .iter()
            .map(|(id, spec)| definition(id, spec.clone(), Scale::Count(count)))
            .collect(),
        removed: removed.iter().map(|id| path(id)).collect(),
        ..Request::default()
    };
    let proposal = Proposal::new(path("a"), Kind::Up, request);
    harness.request(&Command::StartRelease(Box::new(proposal)))
}

fn up(harness: &mut Harness, services: &[(&str, Spec)], removed: &[&str]) {
    request(harness, services, removed).expect("accepted");
}

fn stage(harness: &Harness) -> &Stage {
    &harness.state().projects[&path("a")].latest().expect("a release").stage
}

fn deployed(spec: Spec) -> Harness {
    let mut harness = Harness::new(&[AGENT]);
    up(&mut harness, &[("a/web", spec)], &[]);
    run(&mut harness, 12, &[80]);
    assert_eq!(*stage(&harness), Stage::Succeeded);
    harness
}

/// Lists the services to whose ready instances the ingress sends requests.
fn routed(harness: &Harness) -> Vec<&str> {
    let state = harness.state();
    let owners = state.services.values().filter(|service| {
        !crate::ingress::routes(service).is_empty() && yielded(state, service).is_empty()
    });
    owners.map(|service| service.id.as_str()).filter(|id| harness.serving(id) > 0).collect()
}

#[test]
fn a_new_service_that_crashes_after_three_seconds_fails_its_release() {
    for restart in [Restart::Always, Restart::Never] {
        for mut harness in [Harness::new(&[AGENT]), deployed(site(1))] {
            let mut added = worker(1);
            added.lifecycle.restart = restart;
            up(&mut harness, &[("a/worker", added)], &[]);
            run(&mut harness, 3, &[]);
            fail_newest(&mut harness, "a/worker", None);
            assert_eq!(stage(&harness).name(), "failed", "{restart:?}");
        }
    }
}

#[test]
fn new_services_are_monitored_together_and_may_complete_or_wait_for_each_other() {
    for has_crash in [false, true] {
        let (mut harness, mut web, mut once) = (Harness::new(&[AGENT]), site(1), worker(1));
        web.lifecycle.waits_for =
            vec![Prerequisite { service: "db".into(), until: Milestone::Deployed }];
        once.lifecycle.restart = Restart::Never;
        up(&mut harness, &[("a/db", worker(1)), ("a/web", web), ("a/once", once)], &[]);
        run(&mut harness, 2, &[80]);
        assert_eq!((routed(&harness), stage(&harness).name()), (vec!["/a/web"], "deploying"));
        let task = harness.instances("a/once")[0].tasks[0].id.clone();
        harness.report(&task, TaskState::Finished, None);
        if has_crash {
            fail_newest(&mut harness, "a/web", None);
            run(&mut harness, 4, &[80]);
            assert_eq!(stage(&harness).name(), "deploying");
        }
        run(&mut harness, 5, &[80]);
        assert_eq!(*stage(&harness), Stage::Succeeded);
    }
}

#[test]
fn a_failed_version_that_crashes_again_does_not_fail_the_stop_of_its_project() {
    let release = |harness: &mut Harness, fingerprint, is_stopped| {
        let (mut db, mut web) = (private(stopping_first(fingerprint, true)), worker(1));
        web.lifecycle.waits_for =
            vec![Prerequisite { service: "db".into(), until: Milestone::Deployed }];
        (db.lifecycle.stopped, web.lifecycle.stopped) = (is_stopped, is_stopped);
        up(harness, &[("a/db", db), ("a/web", web)], &[]);
    };
    let mut harness = Harness::new(&[AGENT]);
    release(&mut harness, 1, false);
    run(&mut harness, 20, &[80]);
    release(&mut harness, 2, false);
    run(&mut harness, 4, &[80]);
    fail_newest(&mut harness, "a/db", None);
    assert_eq!(stage(&harness).name(), "failed");
    run(&mut harness, 4, &[80]);
    release(&mut harness, 2, true);
    let db = &harness.state().services[&path("a/db")];
    assert!(db.active_rollout().is_some() && db.instances.values().all(|it| it.stopping.is_none()));
    fail_newest(&mut harness, "a/db", None);
    run(&mut harness, 10, &[80]);
    assert_eq!((stage(&harness), harness.serving("a/web")), (&Stage::Succeeded, 0));
}

#[test]
fn a_renamed_service_serves_until_its_release_has_succeeded() {
    for hangs in [false, true] {
        let mut harness = deployed(site(1));
        let old = harness.instances("a/web");
        up(&mut harness, &[("a/app", site(2))], &["a/web"]);
        run(&mut harness, 3, if hangs { &[] } else { &[80] });
        harness.restart_scheduler();
        assert_eq!(routed(&harness), ["/a/web"]);
        if hangs {
            harness.pass_ms(125_000);
        } else {
            fail_newest(&mut harness, "a/app", None);
        }
        run(&mut harness, 10, &[80]);
        assert_eq!(
            (stage(&harness).name(), routed(&harness), harness.instances("a/web")),
            ("failed", vec!["/a/web"], old)
        );

        harness.deploy("a/web", site(1), Scale::Count(2));
        let rejected = request(&mut harness, &[("a/app", site(3))], &[]);
        assert!(rejected.is_err_and(|cause| cause.to_string().contains("--remove-orphans")));
        up(&mut harness, &[("a/app", site(3))], &["a/web"]);
        for _ in 0..15 {
            run(&mut harness, 1, &[80]);
            assert_eq!(
                routed(&harness),
                [if *stage(&harness) == Stage::Succeeded { "/a/app" } else { "/a/web" }]
            );
        }
        assert!(harness.instances("a/web").is_empty());
    }
}

/// Returns a project whose second release has replaced one of the two instances of `web`, and has added `worker`.
fn half_updated() -> Harness {
    let (mut harness, mut rolling) = (Harness::new(&[AGENT]), site(2));
    request_scaled(&mut harness, &[("a/web", site(1))], &[], 2).expect("accepted");
    run(&mut harness, 12, &[80]);
    (rolling.update.minimum_healthy_ppm, rolling.update.maximum_surge_ppm) = (1_000_000, 500_000);
    request_scaled(&mut harness, &[("a/web", rolling), ("a/worker", worker(1))], &[], 2)
        .expect("accepted");
    run(&mut harness, 8, &[80]);
    let versions = fingerprints(&harness, "a/web");
    assert!(versions.contains(&1) && versions.contains(&2), "{versions:?}");
    assert_eq!(stage(&harness).name(), "deploying");
    harness
}

/// Checks that `web` returns to its first version, and serves throughout.
fn assert_reverts(harness: &mut Harness) {
    for _ in 0..30 {
        run(harness, 1, &[80]);
        assert_eq!(routed(harness), ["/a/web"]);
    }
    assert_eq!((fingerprints(harness, "a/web"), harness.serving("a/web")), (vec![1, 1], 2));
}

#[test]
fn a_failed_rename_leaves_no_instance_of_the_update_that_it_superseded() {
    let mut harness = half_updated();
    up(&mut harness, &[("a/app", site(3))], &["a/web"]);
    run(&mut harness, 3, &[80]);
    harness.restart_scheduler();
    fail_newest(&mut harness, "a/app", None);
    assert_reverts(&mut harness);
    assert_eq!(stage(&harness).name(), "failed");
}

#[test]
fn a_release_of_another_service_reverts_the_update_that_it_superseded() {
    let mut harness = half_updated();
    up(&mut harness, &[("a/worker", worker(2))], &[]);
    assert_reverts(&mut harness);
    assert_eq!((stage(&harness), fingerprints(&harness, "a/worker")), (&Stage::Succeeded, vec![2]));
}

#[test]
fn a_failed_return_to_the_stable_definition_reverts_the_update_that_it_superseded() {
    let (mut harness, mut web, mut once) = (half_updated(), site(1), worker(1));
    web.lifecycle.waits_for =
        vec![Prerequisite { service: "once".into(), until: Milestone::Deployed }];
    once.lifecycle.restart = Restart::Never;
    request_scaled(&mut harness, &[("a/web", web), ("a/once", once)], &[], 2).expect("accepted");
    harness.pass_ms(1000);
    fail_newest(&mut harness, "a/once", None);
    assert_reverts(&mut harness);
    assert_eq!(stage(&harness).name(), "failed");
}

#[test]
fn a_service_that_is_dropped_with_its_failed_step_never_starts() {
    let (mut harness, mut step, mut web) = (deployed(site(1)), worker(1), worker(1));
    (step.lifecycle.step, step.lifecycle.restart) = (true, Restart::Never);
    step.update.rolls_back = false;
    web.lifecycle.waits_for =
        vec![Prerequisite { service: "migrate".into(), until: Milestone::Deployed }];
    up(&mut harness, &[("a/migrate", step), ("a/app", web)], &[]);
    harness.pass_ms(1000);
    fail_newest(&mut harness, "a/migrate", None);
    assert_eq!(stage(&harness).name(), "failed");
    assert!(harness.state().service(&path("a/app")).is_some());
    up(&mut harness, &[("a/web", site(2))], &["a/migrate", "a/app"]);
    for _ in 0..20 {
        let app = harness.state().services.get(&path("a/app"));
        assert!(app.is_none_or(|app| app.instances.is_empty()));
        run(&mut harness, 1, &[80]);
    }
    assert_eq!(*stage(&harness), Stage::Succeeded);
}

#[test]
fn a_later_release_that_has_a_dropped_service_keeps_it() {
    let mut harness = deployed(site(1));
    up(&mut harness, &[("a/app", site(2))], &["a/web"]);
    up(&mut harness, &[("a/web", site(1))], &[]);
    run(&mut harness, 15, &[80]);
    assert_eq!((stage(&harness), routed(&harness)), (&Stage::Succeeded, vec!["/a/web"]));
}

#[test]
fn a_renamed_service_that_stopped_first_returns_unless_its_data_may_have_changed() {
    for (has_data, has_started, is_repeated) in
        [(false, true, false), (false, true, true), (true, true, false), (true, false, false)]
    {
        let single = |fingerprint| private(stopping_first(fingerprint, has_data));
        let mut harness = deployed(single(1));
        up(&mut harness, &[("a/app", single(2))], &["a/web"]);
        harness.pass_ms(2000);
        assert!(harness.instances("a/app").is_empty());
        let old = harness.instances("a/web")[0].tasks[0].id.clone();
        harness.report(&old, TaskState::Killed, None);
        harness.pass_ms(1000);
        if is_repeated {
            up(&mut harness, &[("a/app", single(3))], &[]);
        }
        run(&mut harness, if has_started { 5 } else { 0 }, &[]);
        fail_newest(&mut harness, "a/app", (!has_started).then_some(Reason(21)));
        run(&mut harness, 10, &[80]);
        let (cause, stays) = (stage(&harness).cause().expect("failed"), has_data && has_started);
        assert_eq!(routed(&harness), [if stays { "/a/app" } else { "/a/web" }], "{cause}");
        assert_eq!(cause.contains("`mesolith compose rollback`"), stays, "{cause}");
    }
}

#[test]
fn each_attempt_at_a_hanging_release_names_its_own_task() {
    let mut harness = deployed(site(1));
    for attempt in 1..=2 {
        up(&mut harness, &[("a/web", site(2))], &[]);
        run(&mut harness, 3, &[]);
        let instances = harness.instances("a/web");
        let hanging =
            instances.iter().max_by_key(|instance| instance.version).expect("an instance");
        harness.pass_ms(125_000);
        run(&mut harness, 10, &[]);
        assert_eq!(stage(&harness).name(), "failed", "attempt {attempt}");
        let failure =
            harness.state().services[&path("a/web")].last_failure.as_ref().expect("a failure");
        assert_eq!(failure.task, hanging.tasks[0].id, "attempt {attempt}");
    }
}

#[test]
fn a_route_returns_from_an_added_service_that_fails() {
    let mut harness = deployed(site(1));
    up(&mut harness, &[("a/web", worker(1)), ("a/proxy", site(1))], &[]);
    run(&mut harness, 3, &[80]);
    fail_newest(&mut harness, "a/proxy", None);
    run(&mut harness, 3, &[80]);
    assert_eq!((stage(&harness).name(), routed(&harness)), ("failed", vec!["/a/web"]));
}

fn on_network(mut spec: Spec, network: ClusterNetwork) -> Spec {
    Arc::make_mut(&mut spec.template).network = Network::Cluster(network);
    spec
}

#[test]
fn an_alias_lasts_while_the_clients_of_a_failed_update_run() {
    let mut harness = deployed(site(1));
    let release = |harness: &mut Harness, web, alias: &str| {
        let mut db = on_network(
            worker(1),
            ClusterNetwork { aliases: vec![alias.into()], ..ClusterNetwork::default() },
        );
        // No agent of the harness has a subnet.
        db.lifecycle.stopped = true;
        up(harness, &[("a/web", site(web)), ("a/db", db)], &[]);
        run(harness, 3, &[80]);
    };
    let former = |harness: &Harness| -> Vec<String> {
        former_aliases(harness.state(), &harness.state().services[&path("a/db")])
            .into_iter()
            .cloned()
            .collect()
    };
    release(&mut harness, 1, "old");
    release(&mut harness, 2, "new");
    fail_newest(&mut harness, "a/web", None);
    run(&mut harness, 10, &[80]);
    assert_eq!((stage(&harness).name(), former(&harness)), ("failed", vec!["old".to_owned()]));
    release(&mut harness, 3, "new");
    run(&mut harness, 10, &[80]);
    assert_eq!((stage(&harness), former(&harness).len()), (&Stage::Succeeded, 0));
}

#[test]
fn the_new_translation_of_a_step_hides_no_edit() {
    let mut old = on_network(worker(1), ClusterNetwork::default()).started();
    (old.lifecycle.step, old.lifecycle.monitor) = (true, None);
    let network = ClusterNetwork { private: true, ..ClusterNetwork::default() };
    let new = on_network(old.clone(), network.clone());
    let mut with_deadline = new.clone();
    with_deadline.update.deadline_ms = Some(9000);
    let moved =
        on_network(old.clone(), ClusterNetwork { segments: vec!["back".into()], ..network });
    assert!(is_retranslated_as(&old, &new) && !is_retranslated_as(&new, &old));
    assert!(
        [with_deadline, moved, Spec { priority: 1, ..new }]
            .iter()
            .all(|edited| !is_retranslated_as(&old, edited))
    );
}
