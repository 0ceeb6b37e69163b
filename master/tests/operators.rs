//! Tests the operator API and the classic endpoints.

use protocol::v1::TaskState;
use serde_json::{Value, json};

use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::http::{get, request, send};
use crate::world::scheduler::{Scheduler, info, operator};

const AGENT_RESOURCES: &str = "cpus:4;mem:1024;disk:100;ports:[31000-32000];cpus(db):1";
const DOMAIN: &str = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#;

/// Connects an agent that has a fault domain.
async fn agent_with_domain(address: &str) -> Agent {
    let mut hello = hello(AGENT_RESOURCES);
    if let Some(info) = &mut hello.info {
        info.domain = protocol::domain::parse(DOMAIN).ok();
    }
    Agent::connect(address, hello).await
}

fn check_keys(value: &Value, keys: &str) {
    for key in keys.split_whitespace() {
        assert!(value.get(key).is_some(), "{key} is not in {value}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_has_every_key() {
    let cluster = Cluster::start_with(1, &["--cluster=test", "--domain", DOMAIN]).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("first")).await;
    let mut agent = agent_with_domain(&address).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t").await;
    agent.launch().await;
    let state = get(&address, "/state").await.json();
    check_keys(
        &state,
        "version git_sha git_branch git_tag build_date build_time build_user start_time
        elected_time id pid hostname capabilities activated_slaves deactivated_slaves
        unreachable_slaves domain leader leader_info cluster log_dir external_log_file flags slaves
        recovered_slaves frameworks completed_frameworks orphan_tasks unregistered_frameworks",
    );
    assert_eq!(state["cluster"], "test");
    assert_eq!(state["domain"]["fault_domain"]["zone"]["name"], "eu-1");
    assert_eq!(state["activated_slaves"].as_f64(), Some(1.0));
    for empty in ["orphan_tasks", "unregistered_frameworks"] {
        assert_eq!(state[empty], json!([]), "{empty}");
    }
    let slave = &state["slaves"][0];
    check_keys(
        slave,
        "id hostname port attributes pid registered_time resources used_resources
        offered_resources reserved_resources unreserved_resources active deactivated version
        capabilities domain",
    );
    let used = json!({"cpus": 1.0, "mem": 64.0, "disk": 0.0, "gpus": 0.0});
    assert_eq!(slave["used_resources"], used);
    assert_eq!(slave["resources"]["cpus"], 5.0);
    assert_eq!(slave["resources"]["ports"], "[31000-32000]");
    assert_eq!(slave["reserved_resources"]["db"]["cpus"], 1.0);
    assert_eq!(slave["unreserved_resources"]["cpus"], 4.0);
    let full = get(&address, "/slaves").await.json()["slaves"][0].take();
    check_keys(
        &full,
        "reserved_resources_full unreserved_resources_full used_resources_full
        offered_resources_full",
    );
    assert_eq!(full["used_resources_full"][0]["role"], "*", "{full}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_is_shown_with_its_limits_labels_and_health() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("first")).await;
    let mut agent = Agent::connect(&address, hello(AGENT_RESOURCES)).await;
    let offer = scheduler.offer().await;
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "command": {"value": "true", "user": "someone"},
        "resources": [scalar("cpus", 1.0), scalar("mem", 64.0)],
        "limits": {"cpus": {"value": 2.5}},
        "labels": {"labels": [{"key": "k", "value": "v"}]},
        "discovery": {"visibility": "CLUSTER", "name": "d"},
        "health_check": {"type": "TCP", "tcp": {"port": 80}},
        "container": {"type": "MESOS"},
    });
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    let launch = agent.launch().await;
    agent.report(&launch, TaskState::TaskRunning).await;
    scheduler.update().await;
    let tasks = get(&address, "/tasks").await.json();
    let listed = &tasks["tasks"][0];
    assert_eq!(listed["limits"], json!({"cpus": 2.5}), "{listed}");
    assert_eq!(listed["labels"], json!([{"key": "k", "value": "v"}]));
    assert_eq!((&listed["user"], &listed["role"]), (&json!("someone"), &json!("test")));
    check_keys(listed, "discovery container health_check statuses");
    assert_eq!(listed["statuses"][0]["state"], "TASK_RUNNING");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_tear_down_frameworks() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let classic = async |id: &str| {
        let body = format!("frameworkId={id}");
        let response = send(&address, request("POST", "/teardown", &[], body)).await;
        (response.status, response.text())
    };
    let call = async |id: &str| {
        let call = json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": id}}});
        let response = operator(&address, &call).await;
        (response.status, response.text())
    };
    let unknown = (400, "No framework found with specified ID".to_owned());
    assert_eq!((classic("x").await, call("x").await), (unknown.clone(), unknown.clone()));
    let mut first = Scheduler::subscribe(&address, info("first")).await;
    assert_eq!(classic(&first.framework_id).await, (200, String::new()));
    assert_eq!(classic(&first.framework_id).await, unknown, "it has terminated");
    let mut second = Scheduler::subscribe(&address, info("second")).await;
    assert_eq!(call(&second.framework_id).await, (200, String::new()));
    for scheduler in [&mut first, &mut second] {
        while let Some(event) = scheduler.next().await {
            assert_ne!(event["type"], "ERROR", "the stream ends without an error: {event}");
        }
    }
}

