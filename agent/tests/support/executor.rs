//! Sends executor calls and reads executor events.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use protocol::v1;
use serde_json::{Value, json};

use super::http::{Subscription, post};
use super::{AgentProcess, FRAMEWORK, poll, task};

/// Builds a task of the custom executor `e`, which runs the script `executor`.
pub(crate) fn custom(task_id: &str, executor: &str) -> v1::TaskInfo {
    let command = v1::CommandInfo { value: Some(executor.to_owned()), ..Default::default() };
    let executor = v1::ExecutorInfo {
        executor_id: "e".into(),
        command: Some(command),
        framework_id: Some(FRAMEWORK.into()),
        ..Default::default()
    };
    v1::TaskInfo { executor: Some(executor), command: None, ..task(task_id, "") }
}

pub(crate) fn call(kind: &str, rest: &Value) -> Value {
    let mut call = json!({
        "type": kind,
        "framework_id": { "value": FRAMEWORK },
        "executor_id": { "value": "e" },
    });
    if let (Value::Object(call), Value::Object(rest)) = (&mut call, rest) {
        call.extend(rest.clone());
    }
    call
}

pub(crate) fn update(task_id: &str, state: &str) -> (Value, String) {
    let uuid = BASE64_STANDARD.encode(uuid::Uuid::new_v4().as_bytes());
    let status = json!({
        "task_id": { "value": task_id },
        "state": state,
        "source": "SOURCE_EXECUTOR",
        "uuid": uuid,
        "data": "c3RhdHVz",
    });
    (status, uuid)
}

pub(crate) fn subscribe(unacknowledged: &Value) -> Value {
    call("SUBSCRIBE", &json!({ "subscribe": unacknowledged }))
}

/// Subscribes as soon as the agent knows the executor.
pub(crate) fn connect(agent: &AgentProcess, unacknowledged: &Value) -> Subscription {
    let connected = || {
        std::net::TcpStream::connect(("127.0.0.1", agent.port)).ok()?;
        Subscription::open(agent.port, &subscribe(unacknowledged)).ok()
    };
    let subscription = poll("executor", connected);
    subscription.expect("SUBSCRIBED");
    subscription
}

pub(crate) fn send_update(
    agent: &AgentProcess,
    executor: &Subscription,
    task_id: &str,
    state: &str,
) {
    let (status, uuid) = update(task_id, state);
    let response = post(
        agent.port,
        "/api/v1/executor",
        &call("UPDATE", &json!({ "update": { "status": status } })),
    );
    assert_eq!(response.status, 202, "{}", response.text());
    let event = executor.expect("ACKNOWLEDGED");
    assert_eq!(event["acknowledged"]["uuid"], uuid);
}
