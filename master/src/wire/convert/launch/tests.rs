//! Compares the encoder with the conversion that decodes the stored task.

use std::sync::Arc;

use bytes::Bytes;
use protocol::agents::ToAgent;
use protocol::v1::{ExecutorInfo, TaskInfo};
use serde_json::json;
use statemachine::testing::{World, resources};
use statemachine::{AgentId, Directive, EventNumber, ExecutorKey, TaskKey, TaskState, Time};

use super::*;
use crate::service::effects::directive_message;

fn task(framework: FrameworkId, data_bytes: usize) -> Task {
    let info = json!({
        "name": "web", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
        "resources": [{"name": "mem", "type": "SCALAR", "scalar": {"value": 1}}],
        "executor": {"executor_id": {"value": "stored"}, "command": {"user": "ann"}},
        "command": {"value": "true"}, "labels": {"labels": [{"key": "k"}]},
        "limits": {"cpus": {"value": 2}},
    });
    let info: TaskInfo = protocol::json::from_slice(info.to_string().as_bytes()).expect("a task");
    Task {
        key: TaskKey { framework, task: "t".into() },
        agent: AgentId(0),
        executor: None,
        role: "role".into(),
        resources: resources("cpus:1;ports:[31000-31001]"),
        state: TaskState::Staging,
        statuses: Vec::new(),
        pending: None,
        acknowledged: None,
        kill: None,
        launched: EventNumber(7),
        launched_at: Time(1),
        completed_at: None,
        grouped: false,
        offer: None,
        payload: TaskInfo { data: Some(vec![1; data_bytes].into()), ..info }.encode_to_vec().into(),
    }
}

fn executor(framework: FrameworkId, launched: u64) -> Arc<Executor> {
    let info = ExecutorInfo { executor_id: "e".into(), ..ExecutorInfo::default() };
    Arc::new(Executor {
        key: ExecutorKey { agent: AgentId(0), framework, executor: "e".into() },
        role: "role".into(),
        resources: resources("mem:32"),
        shutdown: None,
        launched: EventNumber(launched),
        holds: false,
        payload: info.encode_to_vec().into(),
    })
}

#[test]
fn an_encoded_launch_equals_the_converted_one() {
    let mut world = World::new();
    let (first, second) = (world.framework(&["role"]), world.framework(&["other"]));
    let mut encoder = LaunchEncoder::new(&world.state);
    for (framework, bytes) in [(first, 0), (first, 20_000), (second, 100), (FrameworkId(99), 1)] {
        let command = task(framework, bytes);
        let custom = Task { executor: Some("e".into()), ..command.clone() };
        for (task, executor) in [
            (&command, None),
            (&custom, None),
            (&custom, Some(executor(framework, 7))),
            (&custom, Some(executor(framework, 1))),
        ] {
            let written = encoder.encode(task, executor.as_deref()).expect("a valid task");
            let directive = Directive::Launch(Arc::new(task.clone()), executor);
            let message = Some(directive_message(&world.state, directive));
            assert_eq!(ToAgent::decode(&*written), Ok(ToAgent { message }));
        }
    }
    let truncated = Task { payload: Bytes::from_static(&[0x0a, 5, b'x']), ..task(first, 0) };
    assert_eq!(encoder.encode(&truncated, None), None);
}
