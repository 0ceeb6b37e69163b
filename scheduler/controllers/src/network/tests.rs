//! The activation of the network, and the life of subnets and addresses.

use std::sync::Arc;

use platform_state::network::{Command, Settings};
use platform_state::nodes;
use scheduler_core::model::{Scale, Spec};
use scheduler_core::template::{Container, Network, Template};
use scheduler_core::testing::{Harness, spec};
use statemachine::AgentId;
use statemachine::agent::{Cause, Disconnect};

use super::*;
use crate::testing::Rig;

const AGENT: &str = "cpus:1;mem:128";

fn deploy(harness: &mut Harness) {
    let network = Network::Cluster(ClusterNetwork::default());
    let template =
        Template { containers: vec![Container::default()], network, ..Template::default() };
    harness.deploy("web", Spec { template: Arc::new(template), ..spec(1) }, Scale::Count(0));
}

fn tunnel(agent: u8) -> Tunnel {
    let (range, address) = (Settings::default().range, [192, 0, 2, agent].into());
    Tunnel {
        agent: AgentId(agent.into()),
        range,
        address,
        public_key: None,
        subnet: None,
        encrypted_links: Vec::new(),
    }
}

fn joined(rig: &mut Rig<Subnets>, tunnels: Vec<Tunnel>) -> Vec<u32> {
    rig.settle(&Reports { activation: Activation::AtOnce, tunnels, ..Reports::default() });
    rig.harness.state().platform.network.hosts.keys().map(|agent| agent.0).collect()
}

#[test]
fn the_flag_decides_when_the_network_is_turned_on() {
    for (activation, expected) in [
        (Activation::Never, [false, false]),
        (Activation::OnDemand, [false, true]),
        (Activation::AtOnce, [true, true]),
    ] {
        let mut rig = Rig::<Subnets>::new(Harness::new(&[]));
        for is_on in expected {
            rig.settle(&Reports { activation, ..Reports::default() });
            assert_eq!(
                rig.harness.state().platform.network.settings.is_some(),
                is_on,
                "{activation:?}"
            );
            if rig.harness.state().services.is_empty() {
                deploy(&mut rig.harness);
            }
        }
    }
}

fn manage(rig: &mut Rig<Subnets>) {
    let key = platform_state::Sealed { key: 1, bytes: vec![0; 40].into() };
    let (certificate, chain) = ("ca".into(), "".into());
    let authority =
        nodes::Authority { generation: 1, certificate, chain, key, lifetime_ms: 86_400_000 };
    rig.request(nodes::Command::InstallAuthority { authority });
}

fn settings(rig: &Rig<Subnets>) -> Settings {
    rig.harness.state().platform.network.settings.expect("on")
}

#[test]
fn a_new_managed_cluster_is_encrypted_unless_its_flag_allows_plaintext() {
    for allows_plaintext in [false, true] {
        let mut rig = Rig::<Subnets>::new(Harness::new(&[]));
        manage(&mut rig);
        rig.settle(&Reports { allows_plaintext, ..Reports::default() });
        assert_eq!(
            settings(&rig),
            Settings { is_encrypted: !allows_plaintext, allows_plaintext, ..Settings::default() }
        );
    }
}

#[test]
fn a_cluster_switches_once_all_its_encrypted_links_have_passed() {
    let linked = |agent: u8, peers: &[u8]| Tunnel {
        public_key: Some("k".repeat(44)),
        encrypted_links: peers.iter().map(|it| tunnel(*it).address).collect(),
        ..tunnel(agent)
    };
    for (is_managed, allows_plaintext) in [(true, false), (true, true), (false, false)] {
        let mut rig = Rig::<Subnets>::new(Harness::new(&[AGENT; 2]));
        rig.request(Command::Configure {
            settings: Settings { allows_plaintext, ..Settings::default() },
        });
        joined(&mut rig, vec![tunnel(0), tunnel(1)]);
        if is_managed {
            manage(&mut rig);
        }
        for second in [None, Some(tunnel(1)), Some(linked(1, &[])), Some(linked(1, &[1]))] {
            joined(&mut rig, [linked(0, &[0, 1])].into_iter().chain(second).collect());
            assert!(!settings(&rig).is_encrypted);
        }
        joined(&mut rig, vec![linked(0, &[0, 1]), linked(1, &[0, 1])]);
        assert_eq!(settings(&rig).is_encrypted, is_managed && !allows_plaintext);
    }
}

