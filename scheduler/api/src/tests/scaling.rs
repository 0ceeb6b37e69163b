//! Autoscaling and bandwidth in the typed API.

use scheduler_core::model::{BANDWIDTH, Metric, ScaleStep};
use scheduler_core::services::{Autoscaling, Command};
use scheduler_core::template::Amount;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::{Client, error_paths};
use crate::Api;

fn scaled(command: &str) -> Value {
    json!({"services": [{
        "id": "/shop/web", "instances": 2, "lifecycle": {"autoscale": {"min": 2, "max": 6, "cpus": 0.5}},
        "template": {"containers": [{"command": {"shell": command}, "resources": {"cpus": 1, "mem": 8}}]},
    }]})
}

fn limited() -> Value {
    let container = json!({"command": {"shell": "serve"}, "resources": {"cpus": 1, "mem": 8, "networkBandwidth": 40}});
    json!({"services": [{"id": "/shop/web", "instances": 3, "template": {"containers": [container]}}]})
}

#[test]
fn only_the_load_changes_the_count_and_a_step_is_no_release() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT releases/shop", scaled("one"));
    let version = client.harness.state().services[&path("/shop/web")].current.at;
    let step = Some(ScaleStep {
        from: 2,
        to: 5,
        metric: Metric::Cpus,
        measured: Amount::of(1.2),
        target: Amount::of(0.5),
    });
    let command =
        Command::Autoscale(Autoscaling { service: path("/shop/web"), version, step, limit: None });
    client.harness.request(&command).expect("accepted");
    assert!(client.harness.request(&command).is_err(), "the count has changed since");
    for (line, body, releases) in [
        ("PUT releases/shop", scaled("one"), 1),
        ("PUT releases/shop", scaled("two"), 2),
        ("POST releases/shop/rollback", json!({}), 3),
    ] {
        client.apply(line, body);
        assert_eq!(client.harness.serving("/shop/web"), 5, "{line}");
        assert_eq!(client.get("releases/shop")["releases"][0]["number"], releases, "{line}");
    }
    assert_eq!(client.send("POST services/shop/web/scale", json!({"instances": 3})).0, 409);
    client.api = Api::Marathon;
    assert!(matches!(client.send("PATCH apps/shop/web", json!({"instances": 3})).0, 409 | 422));
    client.api = Api::Workloads;
    for (requested, expected) in [(0, 0), (1, 2)] {
        client.apply("POST services/shop/web/scale", json!({"instances": requested}));
        assert_eq!(client.harness.serving("/shop/web"), expected);
    }
}

#[test]
fn contradictions_are_rejected_with_their_fields() {
    let mut body = scaled("one");
    body["services"][0]["lifecycle"]["autoscale"] = json!({"min": 3, "max": 2, "requests": 10});
    let (status, response) = Client::new(Api::Workloads).send("PUT services", body);
    assert_eq!(status, 422);
    assert_eq!(
        error_paths(&response),
        ["/services(0)/lifecycle/autoscale/max", "/services(0)/lifecycle/autoscale/requests"]
    );
}

#[test]
fn bandwidth_is_allocated_like_any_resource() {
    let mut client = Client::new(Api::Workloads);
    let agent = client.harness.add_agent("cpus:8;mem:8192;network_bandwidth:100", &[]);
    client.apply("PUT services", limited());
    let tasks = client.harness.cluster().tasks.values();
    assert_eq!(
        tasks.map(|task| (task.agent, task.resources.scalar(&BANDWIDTH).0)).collect::<Vec<_>>(),
        [(agent, 40_000); 2]
    );
    let reason = client.get("services/shop/web")["reason"].to_string();
    assert!(reason.contains("network_bandwidth"), "{reason}");
}
