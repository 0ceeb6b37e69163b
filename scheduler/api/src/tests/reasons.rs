//! The codes of the reasons for waiting.

use serde_json::{Value, json};
use statemachine::TaskState;

use super::Client;
use crate::Api;

fn template(cpus: u32) -> Value {
    json!({"containers": [{"command": {"shell": "a"}, "resources": {"cpus": cpus, "mem": 32}}]})
}

#[test]
fn waiting_services_have_codes() {
    let mut client = Client::new(Api::Workloads);
    let services = [
        json!({"id": "/fits", "template": template(1)}),
        json!({"id": "/large", "template": template(99)}),
        json!({"id": "/later", "template": template(1), "dependencies": ["/large"]}),
    ];
    client.apply("PUT /services", json!({"services": services}));
    assert_eq!(client.get("/services/fits")["reasonCode"], Value::Null);
    assert_eq!(client.get("/services/large")["reasonCode"], "placement");
    assert_eq!(client.get("/services/later")["reasonCode"], "dependency");
    let task = client.harness.instances("fits")[0].tasks[0].id.clone();
    client.harness.report(&task, TaskState::Failed, None);
    assert_eq!(client.get("/services/fits")["reasonCode"], "backoff");
}

#[test]
fn waiting_runs_have_codes() {
    let mut client = Client::new(Api::Workloads);
    client.apply("POST /runs", json!({"job": {"name": "j", "template": template(99)}}));
    client.apply("POST /jobs/j/start", Value::Null);
    assert_eq!(client.get("/jobs/j")["reasonCode"], "placement");
    assert_eq!(client.get("/runs/j/2")["reasonCode"], "earlier-run");
}