#[test]
fn the_default_range_gives_way_to_routes_until_a_host_has_joined() {
    for (has_joined, routes, expected) in [
        (false, &["192.168.1.0/24"][..], "10.208.0.0/12"),
        (false, &["10.209.0.0/16"], "10.176.0.0/12"),
        (false, &["10.0.0.0/8"], "172.24.0.0/14"),
        (false, &["10.0.0.0/8", "172.16.0.0/12"], "198.18.0.0/15"),
        (true, &["10.0.0.0/8"], "10.208.0.0/12"),
    ] {
        let mut rig = Rig::<Subnets>::new(Harness::new(&[AGENT]));
        joined(&mut rig, Vec::from_iter(has_joined.then(|| tunnel(0))));
        let routes = routes.iter().map(|it| it.parse().expect("a network")).collect();
        rig.settle(&Reports {
            activation: Activation::AtOnce,
            tunnels: vec![tunnel(0)],
            routes,
            ..Reports::default()
        });
        let settings = rig.harness.state().platform.network.settings.expect("on");
        assert_eq!(settings.range.to_string(), expected);
    }
}

#[test]
fn a_host_that_returns_as_a_new_agent_takes_over_its_subnet() {
    let mut rig = Rig::<Subnets>::new(Harness::new(&[AGENT; 2]));
    let stale = Tunnel { range: Settings::default().services(), ..tunnel(1) };
    assert_eq!(joined(&mut rig, vec![tunnel(0), stale, tunnel(9)]), [0]);
    let (agent, successor) = (AgentId(0), AgentId(1));
    let host = rig.harness.state().platform.network.hosts[&agent].clone();
    let session = rig.harness.cluster().agents[&agent].session().expect("connected");
    rig.harness.call(Disconnect { agent, session, cause: Cause::Closed });
    rig.request(Command::AssignSubnet {
        agent: AgentId(9),
        address: tunnel(9).address,
        public_key: None,
        preferred: None,
    });
    assert_eq!(
        joined(&mut rig, vec![Tunnel { agent: successor, subnet: Some(host.subnet), ..tunnel(0) }]),
        [1]
    );
    assert_eq!(rig.harness.state().platform.network.hosts[&successor], host);
}

#[test]
fn an_exhausted_range_pauses_the_assignment() {
    let mut rig = Rig::<Subnets>::new(Harness::new(&[AGENT; 16]));
    rig.request(Command::Configure {
        settings: Settings { subnet_prefix: 16, ..Settings::default() },
    });
    assert_eq!(joined(&mut rig, (0..16).map(tunnel).collect()).len(), 15);
    assert_eq!(rig.wake_in_ms, Some(REJECTION_PAUSE_MS));
}

#[test]
fn exactly_the_services_on_the_network_have_addresses() {
    let mut rig = Rig::<Addresses>::new(Harness::new(&[]));
    deploy(&mut rig.harness);
    // Another subnet size releases all addresses.
    for subnet_prefix in [22, 24] {
        rig.request(Command::Configure {
            settings: Settings { subnet_prefix, ..Settings::default() },
        });
        rig.request(Command::AssignAddresses { services: vec!["/gone".into()] });
        rig.settle(&());
        assert!(rig.harness.state().platform.network.addresses.keys().map(|id| &**id).eq(["/web"]));
    }
    rig.harness.deploy("web", spec(2), Scale::Count(0));
    rig.settle(&());
    assert!(rig.harness.state().platform.network.addresses.is_empty());
}
