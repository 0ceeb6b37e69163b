//! Updates that break a route of their project: behind its proxy, or after a stop.

use statemachine::cluster::FeatureLevel;
use task_orders::{Notice, Order};
use task_preparation::SETS_OWNERS;
use task_preparation::observation::{Inquiry, Observation};
use task_preparation::replica::CAPABILITY;

use super::readiness::{end, run, server};
use super::{AGENT, fingerprints};
use crate::model::{Origin, Scale, Spec, Uuid};
use crate::services::{Change, Command, Reply};
use crate::template::{Milestone, Prerequisite};
use crate::testing::{Harness, definition};

/// The fingerprint of an application that responds only with server errors.
const BAD: u64 = 9;

fn composed(mut spec: Spec) -> Spec {
    spec.origin = Some(Origin::Compose);
    assert!(spec.is_compose());
    spec
}

fn app(fingerprint: u64) -> Spec {
    composed(server(fingerprint, &[]))
}

fn routed(fingerprint: u64) -> Spec {
    composed(server(fingerprint, &[80]))
}

fn after(mut spec: Spec, service: &str) -> Spec {
    spec.lifecycle.waits_for =
        vec![Prerequisite { service: service.into(), until: Milestone::Deployed }];
    spec
}

fn stopped(mut spec: Spec) -> Spec {
    spec.lifecycle.stopped = true;
    spec
}

fn deploy(harness: &mut Harness, services: &[(&str, Spec)]) -> Uuid {
    let define = |(name, spec): &(&str, Spec)| {
        definition(&format!("shop/{name}"), spec.clone(), Scale::Count(1))
    };
    let services = services.iter().map(define).collect();
    match harness.request(&Command::Change(Change { services, force: true, ..Change::default() })) {
        Ok(Reply::Deployment { id, .. }) => id,
        other => panic!("{other:?}"),
    }
}

fn project(services: &[(&str, Spec)]) -> Harness {
    let mut harness = Harness::at_level(FeatureLevel::LATEST, &[]);
    let mut register = harness.host.world.hello(None, AGENT);
    let capabilities = &mut register.description.capabilities;
    *capabilities = capabilities.with(CAPABILITY).with(SETS_OWNERS);
    harness.call(register);
    assert_eq!(finish(&mut harness, services, serves), "succeeded");
    harness
}

/// Lists the fingerprints of a service's ready instances.
fn ready(harness: &Harness, name: &str) -> Vec<u64> {
    let service = harness.state().service(&format!("shop/{name}").parse().expect("a path"));
    let all = service.into_iter().flat_map(|service| {
        let ready = service.instances.values().filter(|instance| instance.is_ready());
        ready.map(move |instance| service.version_of(instance).spec.fingerprint)
    });
    all.collect()
}

/// Returns whether `app` has a ready instance, and none is bad.
fn serves(harness: &Harness) -> bool {
    let versions = ready(harness, "app");
    !versions.is_empty() && !versions.contains(&BAD)
}

/// Deploys, and returns the outcome. Every route responds while `passes` holds.
fn finish(
    harness: &mut Harness,
    services: &[(&str, Spec)],
    passes: impl Fn(&Harness) -> bool,
) -> String {
    let deployment = deploy(harness, services);
    for second in 0..200 {
        for (agent, order) in std::mem::take(&mut harness.host.orders) {
            if let Order::Observe { task, inquiry: Inquiry::Route(request), .. } = order {
                let status = if passes(harness) { 200 } else { 500 };
                let observation = Observation::Response { route: request.route, status };
                harness.notify(agent, |framework| Notice::Observed {
                    framework,
                    task,
                    observation,
                });
            }
        }
        run(harness, 1, &[80]);
        if second == 20 {
            harness.restart_scheduler();
        }
    }
    end(harness, deployment)
}

#[test]
fn an_update_behind_a_proxy_fails_if_it_breaks_the_route() {
    for stops_first in [false, true] {
        let app = |fingerprint| {
            let mut spec = app(fingerprint);
            if stops_first {
                (spec.update.minimum_healthy_ppm, spec.update.maximum_surge_ppm) = (0, 0);
            }
            [("app", spec), ("proxy", routed(1))]
        };
        let mut harness = project(&app(1));
        let cause = finish(&mut harness, &app(BAD), serves);
        assert!(cause.contains("a request for 0.test responds with 500"), "{cause}");
        assert_eq!(fingerprints(&harness, "shop/app"), [1]);
        assert_eq!(finish(&mut harness, &app(2), serves), "succeeded");
    }
}

#[test]
fn a_route_that_had_errors_before_does_not_count() {
    let mut harness = project(&[("app", app(1)), ("proxy", routed(1))]);
    assert_eq!(finish(&mut harness, &[("app", app(2))], |_| false), "succeeded");
}

#[test]
fn a_program_behind_a_proxy_may_start_slowly() {
    let mut harness = project(&[("app", app(1)), ("proxy", routed(1))]);
    let started = harness.host.world.now.after_ms(90_000);
    let passes = |own: &Harness| ready(own, "app") == [1] || own.host.world.now >= started;
    assert_eq!(finish(&mut harness, &[("app", app(2))], passes), "succeeded");
}

#[test]
fn errors_of_both_versions_of_a_proxy_do_not_excuse_the_update_behind_it() {
    let mut harness = project(&[("app", app(1)), ("proxy", routed(1))]);
    let services = [("app", app(BAD)), ("proxy", after(routed(2), "app"))];
    let cause = finish(&mut harness, &services, serves);
    assert!(cause.contains("responds with 500"), "{cause}");
}

#[test]
fn an_update_does_not_wait_for_a_route_that_needs_a_later_one() {
    let services = |own| [("db", app(own)), ("app", after(app(own), "db")), ("proxy", routed(1))];
    let mut harness = project(&services(1));
    let passes = |own: &Harness| ready(own, "db") == ready(own, "app");
    assert_eq!(finish(&mut harness, &services(2), passes), "succeeded");
}

#[test]
fn the_update_of_a_stopped_service_must_respond() {
    type Services = fn(u64) -> Vec<(&'static str, Spec)>;
    let shapes: [Services; 2] = [
        |own| vec![("app", routed(own))],
        |own| vec![("app", app(own)), ("proxy", after(routed(1), "app"))],
    ];
    for services in shapes {
        let mut harness = project(&services(1));
        let all: Vec<_> = services(1).into_iter().map(|(id, spec)| (id, stopped(spec))).collect();
        assert_eq!(finish(&mut harness, &all, serves), "succeeded");
        for _ in 0..2 {
            let cause = finish(&mut harness, &services(BAD), serves);
            assert!(cause.contains("responds with 500"), "{cause}");
        }
        assert_eq!(finish(&mut harness, &services(2), serves), "succeeded");
    }
}
