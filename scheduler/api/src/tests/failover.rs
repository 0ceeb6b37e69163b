//! The setting `failover` in the typed API, and what it requires of the cluster.

use std::sync::Arc;

use platform_state::failover::{Command, Lease, Phase};
use platform_state::{Sealed, backups};
use scheduler_core::services::{self, prepared_on};
use scheduler_core::testing::{Harness, path};
use scheduler_core::{Host, State};
use serde_json::{Value, json};
use statemachine::{AgentId, TaskId, Time};
use task_preparation::{Permission, Policy};

use super::{AGENT, Client};
use crate::Api;

/// The capability bit of an agent that enforces leases.
const LEVEL_7: i32 = 18;

fn database(max_loss: Option<u32>) -> Value {
    let volume = json!({"group": "/shop", "name": "data", "size": 10, "exclusive": true});
    json!({"services": [{
        "id": "/shop/db",
        "lifecycle": {"failover": max_loss.map(|seconds| json!({"maxLoss": seconds}))},
        "template": {"network": "host", "containers": [{
            "command": {"entrypoint": ["serve"]},
            "image": {"name": "db", "runtime": "docker"},
            "resources": {"cpus": 1, "mem": 128},
            "mounts": [{"path": "/data", "source": {"group": volume}}],
        }]},
    }]})
}

fn request(client: &mut Client, command: impl Into<platform_state::Command>) -> bool {
    client.harness.request(&services::Command::Platform(command.into())).is_ok()
}

fn add_agent(client: &mut Client) {
    let mut hello = client.harness.host.world.hello(None, AGENT);
    hello.description.hostname = format!("node-{}", client.harness.cluster().agents.len()).into();
    hello.description.capabilities = hello.description.capabilities.with(LEVEL_7);
    client.harness.call(hello);
}

fn enable_backups(client: &mut Client) {
    let policy = Arc::new(backups::Policy {
        repository: "/backups".into(),
        secrets: Sealed { key: 1, bytes: vec![1].into() },
        interval_ms: 86_400_000,
        retention_ms: 86_400_000,
        is_paused: false,
        is_rehearsal: false,
        storage: backups::Storage::default(),
    });
    assert!(request(client, backups::Command::ConfigureBackups { policy, is_copy: false }));
}

fn capable() -> Client {
    let mut client = Client { harness: Harness::new(&[]), ..Client::new(Api::Workloads) };
    (0..2).for_each(|_| add_agent(&mut client));
    enable_backups(&mut client);
    client
}

fn task(client: &Client) -> TaskId {
    client.harness.instances("/shop/db")[0].tasks[0].id.clone()
}

#[test]
fn a_cluster_that_cannot_honour_it_gives_the_reason() {
    let mut client = Client::new(Api::Workloads);
    let check = |client: &mut Client, status: u16, cause: &str| {
        let (actual, body) = client.send("PUT services", database(Some(600)));
        assert!(actual == status && body.to_string().contains(cause), "{actual} {body}");
    };
    check(&mut client, 422, "requires backups");
    enable_backups(&mut client);
    add_agent(&mut client);
    check(&mut client, 422, "two upgraded agents");
}

#[test]
fn a_missing_secret_is_reported_as_such() {
    let mut definition = database(Some(600));
    definition["services"][0]["template"]["containers"][0]["environment"] =
        json!({"PASSWORD": {"secret": "shop/password"}});
    let mut client = Client { harness: Harness::new(&[]), ..Client::new(Api::Workloads) };
    for number in 0..2 {
        let mut hello = client.harness.host.world.hello(None, AGENT);
        hello.description.hostname = format!("node-{number}").into();
        hello.description.capabilities.0 |= Policy::denying([Permission::SecretResolver]).0;
        client.harness.call(hello);
    }
    enable_backups(&mut client);
    let (_, body) = client.send("PUT services", definition);
    assert!(body.to_string().contains("'shop/password' does not exist"), "{body}");
}

#[test]
fn a_service_shows_why_it_would_not_fail_over() {
    let mut client = capable();
    client.apply("PUT services", database(None));
    assert_eq!(client.get("/services/shop/db")["failover"], json!([]));
    client.apply("PUT services", database(Some(600)));
    let outlook = &client.get("/services/shop/db")["failover"][0];
    assert_eq!(outlook["blocked"], "its host has no lease yet", "{outlook}");
}

#[test]
fn an_instance_restarts_only_to_gain_or_lose_its_lease() {
    let mut client = capable();
    client.apply("PUT services", database(None));
    for (max_loss, restarts) in [(Some(600), true), (Some(120), false), (None, true)] {
        let before = task(&client);
        client.apply("PUT services", database(max_loss));
        assert_eq!(task(&client) != before, restarts, "{max_loss:?}");
    }
}

#[test]
fn the_successor_prepares_the_service_and_gets_its_lease_only_after_the_expiry() {
    let mut client = capable();
    client.apply("PUT services", database(Some(600)));
    let holder = client.harness.state().services[&path("/shop/db")].instances.values().next();
    let holder = holder.expect("an instance").agent;
    let (other, prepared) = (AgentId(1 - holder.0), format!("{}.next0", task(&client)));
    let may_prepare = |client: &Client| {
        let state: &State = client.harness.state();
        prepared_on((state, client.harness.host.view()), other, &prepared).is_some()
    };
    let assign = |epoch, holder, successor| {
        let (at, service, phase) = (Time(0), "/shop/db".into(), Phase::Offered);
        let lease = Lease {
            epoch,
            at,
            service,
            holder,
            successor,
            phase,
            preparation: None,
            trial: None,
            absence: None,
        };
        Command::AssignLease { name: "/shop/db".into(), lease }
    };
    assert!(!may_prepare(&client) && request(&mut client, assign(1, holder, Some(other))));
    client.harness.run(3, |_| ());
    assert!(may_prepare(&client));
    assert!(client.harness.host.orders.iter().any(|(agent, _)| *agent == other));
    for phase in [Phase::Held, Phase::Revoked { was_held: true }, Phase::Expired { at: Time(1) }] {
        assert!(!request(&mut client, assign(2, other, None)), "before {phase:?}");
        assert!(request(
            &mut client,
            Command::AdvanceLease { name: "/shop/db".into(), epoch: 1, phase }
        ));
    }
    assert!(request(&mut client, assign(2, other, None)));
}
