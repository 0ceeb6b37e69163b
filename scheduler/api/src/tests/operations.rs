//! Who may start, view and cancel operations, and how a plan is confirmed.

use std::sync::Arc;

use protocol::access::Rights;
use scheduler_admission::json::Fields;
use serde_json::{Value, json};
use statemachine::AgentId;

use super::Client;
use super::namespaces::{member, shop};

fn release(services: &[&str], version: usize) -> Value {
    let container =
        json!({"image": {"name": format!("web:{version}")}, "resources": {"cpus": 0.1, "mem": 32}});
    let template = json!({"containers": [container], "network": {"bridge": {}}});
    json!({"services": services.iter().map(|id| json!({"id": id, "template": template})).collect::<Value>()})
}

fn drain(client: &Client, agent: u32, query: &str) -> String {
    format!("POST drains/{}?{query}", client.harness.cluster().agent_text(AgentId(agent)))
}

#[test]
fn a_drain_follows_its_acl_and_its_confirmed_plan() {
    let mut client = shop();
    client.permissions = Rights::ALL;
    client.apply(&drain(&client, 1, ""), json!({}));
    client.apply("PUT releases/shop/site", release(&["web"], 1));
    let (stop, dry_run) = (json!({"stopServices": true}), drain(&client, 0, "dryRun=true"));
    let (status, rejection) = client.send(&dry_run, json!({}));
    assert!(status == 409 && rejection["message"].text().contains("/shop/site/web"), "{rejection}");
    let plan = client.apply(&dry_run, stop.clone());
    assert!(plan["effects"][0]["text"].text().starts_with("/shop/site/web goes offline"), "{plan}");

    client.apply("PUT releases/shop/site", release(&["web", "api"], 1));
    let confirmation = drain(&client, 0, &format!("plan={}", plan["digest"].text()));
    let before = client.harness.backup();
    assert_eq!(client.send(&confirmation, stop.clone()).0, 412);
    assert_eq!(client.harness.backup(), before);

    let acls = r#"{"permissive": false, "drain_agents": [{"principals": {"values": ["ops"]}, "agents": {"type": "ANY"}}]}"#;
    client.permissions =
        Rights::new(Some(Arc::new(acls.parse().expect("ACLs"))), Some("ops".into()));
    let line = drain(&client, 0, "");
    let (status, rejection) = client.send(&line, json!({}));
    assert!(status == 403 && !rejection.to_string().contains("shop"), "{rejection}");
    assert_eq!(client.send(&line, json!({"stopServices": true, "markGone": true})).0, 403);
    assert_eq!(client.send(&line, stop.clone()), (200, json!({"operation": "2"})));
    let shown = client.get("operations/2");
    assert!(shown["stage"] == "draining" && !shown.to_string().contains("shop"), "{shown}");
    assert_eq!(client.send("POST operations/2/cancel", json!({})).0, 403);

    client.permissions = member("ann", "shop", true);
    assert_eq!(client.send(&line, stop).0, 403);
    assert_eq!(client.send("GET operations/2", Value::Null).0, 404);
    client.permissions = Rights::ALL;
    assert_eq!(client.send("POST operations/2/cancel", json!({})).0, 204);
    assert_eq!(client.get("operations/2")["state"], "cancelled");
    assert!(client.harness.cluster().agents[&AgentId(0)].is_active());
}

#[test]
fn a_release_is_listed_and_cancelled_as_an_operation() {
    let mut client = shop();
    client.apply("PUT releases/shop/site", release(&["web"], 1));
    assert_eq!(client.send("PUT releases/shop/site", release(&["web"], 2)).0, 200);
    let running = client.get("operations")["operations"].take();
    assert!(running.items().len() == 1 && running[0]["id"] == "shop/site@2", "{running}");
    assert_eq!(client.get("operations/shop/site@2")["waits"][0]["code"], "starting");
    let plan = client.get("operations/shop/site@2")["plan"].take();
    assert!(plan["effects"][0]["text"].text().contains("web gets a rolling update"), "{plan}");

    let cancel = "POST operations/shop/site@2/cancel";
    client.permissions = member("bob", "blog", true);
    assert_eq!(client.get("operations?all=true")["operations"], json!([]));
    assert_eq!(client.send(cancel, json!({})).0, 404);
    client.permissions = member("vic", "shop", false);
    assert_eq!(client.get("operations?all=true")["operations"].items().len(), 2);
    assert_eq!(client.send(cancel, json!({})).0, 403);

    client.permissions = member("ann", "shop", true);
    client.apply(cancel, json!({}));
    assert_eq!(client.get("operations/shop/site@2")["state"], "cancelled");
    let service = &client.harness.state().services[&scheduler_core::testing::path("shop/site/web")];
    let running = service.instances.values().map(|instance| service.version_of(instance).at);
    assert!(service.stable < Some(service.current.at) && running.eq(service.stable));
    assert_eq!(client.send(cancel, json!({})).0, 409);
}
