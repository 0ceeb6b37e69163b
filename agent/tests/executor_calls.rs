//! Tests of invalid and unauthorized executor calls.

use protocol::v1::TaskState::TaskRunning;
use serde_json::json;

use crate::support::executor::{call, connect, custom, subscribe, update};
use crate::support::http::{post, send};
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_enum_value_is_rejected_with_the_allowed_values() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let status = json!({ "task_id": { "value": "t" }, "state": "running" });
    let invalid = call("UPDATE", &json!({ "update": { "status": status } }));
    let response = post(agent.port, "/api/v1/executor", &invalid);
    assert_eq!(response.status, 400);
    let text = response.text();
    assert!(text.contains("unknown value 'running'") && text.contains("TASK_RUNNING"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_calls_are_rejected_with_the_right_status() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let path = "/slave(1)/api/v1/executor";
    let unknown = subscribe(&json!({}));
    assert_eq!(post(agent.port, path, &unknown).text(), "Framework cannot be found");
    master.launch(custom("t", "sleep 1000")).await;
    poll("the executor", || {
        let response =
            post(agent.port, path, &call("MESSAGE", &json!({ "message": { "data": "" } })));
        (response.status == 403).then_some(())
    });
    let (status, _) = update("t", "TASK_STAGING");
    for (bad, expected) in [
        (call("UPDATE", &json!({ "update": { "status": status } })), 400),
        (call("SUBSCRIBE", &json!({})), 400),
        (call("UNKNOWN", &json!({})), 501),
        (call("HEARTBEAT", &json!({})), 202),
        (call("NONSENSE", &json!({})), 400),
        (json!({ "type": "SUBSCRIBE" }), 400),
        (json!([]), 400),
    ] {
        assert_eq!(post(agent.port, path, &bad).status, expected, "{bad}");
    }
    let mut other = call("SUBSCRIBE", &json!({ "subscribe": {} }));
    other["executor_id"] = json!({ "value": "other" });
    assert_eq!(post(agent.port, path, &other).text(), "Executor cannot be found");
}

#[tokio::test(flavor = "multi_thread")]
async fn executor_calls_require_a_valid_token() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = tempfile::tempdir().expect("a temporary directory");
    let key = files.path().join("key");
    std::fs::write(&key, "a key for tests").expect("written");
    let master = FakeMaster::start().await;
    let key = format!("--jwt_secret_key={}", key.display());
    let agent =
        AgentProcess::start_with(&master, work.path(), &[&key, "--authenticate_http_executors"]);
    master.wait_connected(1).await;
    let token = files.path().join("token");
    let print_token = "printf %s \"$MESOS_EXECUTOR_AUTHENTICATION_TOKEN\"";
    let path = token.display();
    master
        .launch(custom(
            "t",
            &format!("{print_token} > {path}.draft; mv {path}.draft {path}; exec sleep 1000"),
        ))
        .await;
    let token = poll("the executor's token", || std::fs::read_to_string(&token).ok());
    let request = |token: Option<&str>, executor: &str| {
        let mut call = call("MESSAGE", &json!({ "message": { "data": "" } }));
        call["executor_id"]["value"] = json!(executor);
        let mut headers = vec!["Content-Type: application/json".to_owned()];
        headers.extend(token.map(|token| format!("Authorization: Bearer {token}")));
        let line = "POST /api/v1/executor HTTP/1.1";
        send(agent.port, line, &headers, call.to_string().as_bytes())
    };
    for unknown in [None, Some("x"), Some(&token[1..])] {
        let response = request(unknown, "e");
        assert_eq!(response.status, 401, "{}", response.text());
        assert!(response.headers["www-authenticate"].starts_with("Bearer realm="));
    }
    assert_eq!(request(Some(&token), "other").text(), "The token belongs to another executor");
    assert_eq!(
        request(Some(&token), "e").text(),
        "Executor is not subscribed",
        "the token is accepted"
    );
}

/// Otherwise an executor could terminate other tasks of its framework and have their resources offered again.
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_can_update_only_its_own_tasks() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.launch(task("neighbour", "exec sleep 1000")).await;
    master.wait_state("neighbour", TaskRunning).await;
    master.launch(custom("own", "sleep 1000")).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    let send_update = |(mut status, _): (serde_json::Value, String), data: usize| {
        status["data"] = "A".repeat(data).into();
        let update = call("UPDATE", &json!({ "update": { "status": status } }));
        post(agent.port, "/api/v1/executor", &update).status
    };
    assert_eq!(send_update(update("neighbour", "TASK_FINISHED"), 0), 403);
    assert_eq!(send_update(update("own", "TASK_RUNNING"), 4 << 20), 400);
    assert_eq!(
        master.received.lock().expect("a lock").states("neighbour").last(),
        Some(&TaskRunning)
    );
}
