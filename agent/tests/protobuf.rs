//! Tests of the executor API with protobuf encoding.

use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use protocol::v1::executor::event::Type::{Acknowledged, Kill, Launch, Subscribed};
use protocol::v1::executor::{Call, call};

use crate::support::containers::sandbox;
use crate::support::executor::custom;
use crate::support::protobuf::{Events, post};
use crate::support::{FRAMEWORK, connected, poll};

/// Invalid UTF-8 that contains the RecordIO length delimiter.
const DATA: &[u8] = b"\xff\0\n\x80";

fn call(kind: call::Type) -> Call {
    let (framework_id, executor_id) = (FRAMEWORK.into(), "e".into());
    Call { r#type: Some(kind.into()), framework_id, executor_id, ..Default::default() }
}

fn subscribe(port: u16, unacknowledged_updates: Vec<call::Update>) -> Events {
    let subscribe = Some(call::Subscribe { unacknowledged_updates, ..Default::default() });
    let call = Call { subscribe, ..call(call::Type::Subscribe) };
    let mut events = poll("executor", || Events::open(port, &call));
    let event = events.expect(Subscribed).subscribed.expect("a SUBSCRIBED event");
    assert_eq!(event.executor_info.executor_id, call.executor_id);
    assert_eq!(event.framework_info.id, Some(call.framework_id));
    assert_eq!(event.agent_info.id, Some("cluster-S0".into()));
    events
}

fn update(state: v1::TaskState) -> call::Update {
    let status = v1::TaskStatus {
        task_id: "t".into(),
        state: state.into(),
        source: Some(v1::task_status::Source::Executor.into()),
        uuid: Some(uuid::Uuid::new_v4().as_bytes().to_vec()),
        data: Some(DATA.into()),
        ..Default::default()
    };
    call::Update { status }
}

fn expect_acknowledged(events: &mut Events, call::Update { status }: &call::Update) {
    let event = events.expect(Acknowledged).acknowledged.expect("what is acknowledged");
    assert_eq!((&event.task_id, Some(&event.uuid)), (&status.task_id, status.uuid.as_ref()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_executor_api_works_in_protobuf() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let task =
        v1::TaskInfo { data: Some(DATA.into()), ..custom("t", "touch here; exec sleep 1000") };
    master.launch(task.clone()).await;
    let mut events = subscribe(agent.port, Vec::new());
    let launched = events.expect(Launch).launch.expect("a launch").task;
    assert_eq!((launched.task_id, launched.data), (task.task_id, task.data));
    let running = update(TaskRunning);
    let response =
        post(agent.port, &Call { update: Some(running.clone()), ..call(call::Type::Update) });
    assert_eq!(response.status, 202, "{}", response.text());
    expect_acknowledged(&mut events, &running);
    let status = master.wait_state("t", TaskRunning).await;
    assert_eq!((status.uuid, status.data), (running.status.uuid, running.status.data));
    master.kill("t", None).await;
    assert_eq!(events.expect(Kill).kill.expect("a kill").task_id.value, "t");
    // The emulated executor sends calls before the container exists.
    poll("the executor's program", || {
        sandbox(work.path(), "e").join("here").exists().then_some(())
    });
    agent.restart();
    master.wait_connected(2).await;
    let killed = update(TaskKilled);
    expect_acknowledged(&mut subscribe(agent.port, vec![killed.clone()]), &killed);
    assert_eq!(master.wait_state("t", TaskKilled).await.uuid, killed.status.uuid);
}
