//! The claims to host names, and withdrawals that the proxies end early.

use std::sync::Arc;

use platform_state::{ingress, namespaces, people};

use super::AGENT;
use crate::model::{Scale, Spec};
use crate::services::{Change, Command};
use crate::template::{ClusterNetwork, Container, Network, PublishedPort, Template, Transport};
use crate::testing::{Harness, definition, path, spec};

/// Defines services, each with one route, in one change.
fn route(harness: &mut Harness, routes: &[(&str, &str)]) -> Result<(), String> {
    let service = |(id, route): &(&str, &str)| {
        let routes = vec![route.parse().expect("a route")];
        let containers = vec![Container::default()];
        let template = Arc::new(Template { containers, routes, ..Template::default() });
        definition(id, Spec { template, ..spec(1) }, Scale::Count(0))
    };
    let services = routes.iter().map(service).collect();
    let change = Change { services, force: true, ..Change::default() };
    harness.request(&Command::Change(change)).map(drop).map_err(|it| it.to_string())
}

fn owners(harness: &Harness) -> Vec<String> {
    let hosts = harness.state().platform.ingress.hosts.iter();
    hosts.map(|(host, owner)| format!("{host} {}", owner.namespace)).collect()
}

#[track_caller]
fn assert_rejected(result: Result<(), String>, cause: &str) {
    let error = result.expect_err(cause);
    assert!(error.contains(cause), "{error}");
}

#[test]
fn a_host_name_stays_with_the_namespace_that_routed_it_first() {
    let mut harness = Harness::new(&[AGENT]);
    let create = namespaces::Command::CreateNamespace { name: "shop".into(), members: Vec::new() };
    harness.request(&Command::Platform(create.into())).expect("accepted");
    route(&mut harness, &[("shop/web", "shop.test"), ("shop/eu/api", "shop.test/api")])
        .expect("a namespace shares its name");
    assert_rejected(route(&mut harness, &[("shop/other", "shop.test/api")]), "already serves");
    let both = [("blog/a", "blog.test"), ("blog/b", "shop.test/blog")];
    assert_rejected(route(&mut harness, &both), "another namespace");
    assert_eq!(owners(&harness), ["shop.test shop"], "a rejected change claims nothing");

    route(&mut harness, &[("shop/web", "*.shop.test"), ("shop/eu/api", "api.test")])
        .expect("accepted");
    for host in ["shop.test", "a.shop.test"] {
        assert_rejected(route(&mut harness, &[("blog/web", host)]), "another namespace");
    }
    let release =
        ingress::Command::ReleaseHost { host: "shop.test".into(), unless_reserved: false };
    harness.request(&Command::Platform(release.into())).expect("accepted");
    route(&mut harness, &[("blog/web", "shop.test")]).expect("the name is free");
}

#[test]
fn a_port_stays_with_the_ingress_or_the_service_that_had_it_first() {
    let publish = |harness: &mut Harness, port, version| {
        let published = vec![PublishedPort {
            port,
            target: 80,
            protocol: Transport::Tcp,
            loopback: false,
            slot: None,
        }];
        let network = Network::Cluster(ClusterNetwork { published, ..ClusterNetwork::default() });
        let template = Arc::new(Template {
            containers: vec![Container::default()],
            network,
            ..Template::default()
        });
        let services = vec![definition("old", Spec { template, ..spec(version) }, Scale::Count(0))];
        let change = Change { services, force: true, ..Change::default() };
        harness.request(&Command::Change(change)).map(drop).map_err(|it| it.to_string())
    };
    let mut harness = Harness::new(&[AGENT]);
    publish(&mut harness, 80, 1).expect("no ingress runs");
    route(&mut harness, &[("web", "web.test")]).expect("it has port 443");
    publish(&mut harness, 80, 2).expect("it was first");
    assert_rejected(publish(&mut harness, 443, 3), "the ingress uses port 443");
}

#[test]
fn a_name_is_bound_to_its_first_subject() {
    let mut harness = Harness::new(&[AGENT]);
    let [issuer, client_id, username_claim, groups_claim] =
        ["i", "c", "email", "groups"].map(String::from);
    let (addresses, rest) = (people::Addresses::Verified, people::Sso::default());
    let sso = Arc::new(people::Sso {
        issuer,
        client_id,
        username_claim,
        groups_claim,
        addresses,
        session_ms: 60_000,
        ..rest
    });
    let mut run =
        |command: people::Command| harness.request(&Command::Platform(command.into())).is_ok();
    assert!(run(people::Command::ConfigureSso { sso: Some(sso.clone()) }));
    let accepted = ["1", "2"].map(|subject| {
        let user =
            people::User { subject: subject.into(), name: "ann".into(), groups: Some(Vec::new()) };
        run(people::Command::SignIn {
            id: subject.into(),
            hash: "hash".into(),
            sso: sso.clone(),
            user,
        })
    });
    assert_eq!(accepted, [true, false]);
    assert_eq!(harness.state().platform.people.sso(), Some(&sso));
}

#[test]
fn groups_share_a_host_name_unless_it_is_reserved() {
    let mut harness = Harness::new(&[AGENT]);
    assert_rejected(
        route(&mut harness, &[("a/web", "a.test"), ("b/web", "a.test")]),
        "already serves",
    );
    route(&mut harness, &[("a/web", "a.test"), ("b/web", "a.test/b")]).expect("accepted");
    let owner = ingress::Host { namespace: "c".into(), is_reserved: true };
    let reserve = ingress::Command::AssignHost { host: "c.test".into(), owner };
    harness.request(&Command::Platform(reserve.into())).expect("accepted");
    assert_rejected(route(&mut harness, &[("a/other", "c.test")]), "another namespace");
    route(&mut harness, &[("c/web", "c.test")]).expect("accepted");
    assert_eq!(owners(&harness), ["a.test a", "c.test c"]);
}

#[test]
fn a_release_ends_only_the_wait_of_a_withdrawn_instance() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", Spec { withdrawal_ms: 30_000, ..spec(1) }, Scale::Count(3));
    harness.run(2, |_| ());
    let all: Vec<_> = harness.instances("web").iter().map(|it| (path("web"), it.id)).collect();
    harness
        .request(&Command::Kill { instances: all[..2].to_vec(), wipe: false })
        .expect("accepted");
    let remaining = |harness: &Harness| -> Vec<bool> {
        let instances = harness.instances("web");
        all.iter().map(|(_, id)| instances.iter().any(|it| it.id == *id)).collect()
    };
    harness.run(3, |_| ());
    assert_eq!(remaining(&harness), [true; 3]);
    let released = vec![all[0].clone(), all[2].clone(), (path("absent"), all[1].1)];
    for _ in 0..2 {
        harness.request(&Command::Release(released.clone())).expect("accepted");
        harness.run(3, |_| ());
        assert_eq!(remaining(&harness), [false, true, true]);
    }
    harness.run(30, |_| ());
    assert_eq!(remaining(&harness), [false, false, true]);
    assert_eq!(harness.serving("web"), 3);
}
