//! A setting that restricts or protects is honored or rejected.

use scheduler_core::testing::Harness;
use serde_json::{Value, json};
use statemachine::Capabilities;
use statemachine::cluster::FeatureLevel;
use task_launch::{CAPABILITY, LaunchMessage, Owner};
use task_preparation::{BESIDE_MASTER, SETS_OWNERS};

use super::secrets::NAME;
use super::{AGENT, Client, error_paths};
use crate::Api;

/// Returns the client of a cluster that has an agent with each list of further capabilities.
pub(super) fn client(agents: &[&[i32]]) -> Client {
    let mut harness = Harness::new(&[]);
    for numbers in agents {
        let mut register = harness.host.world.hello(None, AGENT);
        let capabilities = &mut register.description.capabilities;
        *capabilities = numbers.iter().copied().fold(*capabilities, Capabilities::with);
        harness.call(register);
    }
    Client { harness, ..Client::new(Api::Workloads) }
}

fn instances(client: &Client) -> usize {
    client.harness.state().services.values().map(|service| service.instances.len()).sum()
}

fn with_owner(source: &Value, uid: u32) -> Value {
    let mount = json!({"path": "/key", "source": source, "owner": {"uid": uid}});
    let container = json!({"command": {"shell": "a"}, "resources": {"cpus": 0.1, "mem": 32}, "mounts": [mount]});
    json!({"services": [{"id": "db", "template": {"containers": [container]}}]})
}

#[test]
fn a_secret_with_an_owner_runs_only_on_an_agent_that_sets_it() {
    // A Mesos agent without the Docker containerizer has the same bit.
    for (capabilities, count) in
        [(&[CAPABILITY][..], 0), (&[SETS_OWNERS], 0), (&[CAPABILITY, SETS_OWNERS], 1)]
    {
        let mut client = client(&[capabilities]);
        assert!(client.set("value") < 300);
        client.apply("PUT /services", with_owner(&json!({"secret": NAME}), 999));
        assert_eq!(instances(&client), count, "{capabilities:?}");
        if count == 1 {
            let task = client.render("db").launch.expect("a launch").task_infos.remove(0);
            let owners = LaunchMessage::of(&task, None).expect("a message").owners;
            assert_eq!(owners, [(0, Owner { uid: Some(999), gid: None })].into());
        }
    }
}

#[test]
fn an_owner_that_would_be_dropped_is_rejected() {
    let mut client = client(&[&[CAPABILITY, SETS_OWNERS]]);
    assert!(client.set("value") < 300);
    let secret = json!({"secret": NAME});
    for (source, uid, level) in [
        (&json!({"host": "/a"}), 1, FeatureLevel::LATEST),
        (&secret, u32::MAX, FeatureLevel::LATEST),
        (&secret, 1, FeatureLevel::CONDITIONS),
    ] {
        client.harness.host.world.state.cluster.feature_level = level;
        let (status, body) = client.send("PUT /services", with_owner(source, uid));
        assert_eq!(
            (status, error_paths(&body)),
            (422, vec!["/services(0)/template/containers(0)/mounts(0)"])
        );
    }
}

#[test]
fn a_constraint_selects_the_role_of_a_host() {
    let service = |role: &str| {
        let container = json!({"command": {"shell": "a"}, "resources": {"cpus": 0.1, "mem": 32}});
        let placement =
            json!({"constraints": [{"field": "@role", "operator": "IS", "value": role}]});
        json!({"services": [{"id": "web", "perAgent": true, "placement": placement, "template": {"containers": [container]}}]})
    };
    for (role, count) in [("master", 1), ("agent", 2)] {
        // A Mesos agent without the Mesos containerizer has the same bit.
        let mut client = client(&[&[CAPABILITY, BESIDE_MASTER], &[CAPABILITY], &[BESIDE_MASTER]]);
        client.apply("PUT /services", service(role));
        assert_eq!(instances(&client), count, "{role}");
        client.harness.host.world.state.cluster.feature_level = FeatureLevel::CONDITIONS;
        assert_eq!(client.send("PUT /services", service(role)).0, 422);
    }
}

#[test]
fn an_unknown_field_is_rejected_unless_it_is_harmless_or_nothing_is_edited() {
    let app = json!({"id": "web", "cmd": "a"});
    let job = json!({"name": "a", "command": "a", "schedule": "R/2100-01-01T00:00:00Z/PT1H"});
    for (api, line, mut document) in
        [(Api::Marathon, "PUT /apps/web", app), (Api::Chronos, "POST /iso8601", job)]
    {
        let mut client = Client::new(api);
        let mut misspelled = document.clone();
        misspelled["constraint"] = json!([["hostname", "LIKE", "a"]]);
        let (status, body) = client.send(line, misspelled.clone());
        assert!(status >= 400 && body.to_string().contains("/constraint"), "{status} {body}");
        for (name, value) in
            [("maintainer", json!("a")), ("x-note", json!(1)), ("future", json!([]))]
        {
            document[name] = value;
        }
        client.apply(line, document);
        client.apply(line, misspelled.clone());
        misspelled["mem"] = json!(64);
        assert!(client.send(line, misspelled).0 >= 400);
    }
}
