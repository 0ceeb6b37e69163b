//! Tests redirects and failover with three masters.

use std::time::Instant;

use protocol::agents::{Hello, to_agent};
use protocol::quorum::{ChangeRequest, ShowRequest, change_request};
use protocol::rpc;
use protocol::v1::TaskState;
use serde_json::json;
use tonic::Code;

use crate::world::agent::{Agent, hello, report};
use crate::world::http::{HttpResponse, get, post, request, send};
use crate::world::scheduler::{Scheduler, info};
use crate::world::{Cluster, DEADLINE, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_redirect_clients_to_the_leader() {
    // The masters' public host name differs from their quorum address.
    let cluster = Cluster::start_with(3, &["--hostname=localhost"]).await;
    let address = cluster.leader().await;
    let leader = address.replace("127.0.0.1", "localhost");
    assert_ne!(leader, address);
    for follower in cluster.masters.iter().map(|it| &it.address).filter(|it| **it != address) {
        let location = |path: &'static str| {
            let follower = follower.clone();
            async move {
                let response = get(&follower, path).await;
                (response.status, response.header("location").map(str::to_owned))
            }
        };
        let knows = || async { location("/redirect").await == (307, Some(format!("//{leader}"))) };
        eventually("the follower to know the leader", knows).await;
        assert_eq!(location("/state?x=1").await, (307, Some(format!("//{leader}/state?x=1"))));
        let path = "/master/api/v1/scheduler";
        assert_eq!(location(path).await, (307, Some(format!("//{leader}{path}"))));
        for path in ["/health", "/version", "/flags", "/metrics/snapshot", "/metrics"] {
            assert_eq!(location(path).await, (200, None), "{path}");
        }
        // A read that a follower serves names the real leader.
        let state = get_from(follower, "/state", "1").await.json();
        assert_eq!(state["leader"], format!("master@{address}"));
        assert_eq!(state["leader_info"]["hostname"], "localhost");
        let headers = [("content-type", "application/json"), ("mesolith-min-index", "1")];
        let get_master = request("POST", "/api/v1", &headers, r#"{"type":"GET_MASTER"}"#);
        let received = &send(follower, get_master).await.json()["get_master"]["master_info"];
        assert_eq!(received["pid"], state["leader"]);
        let (_, _, first) = Agent::try_connect(follower, hello("cpus:1")).await;
        let Some(to_agent::Message::NotLeader(elsewhere)) = first else { panic!("{first:?}") };
        assert_eq!(elsewhere.leader, address);
        assert_eq!(elsewhere.masters.len(), 3);
    }
}

/// Sends a GET with `Mesolith-Min-Index`.
async fn get_from(address: &str, path: &str, min_index: &str) -> HttpResponse {
    let headers = [("mesolith-min-index", min_index), ("mesolith-wait", "30secs")];
    send(address, request("GET", path, &headers, "")).await
}

fn index(response: &HttpResponse) -> u64 {
    let index = response.header("mesolith-index").and_then(|index| index.parse().ok());
    index.unwrap_or_else(|| panic!("no index: {response:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_master_serves_reads_with_a_minimum_index() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for weight in [2.0, 3.0, 4.0] {
        let weights = json!([{"role": "eng", "weight": weight}]);
        let update = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": weights}});
        let update = update.to_string();
        let written = post(&leader, "/api/v1", &update).await;
        assert_eq!(written.status, 200, "{}", written.text());
        let min = index(&written).to_string();
        for master in cluster.masters.iter().map(|it| &it.address) {
            let response = get_from(master, "/weights", &min).await;
            assert_eq!((response.status, response.json()), (200, weights.clone()), "at {master}");
            assert!(index(&response) >= index(&written), "at {master}");
            let headers = [("content-type", "application/json"), ("mesolith-min-index", &*min)];
            let read = request("POST", "/api/v1", &headers, r#"{"type":"GET_WEIGHTS"}"#);
            let response = send(master, read).await;
            let found = &response.json()["get_weights"]["weight_infos"][0]["weight"];
            assert_eq!(found, weight, "at {master}");
            let write = send(master, request("POST", "/api/v1", &headers, update.clone())).await;
            assert_eq!(write.status, if *master == leader { 200 } else { 307 }, "at {master}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_read_carries_its_index() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let paths = [
        "/state",
        "/state-summary",
        "/slaves",
        "/frameworks",
        "/tasks",
        "/roles",
        "/quota",
        "/weights",
        "/maintenance/schedule",
        "/maintenance/status",
        "/metrics/snapshot",
        "/version",
    ];
    for master in cluster.masters.iter().map(|it| &it.address) {
        for path in paths {
            let response = get_from(master, path, "1").await;
            assert_eq!(response.status, 200, "{path} at {master}");
            assert!(index(&response) >= 1, "{path} at {master}");
        }
        assert_eq!(get_from(master, "/state", "soon").await.status, 400);
        let never = u64::MAX.to_string();
        let headers = [("mesolith-min-index", never.as_str()), ("mesolith-wait", "0secs")];
        let response = send(master, request("GET", "/state", &headers, "")).await;
        assert_eq!(response.status, 503);
        assert!(response.text().contains(&never), "{}", response.text());
    }
    assert_eq!(get(&leader, "/state").await.status, 200, "the leader needs no index");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_and_updates_survive_failover() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&first, info("survivor")).await;
    let mut agent = Agent::connect(&first, hello("cpus:4;mem:1024")).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t1").await;
    let launch = agent.launch().await;
    agent.report(&launch, TaskState::TaskRunning).await;
    let received = scheduler.update().await;

    cluster.stop(&first).await;
    while scheduler.next().await.is_some() {}
    let second = cluster.leader().await;
    assert_ne!(first, second);

    let mut back = info("survivor");
    back["id"] = json!({"value": scheduler.framework_id});
    let mut scheduler = Scheduler::subscribe(&second, back).await;
    let again = scheduler.update().await;
    assert_eq!(again["uuid"], received["uuid"], "what is unacknowledged is resent");
    let hello = Hello {
        cluster_id: agent.welcome.cluster_id.clone(),
        agent_id: agent.id.clone(),
        tasks: vec![report(&launch, TaskState::TaskRunning)],
        last_launch_index: launch.index,
        ..hello("cpus:4;mem:1024")
    };
    let mut returned = Agent::connect(&second, hello).await;
    assert_eq!(returned.id, agent.id);
    assert!(returned.welcome.term > agent.welcome.term);

    scheduler.acknowledge(&again).await;
    let acknowledged = returned.next().await;
    assert!(matches!(acknowledged, Some(to_agent::Message::Acknowledge(_))), "{acknowledged:?}");
    scheduler.accepted(json!({"type": "RECONCILE", "reconcile": {"tasks": []}})).await;
    let response = scheduler.update().await;
    assert_eq!(
        (&response["state"], &response["task_id"]["value"]),
        (&json!("TASK_RUNNING"), &json!("t1"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undelivered_launch_is_resent_after_failover() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&first, info("patient")).await;
    let agent = Agent::connect(&first, hello("cpus:4;mem:1024")).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t1").await;
    cluster.stop(&first).await;

    let second = cluster.leader().await;
    let hello = Hello {
        cluster_id: agent.welcome.cluster_id.clone(),
        agent_id: agent.id.clone(),
        ..hello("cpus:4;mem:1024")
    };
    let mut agent = Agent::connect(&second, hello).await;
    let launch = agent.launch().await;
    assert_eq!(launch.task.expect("a task").task_id.value, "t1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_master_is_rejected_until_it_is_replaced() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let lost = cluster.masters.iter().map(|it| it.address.clone()).find(|it| *it != leader);
    let lost = lost.expect("a follower");
    let quorum = |leader: &str| {
        rpc::quorum_client(
            rpc::channel(leader, &rpc::ConnectOptions::default()).expect("an address"),
        )
    };
    let status = quorum(&leader).show(ShowRequest {}).await.expect("a response").into_inner();
    let node_id = status.members.iter().find(|it| it.address == lost).expect("a member").node_id;
    cluster.stop(&lost).await;

    let refused = cluster.start_blank(&lost, &[]).await.end().await;
    let text = refused.expect_err("it has lost its Raft state").to_string();
    assert!(text.contains("--join") && text.contains(&status.cluster_id), "{text}");

    let _joining = cluster.start_blank(&lost, &["--join"]).await;
    let replace = ChangeRequest {
        kind: change_request::Kind::Replace as i32,
        address: lost.clone(),
        node_id,
    };
    // On a busy machine the two remaining masters may miss a heartbeat, so the change is retried.
    let deadline = Instant::now() + DEADLINE;
    let changed = loop {
        match quorum(&cluster.leader().await).change(replace.clone()).await {
            Err(status) if status.code() == Code::Aborted && Instant::now() < deadline => {}
            changed => break changed.expect("replaced").into_inner(),
        }
    };
    let members = changed.status.expect("a status").members;
    assert!(members.iter().any(|it| it.address == lost && it.node_id > 3), "{members:?}");
    assert!(members.iter().all(|it| it.node_id != node_id), "{members:?}");
    let follows = || async { get(&lost, "/state").await.status == 307 };
    eventually("the new member to follow", follows).await;
}

/// A retry after a lost response is applied once, even by another leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_with_an_idempotency_key_is_applied_once() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let agent = Agent::connect(&leader, hello("cpus:4;mem:1024")).await;
    let scheduler = Scheduler::subscribe(&leader, info("first")).await;
    let framework = json!({"framework_id": {"value": scheduler.framework_id}});
    let reserved = json!({"name": "cpus", "type": "SCALAR", "scalar": {"value": 1},
        "reservations": [{"type": "DYNAMIC", "role": "db"}]});
    let reserve = json!({"agent_id": {"value": agent.id}, "resources": [reserved]});
    let reserve = json!({"type": "RESERVE_RESOURCES", "reserve_resources": reserve}).to_string();
    let teardown = json!({"type": "TEARDOWN", "teardown": framework}).to_string();
    let deadline = Instant::now() + DEADLINE;
    let call_with_key = async |cluster: &Cluster, key: &str, body: &str| loop {
        let headers = [("content-type", "application/json"), ("idempotency-key", key)];
        let call = request("POST", "/api/v1", &headers, body.to_owned());
        let response = send(&cluster.leader().await, call).await;
        // On a busy machine, leadership can change spontaneously.
        if ![307, 503].contains(&response.status) || Instant::now() > deadline {
            break (response.status, response.header("mesolith-operation").map(str::to_owned));
        }
    };
    let first = call_with_key(&cluster, "a", &reserve).await;
    assert_eq!((first.0, first.1.is_some()), (202, true));
    assert_eq!(call_with_key(&cluster, "a", &reserve).await, first);
    assert_eq!(call_with_key(&cluster, "b", &teardown).await.0, 200);
    cluster.stop(&leader).await;
    assert_eq!(call_with_key(&cluster, "a", &reserve).await, first, "at another leader");
    assert_eq!(call_with_key(&cluster, "b", &teardown).await.0, 200, "this call removed it");
    assert_eq!(call_with_key(&cluster, "c", &teardown).await.0, 400, "another key is another call");
    let leader = cluster.leader().await;
    let agents = post(&leader, "/api/v1", r#"{"type":"GET_AGENTS"}"#).await.json();
    let awaited = &agents["get_agents"]["recovered_agents"][0]["resources"];
    let of_db = |it: &&serde_json::Value| it["reservations"][0]["role"] == "db";
    let held: Vec<_> = awaited.as_array().expect("resources").iter().filter(of_db).collect();
    assert_eq!(held.len(), 1, "{agents}");
    assert_eq!(held[0]["scalar"]["value"], 1.0, "{agents}");
}
