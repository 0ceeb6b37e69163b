//! What the APIs show of lost agents, failed updates and drains, and the settings that a file leaves alone.

use protocol::access::Rights;
use scheduler_admission::json::Fields;
use scheduler_core::services::RECONNECT_GRACE_MS;
use serde_json::{Value, json};
use statemachine::AgentId;
use statemachine::agent::{Cause, Disconnect};

use super::Client;
use super::typed::service;
use crate::Api;

fn disconnect(client: &mut Client, agent: AgentId, cause: Cause) {
    let session = client.harness.cluster().agents[&agent].session().expect("connected");
    client.harness.call(Disconnect { agent, session, cause });
}

fn states(list: &Value) -> Vec<&str> {
    let mut states: Vec<&str> = list.items().iter().map(|it| it["state"].text()).collect();
    states.sort_unstable();
    states
}

#[test]
fn marathon_lists_an_instance_out_of_contact_as_running_only_if_no_other_serves() {
    let mut client = Client::new(Api::Marathon);
    client.apply("PUT /apps/web", json!({"cmd": "serve", "instances": 2}));
    disconnect(&mut client, AgentId(0), Cause::Closed);
    client.harness.pass_ms(RECONNECT_GRACE_MS);
    assert_eq!(
        states(&client.get("/apps/web/tasks")["tasks"]),
        ["TASK_RUNNING", "TASK_UNREACHABLE"]
    );
    disconnect(&mut client, AgentId(1), Cause::Silent);
    assert_eq!(states(&client.get("/apps/web/tasks")["tasks"]), ["TASK_RUNNING"; 2]);
    client.api = Api::Workloads;
    let shown = client.get("/services/web");
    assert_eq!(
        (shown["state"].text(), states(&shown["instances"])),
        ("down", vec!["disconnected", "unreachable"])
    );
}

#[test]
fn a_failed_update_is_not_healthy_and_names_its_task() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /marathon/apps/web", json!({"cmd": "old", "instances": 2}));
    let checks = json!([{"protocol": "MESOS_TCP"}]);
    let broken = json!({"cmd": "new", "healthChecks": checks, "mesolith": {"deadlineSeconds": 3}});
    client.apply("PUT /marathon/apps/web", broken);
    let shown = client.get("/services/web");
    let summary = ["state", "desired", "serving", "updated"].map(|it| shown[it].clone());
    assert_eq!(summary, [json!("failed"), json!(2), json!(2), json!(0)]);
    assert_eq!(shown["lastFailure"]["version"], shown["version"]);
    client.apply("POST /services/web/rollback", Value::Null);
    assert_eq!(client.get("/services/web")["state"], "healthy");
}

#[test]
fn a_drain_lists_only_visible_workloads_and_a_group_is_deleted() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", service("shop/web", "serve"));
    let agent = client.get("/services/shop/web")["instances"][0]["agentId"].text().to_owned();
    let listed = client.get(&format!("/drains/{agent}"));
    assert_eq!(
        (&listed["workloads"][0]["name"], &listed["workloads"][0]["treatment"]),
        (&json!("/shop/web"), &json!("replace"))
    );
    assert_eq!(client.send("GET /drains/none", Value::Null).0, 404);

    let acls = std::sync::Arc::new(r#"{"permissive": false}"#.parse().expect("valid"));
    client.permissions = Rights::new(Some(acls), Some("guest".into()));
    assert_eq!(
        client.get(&format!("/drains/{agent}")),
        json!({"workloads": [], "waits": [], "operation": null})
    );
    assert_eq!(client.send("DELETE /groups/shop", Value::Null).0, 403);
    client.permissions = Rights::ALL;
    client.apply("DELETE /groups/shop", Value::Null);
    assert_eq!(client.get("/services"), json!({"services": []}));
}

#[test]
fn a_file_that_does_not_mention_a_suspension_keeps_it() {
    let mut client = Client::new(Api::Workloads);
    let job = json!({"name": "a", "command": "true"});
    client.apply("PUT /chronos/jobs", job.clone());
    client.apply("POST /jobs/a/suspend", Value::Null);
    client.apply("PUT /chronos/jobs", job);
    assert!(client.harness.state().jobs["a"].spec.is_suspended);
    client.apply("PUT /chronos/jobs", json!({"name": "a", "command": "true", "disabled": false}));
    assert!(!client.harness.state().jobs["a"].spec.is_suspended);
}

#[test]
fn existing_services_run_as_nobody_once_root_is_forbidden() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", service("web", "one"));
    let user =
        |it: &Client| it.operation("web")["launch"]["task_infos"][0]["command"]["user"].clone();
    assert_eq!(user(&client), Value::Null);
    client.harness.host.world.settings.root_submissions = false;
    assert_eq!(user(&client), "nobody");
    client.apply("PUT /services", service("other", "two"));
}
