//! Compares the state endpoints with recordings from Mesos, and checks that they mask secrets.

use protocol::v1::TaskState;
use serde_json::{Value, json};

use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::http::get;
use crate::world::scheduler::{Scheduler, info, operator};

/// Asserts that every recorded key exists with the same type, and that no recorded list is
/// empty.
fn check_shape(path: &str, golden: &Value, ours: &Value) {
    match (golden, ours) {
        (Value::Object(golden), Value::Object(ours)) => {
            for (key, value) in golden {
                let found = ours.get(key).unwrap_or_else(|| panic!("{path} lacks {key}"));
                check_shape(&format!("{path}.{key}"), value, found);
            }
        }
        (Value::Array(golden), Value::Array(ours)) => {
            if let Some(golden) = golden.first() {
                let ours = ours.first().unwrap_or_else(|| panic!("{path} is empty"));
                check_shape(&format!("{path}[0]"), golden, ours);
            }
        }
        (golden, ours) => assert_eq!(
            std::mem::discriminant(golden),
            std::mem::discriminant(ours),
            "{path}: {golden} against {ours}"
        ),
    }
}

#[test]
#[should_panic(expected = "state.tasks is empty")]
fn an_empty_array_does_not_match_recorded_entries() {
    check_shape("state", &json!({"tasks": [{}]}), &json!({"tasks": []}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_have_the_shape_of_mesos_recordings() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let completed = Scheduler::subscribe(&address, info("completed")).await;
    completed.accepted(json!({"type": "TEARDOWN"})).await;
    let mut scheduler = Scheduler::subscribe(&address, info("viewed")).await;
    let mut agent = Agent::connect(&address, hello("cpus:4;mem:1024;disk:100;ports:[1-9]")).await;
    for (task, state) in [("t0", TaskState::TaskFinished), ("t1", TaskState::TaskRunning)] {
        let offer = scheduler.offer().await;
        scheduler.launch(&offer, task).await;
        let launch = agent.launch().await;
        agent.report(&launch, state).await;
        let status = scheduler.update().await;
        scheduler.acknowledge(&status).await;
        agent.next().await.expect("the acknowledgement");
    }
    let classic = ["state", "slaves", "frameworks", "tasks", "roles", "state-summary"];
    let calls = [
        "GET_STATE",
        "GET_AGENTS",
        "GET_FRAMEWORKS",
        "GET_TASKS",
        "GET_EXECUTORS",
        "GET_ROLES",
        "GET_MASTER",
    ];
    for name in classic.into_iter().chain(calls) {
        let path = format!("{}/tests/golden/{name}.json", env!("CARGO_MANIFEST_DIR"));
        let golden =
            serde_json::from_slice(&std::fs::read(path).expect("a recording")).expect("JSON");
        check_shape(name, &golden, &view(&address, name).await);
    }
    let capabilities =
        &view(&address, "GET_MASTER").await["get_master"]["master_info"]["capabilities"];
    assert_eq!(*capabilities, json!([{"type": "AGENT_UPDATE"}, {"type": "AGENT_DRAINING"}, {}]));
}

/// Fetches a classic endpoint or the response to an operator call.
async fn view(address: &str, name: &str) -> Value {
    let response = if name.starts_with("GET_") {
        operator(address, &json!({"type": name})).await
    } else {
        get(address, &format!("/master/{name}")).await
    };
    assert_eq!(response.status, 200, "{name}: {}", response.text());
    assert_eq!(response.header("content-type"), Some("application/json"));
    response.json()
}

fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

async fn launch_each(scheduler: &Scheduler, offer: &Value, tasks: impl IntoIterator<Item = Value>) {
    let launch = |task| json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let operations: Vec<_> = tasks.into_iter().map(launch).collect();
    let accept = json!({"offer_ids": [offer["id"]], "operations": operations});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_reach_the_agent_but_not_operators() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut events = Scheduler::watch(&address).await;
    let mut scheduler = Scheduler::subscribe(&address, info("secretive")).await;
    let mut agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
    let offer = scheduler.offer().await;
    let secret = json!({"type": "VALUE", "value": {"data": "hush"}});
    let command = json!({"value": "true", "uris": [{"value": "http://me:hush@localhost/a"}],
        "environment": {"variables": [{"name": "A", "type": "SECRET", "secret": secret}]}});
    let resources = [scalar("cpus", 1.0), scalar("mem", 64.0)];
    let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "resources": resources, "health_check": {"type": "COMMAND", "command": command},
        "executor": {"executor_id": {"value": "e"}, "command": command, "resources": resources}});
    launch_each(&scheduler, &offer, [task]).await;
    let launched = json!(agent.launch().await.task).to_string();
    assert!(launched.contains("me:hush@") && !launched.contains("***"), "{launched}");
    let mut views = vec![events.expect("TASK_ADDED").await];
    for name in ["state", "frameworks", "tasks", "GET_STATE", "GET_TASKS", "GET_EXECUTORS"] {
        views.push(view(&address, name).await);
    }
    for text in views.iter().map(Value::to_string) {
        assert!(text.contains("me:***@") && !text.contains("hush"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_thousand_launches_are_accepted_and_listed() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("many")).await;
    let _agent = Agent::connect(&address, hello("cpus:5000;mem:1024")).await;
    let offer = scheduler.offer().await;
    let task = |number: u32| {
        json!({"name": "t", "task_id": {"value": number.to_string()}, "agent_id": offer["agent_id"],
            "command": {"value": "true"}, "resources": [scalar("cpus", 1.0)]})
    };
    launch_each(&scheduler, &offer, (0..5000).map(task)).await;
    let listed = view(&address, "tasks?order=asc&limit=-1").await;
    assert_eq!(listed["tasks"].as_array().map(Vec::len), Some(5000));
}