/// Read-only endpoints accept any method, except `/maintenance/status`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_endpoints_accept_any_method() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    for path in ["/frameworks", "/slaves", "/state-summary", "/roles", "/state", "/tasks"] {
        let full = get(&address, path).await.json();
        for method in ["POST", "PUT", "DELETE"] {
            let response = send(&address, request(method, path, &[], "nonsense")).await;
            assert_eq!(response.status, 200, "{method} {path}");
            assert_eq!(response.json(), full, "{method} {path}");
        }
    }
    let refused = send(&address, request("POST", "/maintenance/status", &[], "")).await;
    assert_eq!((refused.status, refused.header("allow")), (405, Some("GET")));
}

/// A read returns a response of its own type, and a write returns an empty body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_have_the_type_of_their_call() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    for name in [
        "GET_HEALTH",
        "GET_FLAGS",
        "GET_VERSION",
        "GET_LOGGING_LEVEL",
        "GET_STATE",
        "GET_AGENTS",
        "GET_FRAMEWORKS",
        "GET_EXECUTORS",
        "GET_OPERATIONS",
        "GET_TASKS",
        "GET_ROLES",
        "GET_WEIGHTS",
        "GET_MASTER",
        "GET_QUOTA",
        "GET_MAINTENANCE_STATUS",
        "GET_MAINTENANCE_SCHEDULE",
    ] {
        let response = operator(&address, &json!({ "type": name })).await;
        assert_eq!(response.status, 200, "{name}");
        let response = response.json();
        assert_eq!(response["type"], name);
        assert!(response[name.to_lowercase()].is_object(), "{response}");
    }
    let metrics = operator(&address, &json!({"type": "GET_METRICS", "get_metrics": {}})).await;
    assert!(metrics.json()["get_metrics"]["metrics"].is_array());
    let weigh = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": []}});
    let plan = json!({"type": "UPDATE_MAINTENANCE_SCHEDULE",
        "update_maintenance_schedule": {"schedule": {}}});
    for call in [weigh, plan] {
        let response = operator(&address, &call).await;
        assert_eq!((response.status, response.text().as_str()), (200, ""), "{call}");
        assert_eq!(response.header("content-length"), Some("0"));
    }
}

