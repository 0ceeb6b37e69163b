//! Tests the maintenance lifecycle.

use protocol::agents::{Hello, to_agent};
use serde_json::{Value, json};

use crate::world;
use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::http::{get, post};
use crate::world::scheduler::{Scheduler, info, operator};

const AGENT_RESOURCES: &str = "cpus:4;mem:1024";

/// Returns the machine of all agents in these tests.
fn machine() -> Value {
    json!({"hostname": "localhost", "ip": "127.0.0.1"})
}

fn schedule(start: u64) -> Value {
    json!({"windows": [{"machine_ids": [machine()],
        "unavailability": {"start": {"nanoseconds": start}, "duration": {"nanoseconds": 60}}}]})
}

async fn read(address: &str, r#type: &str) -> Value {
    let response = operator(address, &json!({ "type": r#type })).await.json();
    response[r#type.to_lowercase()].clone()
}

/// Builds the Hello of an agent on that machine.
fn machine_hello() -> Hello {
    Hello { ip: "127.0.0.1".to_owned(), ..hello(AGENT_RESOURCES) }
}

async fn agent_on_machine(address: &str) -> Agent {
    Agent::connect(address, machine_hello()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frameworks_receive_inverse_offers_before_maintenance() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("first")).await;
    let mut agent = agent_on_machine(&address).await;
    let first = scheduler.offer().await;
    assert_eq!(first["unavailability"], Value::Null);
    let call = json!({"type": "UPDATE_MAINTENANCE_SCHEDULE",
        "update_maintenance_schedule": {"schedule": schedule(7)}});
    assert_eq!(operator(&address, &call).await.status, 200);
    let rescinded = scheduler.expect("RESCIND").await;
    assert_eq!(rescinded["rescind"]["offer_id"], first["id"]);
    let offer = scheduler.offer().await;
    assert_eq!(offer["unavailability"]["start"]["nanoseconds"], 7, "{offer}");
    let event = scheduler.expect("INVERSE_OFFERS").await;
    let inverse = &event["inverse_offers"]["inverse_offers"][0];
    assert_eq!(inverse["agent_id"]["value"], agent.id.as_str(), "{event}");
    assert_eq!(inverse["unavailability"]["duration"]["nanoseconds"], 60, "{event}");
    let listed = read(&address, "GET_FRAMEWORKS").await;
    assert_eq!(listed["frameworks"][0]["inverse_offers"][0]["id"], inverse["id"], "{listed}");
    scheduler
        .accepted(json!({"type": "ACCEPT_INVERSE_OFFERS", "accept_inverse_offers":
            {"inverse_offer_ids": [inverse["id"]], "filters": {"refuse_seconds": 3600.0}}}))
        .await;
    assert_eq!(read(&address, "GET_MAINTENANCE_SCHEDULE").await["schedule"], schedule(7));
    let status = read(&address, "GET_MAINTENANCE_STATUS").await["status"].take();
    let draining = &status["draining_machines"][0];
    assert_eq!(draining["id"], machine(), "{status}");
    assert_eq!(draining["statuses"][0]["status"], "ACCEPT", "{status}");
    assert_eq!(draining["statuses"][0]["framework_id"]["value"], scheduler.framework_id.as_str());

    let call = json!({"type": "START_MAINTENANCE", "start_maintenance": {"machines": [machine()]}});
    assert_eq!(operator(&address, &call).await.status, 200);
    let again = operator(&address, &call).await;
    assert_eq!(again.status, 400, "{}", again.text());
    match agent.next().await {
        Some(to_agent::Message::Refused(refused)) => assert!(refused.shutdown, "{refused:?}"),
        other => panic!("not shut down: {other:?}"),
    }
    let (_, _, refused) = Agent::try_connect(&address, machine_hello()).await;
    match refused {
        Some(to_agent::Message::Refused(refused)) => assert!(refused.shutdown, "{refused:?}"),
        other => panic!("registered while its machine is down: {other:?}"),
    }
    let call = json!({"type": "STOP_MAINTENANCE", "stop_maintenance": {"machines": [machine()]}});
    assert_eq!(operator(&address, &call).await.status, 200);
    assert_eq!(read(&address, "GET_MAINTENANCE_SCHEDULE").await["schedule"], json!({}));
    agent_on_machine(&address).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_classic_maintenance_endpoints_work() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let unplanned = post(&address, "/machine/down", &json!([machine()]).to_string()).await;
    assert_eq!(unplanned.status, 400);
    assert!(unplanned.text().contains("is not part of a maintenance schedule"));
    for path in ["/machine/down", "/machine/up"] {
        let response = post(&address, path, &machine().to_string()).await;
        assert_eq!((response.status, response.text().as_str()), (400, "Expecting a JSON array"));
    }
    let planned = post(&address, "/maintenance/schedule", &schedule(9).to_string()).await;
    assert_eq!(planned.status, 200, "{}", planned.text());
    assert_eq!(get(&address, "/master/maintenance/schedule").await.json(), schedule(9));
    assert_eq!(post(&address, "/machine/up", &json!([machine()]).to_string()).await.status, 400);
    assert_eq!(post(&address, "/machine/down", &json!([machine()]).to_string()).await.status, 200);
    let status = get(&address, "/maintenance/status").await.json();
    assert_eq!(status["down_machines"], json!([machine()]), "{status}");
    assert_eq!(post(&address, "/maintenance/status", "").await.status, 405);
    assert_eq!(post(&address, "/machine/up", &json!([machine()]).to_string()).await.status, 200);
    assert_eq!(get(&address, "/maintenance/schedule").await.json(), json!({}));
}

/// Concurrent operators do not overwrite each other's changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_if_match_fails_the_update() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let tag = async |path: &str| {
        let response = get(&address, path).await;
        response.header("etag").expect("a tag").to_owned()
    };
    let replace = async |path: &str, tag: &str, body: &Value| {
        let headers = [("content-type", "application/json"), ("if-match", tag)];
        let request = world::http::request("POST", path, &headers, body.to_string());
        world::http::send(&address, request).await.status
    };
    let etag = tag("/maintenance/schedule").await;
    let by_call = operator(&address, &json!({"type": "GET_MAINTENANCE_SCHEDULE"})).await;
    assert_eq!(by_call.header("etag"), Some(&*etag));
    assert_eq!(replace("/maintenance/schedule", &etag, &schedule(7)).await, 200);
    let late = json!({"type": "UPDATE_MAINTENANCE_SCHEDULE",
        "update_maintenance_schedule": {"schedule": schedule(8)}});
    assert_eq!(replace("/api/v1", &etag, &late).await, 412);
    assert_eq!(replace("/api/v1", &tag("/maintenance/schedule").await, &late).await, 200);

    let quota = json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [
        {"role": "a", "limits": {"cpus": {"value": 1}}}]}});
    let etag = tag("/quota").await;
    assert_eq!(replace("/api/v1", &etag, &quota).await, 200);
    assert_eq!(replace("/api/v1", &etag, &quota).await, 412);
    let weights = json!({"type": "UPDATE_WEIGHTS",
        "update_weights": {"weight_infos": [{"role": "a", "weight": 2}]}});
    assert_eq!(replace("/api/v1", &etag, &weights).await, 400, "weights have no tag");
}
