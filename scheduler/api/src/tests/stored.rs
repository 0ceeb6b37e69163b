//! Stored definitions whose fingerprint was computed differently.

use std::sync::Arc;

use scheduler_core::testing::path;
use serde_json::json;

use super::Client;
use super::typed::service;
use crate::Api;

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