/// Unlike in Mesos, all calls reject invalid resources with the same message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_resources_are_rejected_consistently() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let agent = Agent::connect(&address, hello(AGENT_RESOURCES)).await;
    let bad = json!([{"name": "disk", "type": "SCALAR", "scalar": {"value": -1.0}}]);
    let mut texts = Vec::new();
    for (name, part) in [
        ("RESERVE_RESOURCES", "resources"),
        ("UNRESERVE_RESOURCES", "resources"),
        ("CREATE_VOLUMES", "volumes"),
        ("DESTROY_VOLUMES", "volumes"),
    ] {
        let call = json!({"agent_id": {"value": agent.id}, part: bad});
        let response = operator(&address, &json!({"type": name, name.to_lowercase(): call})).await;
        assert_eq!(response.status, 400, "{name}");
        let text = response.text();
        let (_, cause) = text.split_once(": ").expect("an operation and a cause");
        texts.push(cause.to_owned());
    }
    assert!(texts.iter().all(|text| *text == texts[0] && text.contains("disk")), "{texts:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn get_master_describes_the_leader() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let listed = operator(&address, &json!({"type": "GET_MASTER"})).await.json();
    let master = &listed["get_master"];
    let info = &master["master_info"];
    let (host, port) = address.rsplit_once(':').expect("host:port");
    assert_eq!((&info["hostname"], &info["port"].to_string()), (&json!(host), &port.to_owned()));
    for time in ["start_time", "elected_time"] {
        assert!(master[time].is_f64(), "{listed}");
    }
    assert!(master["elected_time"].as_f64() >= master["start_time"].as_f64(), "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_oldest_subscriber_is_closed_at_the_limit() {
    let flag = "--max_operator_event_stream_subscribers=2";
    let cluster = Cluster::start_with(1, &[flag]).await;
    let address = cluster.leader().await;
    let mut watchers = Vec::new();
    for _ in 0..3 {
        watchers.push(Scheduler::watch(&address).await);
    }
    let mut oldest = watchers.remove(0);
    while oldest.next().await.is_some() {}
    let _framework = Scheduler::subscribe(&address, info("seen")).await;
    for mut watcher in watchers {
        watcher.expect("FRAMEWORK_ADDED").await;
    }
}

/// A master serves its configured log and no other file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_serves_its_log() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(log.path(), "0123456789").expect("written");
    let flag = format!("--external_log_file={}", log.path().display());
    let cluster = Cluster::start_with(1, &[&flag]).await;
    let address = cluster.leader().await;
    for prefix in ["", "/master"] {
        let listed = get(&address, &format!("{prefix}/files/debug")).await.json();
        assert_eq!(listed, json!({"/master/log": log.path().display().to_string()}));
    }
    let check = async |query: &str, status: u16, expected: &str| {
        let response = get(&address, &format!("/files/{query}")).await;
        assert_eq!((response.status, response.text()), (status, expected.to_owned()), "{query}");
    };
    let log_name = "path=/master/log";
    check(&format!("read?{log_name}"), 200, r#"{"data":"","offset":10}"#).await;
    check(&format!("read?{log_name}&offset=8"), 200, r#"{"data":"89","offset":8}"#).await;
    let wrapped = r#"f({"data":"0","offset":0})"#;
    check(&format!("read?{log_name}&offset=0&length=1&jsonp=f"), 200, wrapped).await;
    check(&format!("download?{log_name}"), 200, "0123456789").await;
    check(&format!("browse?{log_name}"), 404, "").await;
    check("read", 400, "Expecting 'path=value' in query.").await;
    check("read?path=/etc/passwd&offset=0", 404, "").await;
    check("download?path=/master/log/../x", 404, "").await;
    let call = json!({"type": "READ_FILE", "read_file": {"path": "/master/log", "offset": 7}});
    let read = operator(&address, &call).await.json();
    assert_eq!(read["read_file"], json!({"size": 10, "data": "Nzg5"}));
    let call = json!({"type": "LIST_FILES", "list_files": {"path": "/"}});
    assert_eq!(operator(&address, &call).await.status, 404);
    assert_eq!(get(&address, "/state").await.json()["external_log_file"], flag[20..]);
}
