//! Tests of the agent's metrics and log.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;

use axum::response::IntoResponse;
use http::StatusCode;
use protocol::agents::{FrameworkMessage, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::json;

use crate::executor_volumes::volume;
use crate::support::cgroups::is_available;
use crate::support::executor::{call, connect, custom, send_update, update};
use crate::support::http::{get, post};
use crate::support::outcome::{launch_error, output_of, with_uri};
use crate::support::server::Server;
use crate::support::{AgentProcess, FRAMEWORK, connected, poll, session, task};

/// Returns the metrics from `GET_METRICS`.
fn get_metrics(agent: &AgentProcess) -> BTreeMap<String, f64> {
    let call = json!({ "type": "GET_METRICS", "get_metrics": {} });
    let response = post(agent.port, "/api/v1", &call).json();
    let metrics = response["get_metrics"]["metrics"].as_array().expect("a list").iter();
    let read = |it: &serde_json::Value| Some((it["name"].as_str()?.into(), it["value"].as_f64()?));
    metrics.map(|metric| read(metric).expect("a name and a number")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_tasks_and_fetches() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let server = Server::start("127.0.0.1", |request| match &*request.path {
        "/file" => vec![b'x'; 5000].into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    })
    .await;
    let (master, agent) = connected(work.path(), &["--fetcher_cache_size=1MB"]).await;
    for id in ["first", "second", "third"] {
        let mut fetches = with_uri(id, "wc -c < file", &format!("http://{}/file", server.address));
        fetches.command.as_mut().expect("a command").uris[0].cache = Some(true);
        assert_eq!(output_of(&master, work.path(), fetches).await, "5000\n");
    }
    assert_eq!(server.take_requests().len(), 1, "the others have it from the cache");
    launch_error(&master, with_uri("fails", "true", &format!("http://{}/moon", server.address)))
        .await;
    for id in ["killed", "runs"] {
        master.launch(task(id, "sleep 1000")).await;
        master.wait_state(id, TaskRunning).await;
    }
    master.kill("killed", None).await;
    master.wait_state("killed", TaskKilled).await;
    let used = || get_metrics(&agent)["slave/mem_used"];
    poll("removal of all executors but one", || (used() <= 64.0).then_some(()));
    let (get_metrics, snapshot) =
        (get_metrics(&agent), get(agent.port, "/metrics/snapshot").json());
    let prometheus = get(agent.port, "/metrics").text();
    for (name, value) in [
        ("containerizer/fetcher/cache_size_total_bytes", 1_048_576.0),
        ("containerizer/fetcher/cache_size_used_bytes", 5000.0),
        ("containerizer/fetcher/task_fetches_succeeded", 3.0),
        ("containerizer/fetcher/task_fetches_failed", 1.0),
        ("slave/container_launch_errors", 1.0),
        ("slave/executors_terminated", 5.0),
        ("slave/tasks_finished", 3.0),
        ("slave/tasks_failed", 1.0),
        ("slave/tasks_killed", 1.0),
        ("slave/tasks_running", 1.0),
        ("slave/executors_running", 1.0),
        ("slave/mem_total", 4096.0),
        ("slave/mem_used", 64.0),
    ] {
        assert_eq!(get_metrics.get(name), Some(&value), "{name}");
        assert_eq!(snapshot[name].as_f64(), Some(value), "{name}");
        let name = name.replace("slave/", "agent/").replace('/', "_");
        let line = format!("mesolith_{name} {value}");
        assert!(prometheus.lines().any(|it| it == line), "no {line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_status_updates_and_framework_messages() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let send_invalid_update = || {
        let text = call("UPDATE", &json!({ "update": { "status": update("t", "TASK_FAILED").0 } }));
        assert!(post(agent.port, "/api/v1/executor", &text).status >= 400);
    };
    let message = |executor_id: &str| {
        let (framework_id, executor_id) = (FRAMEWORK.to_owned(), executor_id.to_owned());
        let message = FrameworkMessage { framework_id, executor_id, ..Default::default() };
        master.send(to_agent::Message::FrameworkMessage(message))
    };
    send_invalid_update();
    master.launch(custom("t", "exec sleep 1000")).await;
    send_invalid_update();
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    send_update(&agent, &executor, "t", "TASK_RUNNING");
    for executor_id in ["nobody", "e", "e"] {
        message(executor_id).await;
    }
    for _ in 0..2 {
        executor.expect("MESSAGE");
    }
    let get_metrics = get_metrics(&agent);
    let counted = |name: &str| {
        ["valid", "invalid"].map(|it| get_metrics[&format!("slave/{it}_{name}")] as u64)
    };
    assert_eq!(counted("status_updates"), [1, 2]);
    assert_eq!(counted("framework_messages"), [2, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_removals_and_destroy_errors() {
    let [work, directory] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let program = directory.path().join("untidy");
    std::fs::write(&program, "#!/bin/sh\ncat > /dev/null\n[ $1 != cleanup ]\n").expect("written");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("changed");
    let isolation = format!("--isolation={}", program.display());
    let flags = [&isolation, "--gc_delay=0secs", "--disk_watch_interval=20ms"];
    let (master, agent) = connected(work.path(), &flags).await;
    master.launch(task("t", "true")).await;
    for name in ["containerizer/mesos/container_destroy_errors", "gc/path_removals_succeeded"] {
        assert_eq!(poll(name, || Some(get_metrics(&agent)[name] as u64).filter(|it| *it > 0)), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn task_resources_and_limits_are_reported_exactly() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    for id in ["one", "other"] {
        let mut task = task(id, "exec sleep 1000");
        let shared = Some(v1::resource::SharedInfo::default());
        task.resources.push(v1::Resource { shared, ..volume("v", "data", "RW") });
        let limits = [("cpus", f64::INFINITY), ("mem", 100.0)];
        task.limits = limits.map(|(name, value)| (name.into(), v1::value::Scalar { value })).into();
        master.launch(task).await;
        master.wait_state(id, TaskRunning).await;
    }
    let launched = session::call(agent.port, "LAUNCH_CONTAINER", &["c"], {
        let mut launch = session::with_limits("true");
        launch["command"] = json!({ "shell": false, "value": "/no/such/program" });
        launch["container"].take();
        launch
    });
    assert!(launched.text().contains("/no/such/program"), "{}", launched.text());
    let get_metrics = get_metrics(&agent);
    let names = ["slave/disk_used", "slave/container_launch_errors"];
    assert_eq!(names.map(|name| get_metrics[name] as u64), [8, 1]);
    let state = get(agent.port, "/state").json();
    let limits = &state["frameworks"][0]["executors"][0]["tasks"][0]["limits"];
    assert_eq!(*limits, json!({ "cpus": "Infinity", "mem": 100.0 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_of_the_unacknowledged_update_is_reported() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.acknowledge(false);
    master.launch(task("t", "true")).await;
    let ended = poll("its end", || {
        let tasks = post(agent.port, "/api/v1", &json!({ "type": "GET_TASKS" })).json();
        tasks["get_tasks"]["terminated_tasks"].get(0).cloned()
    });
    assert_eq!(
        [&ended["state"], &ended["status_update_state"]],
        ["TASK_FINISHED", "TASK_STARTING"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_agent_log_is_readable() {
    let [work, logs] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let log = logs.path().join("log");
    std::fs::write(&log, "0123456789").expect("written");
    let flag = format!("--external_log_file={}", log.display());
    let (_master, agent) = connected(work.path(), &[&flag]).await;
    let call = json!({ "type": "READ_FILE", "read_file": { "path": "/slave/log", "offset": 7 } });
    let read = post(agent.port, "/api/v1", &call).json();
    assert_eq!(read["read_file"], json!({ "size": 10, "data": "Nzg5" }));
}
