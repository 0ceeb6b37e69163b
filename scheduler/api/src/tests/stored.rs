//! Definitions as release 0.2.0 stores and views them.

use std::sync::Arc;

use scheduler::view;
use scheduler_core::Record;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use super::marathon::{bridged_app, pod};
use super::typed::{job, service};
use crate::Api;

/// Defines services and jobs through all three APIs, and leaves a deployment running.
fn populated() -> Client {
    let mut client = Client::new(Api::Marathon);
    client.key = Some("first");
    client.apply("POST /apps", bridged_app());
    client.key = None;
    client.apply("POST /pods", pod());
    client.api = Api::Chronos;
    client.apply(
        "POST /iso8601",
        json!({"name": "c", "command": "true", "schedule": "@daily", "owner": "ops"}),
    );
    client.api = Api::Workloads;
    client.apply("POST /jobs/c/suspend", Value::Null);
    client.apply("PUT /jobs", job("R//PT1H"));
    client.apply("PUT /services", service("typed", "one"));
    assert_eq!(client.send("PUT /services", service("typed", "two")).0, 200);
    client
}

#[test]
fn the_released_view_has_documents_and_follows_the_events() {
    let client = populated();
    let viewed = view::state(client.harness.state()).expect("a view");
    let app: Value =
        serde_json::from_slice(&viewed.services[&path("typed")].current.spec.definition)
            .expect("JSON");
    let job: Value = serde_json::from_slice(&viewed.jobs["j"].spec.definition).expect("JSON");
    assert_eq!((&app["cmd"], &job["schedule"]), (&json!("two"), &json!("R//PT1H")));

    let events = client.harness.host.events.clone();
    let records = [Record { cause: "Test".into(), principal: None, origin: None, events }];
    let (mut live, mut followed, at) =
        (scheduler_core::State::default(), scheduler::State::default(), statemachine::Time(1));
    live.apply_records(at, &records);
    followed.apply_records(at, &view::records(&records).expect("a view"));
    assert_eq!(followed, view::state(&live).expect("a view"));
}

#[test]
fn a_definition_with_an_earlier_fingerprint_is_applied_again_without_a_restart() {
    let mut client = Client::new(Api::Marathon);
    client.apply("POST /apps", json!({"id": "web", "cmd": "one", "instances": 0}));
    let mut spec = client.harness.state().services[&path("web")].current.spec.clone();
    Arc::make_mut(&mut spec).fingerprint = 7;
    client.harness.deploy(
        "web",
        Arc::unwrap_or_clone(spec),
        scheduler_core::model::Scale::Count(1),
    );
    client.harness.run(8, |_| ());
    let tasks = client.task_ids();
    client.apply("PUT /apps/web?partialUpdate=false", json!({"cmd": "one", "backoffSeconds": 2}));
    client.api = Api::Workloads;
    client.apply("PUT /services", service("web", "one"));
    assert_eq!((tasks.len(), client.task_ids()), (1, tasks));
}
