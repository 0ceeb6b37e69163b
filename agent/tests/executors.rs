//! Tests of custom executors. The container is real, and the test makes the executor's calls.

use std::process::Command;

use protocol::agents::{FrameworkMessage, ShutdownExecutor, from_agent, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{
    TaskDropped, TaskFailed, TaskFinished, TaskGone, TaskKilled, TaskRunning,
};
use protocol::v1::task_status::Reason;
use serde_json::json;

use crate::support::cgroups::{cgroup_with_file, is_available, read};
use crate::support::executor::{call, connect, custom, send_update, subscribe, update};
use crate::support::http::{get, post};
use crate::support::session::{self, with_limits};
use crate::support::{AgentProcess, FRAMEWORK, FakeMaster, connected, poll, task};

/// An update is acknowledged to the executor once it is checkpointed, and forwarded to the master with the fields that
/// the agent fills in.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_are_delivered_in_order_and_updates_are_acknowledged() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    for number in 0..20 {
        master.launch(custom(&format!("t{number}"), "sleep 1000")).await;
    }
    let count = |stage: &str| {
        let all =
            crate::support::http::post(agent.port, "/api/v1", &json!({ "type": "GET_TASKS" }))
                .json();
        all["get_tasks"][stage].as_array().map_or(0, Vec::len)
    };
    poll("all tasks", || (count("queued_tasks") == 20).then_some(()));
    let executor = connect(&agent, &json!({}));
    for number in 0..20 {
        let event = executor.expect("LAUNCH");
        assert_eq!(event["launch"]["task"]["task_id"]["value"], format!("t{number}"));
    }
    assert_eq!(["queued_tasks", "launched_tasks"].map(count), [0, 20]);
    send_update(&agent, &executor, "t0", "TASK_RUNNING");
    let status = master.wait_state("t0", TaskRunning).await;
    assert_eq!(status.data.as_deref(), Some(b"status".as_slice()));
    assert_eq!(status.executor_id, Some("e".into()));
    assert_eq!(status.agent_id, Some("cluster-S0".into()));
    assert!(status.timestamp.is_some_and(|at| at > 1.7e9), "{:?}", status.timestamp);
    let container = status.container_status.expect("a container");
    assert!(container.container_id.is_some(), "{container:?}");
    assert_eq!(container.network_infos[0].ip_addresses[0].ip_address(), "127.0.0.1");
    send_update(&agent, &executor, "t0", "TASK_FINISHED");
    master.wait_state("t0", TaskFinished).await;
    // An update after the terminal one is ignored, but still acknowledged.
    send_update(&agent, &executor, "t0", "TASK_FAILED");
    master.kill("t1", None).await;
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "t1");
    send_update(&agent, &executor, "t1", "TASK_KILLED");
    master.wait_state("t1", TaskKilled).await;
    assert_eq!(master.received.lock().expect("a lock").states("t0"), [TaskRunning, TaskFinished]);
}

#[tokio::test(flavor = "multi_thread")]
async fn task_groups_are_delivered_atomically_before_and_after_subscription() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let mut executor = custom("", "sleep 1000").executor.expect("an executor");
    executor.r#type = Some(v1::executor_info::Type::Custom.into());
    let group = |ids: [&str; 2]| ids.map(|id| task(id, "")).to_vec();
    let (killed, early, late) = (["gone", "gone too"], ["a", "b"], ["c", "d"]);
    for ids in [killed, early] {
        master.launch_group_on(executor.clone(), group(ids)).await;
    }
    master.kill("gone", None).await;
    for id in killed {
        let status = master.wait_state(id, TaskKilled).await;
        assert_eq!(status.reason(), Reason::TaskKilledDuringLaunch);
    }
    let stream = connect(&agent, &json!({}));
    for ids in [early, late] {
        if ids == late {
            master.launch_group_on(executor.clone(), group(ids)).await;
        }
        let event = stream.expect("LAUNCH_GROUP");
        let tasks = event["launch_group"]["task_group"]["tasks"].as_array().expect("tasks");
        let found = tasks.iter().map(|task| &task["task_id"]["value"]);
        assert!(found.eq(&ids.map(|id| json!(id))), "{event}");
        assert!(tasks.iter().all(|task| task["executor"]["executor_id"]["value"] == "e"));
    }
}

/// Mesos does not finish launching this many tasks.
#[tokio::test(flavor = "multi_thread")]
async fn nine_thousand_tasks_reach_one_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    for number in 0..9_000 {
        master.launch(custom(&format!("t{number}"), "sleep 1000")).await;
    }
    let executor = connect(&agent, &json!({}));
    for number in 0..9_000 {
        let event = executor.expect("LAUNCH");
        assert_eq!(event["launch"]["task"]["task_id"]["value"], format!("t{number}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_relayed_and_shutdown_terminates_the_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let mut launched = custom("t", "exec sleep 1000");
    if let Some(executor) = &mut launched.executor {
        executor.shutdown_grace_period = Some(v1::DurationInfo { nanoseconds: 200_000_000 });
    }
    master.launch(launched).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    master
        .send(to_agent::Message::FrameworkMessage(FrameworkMessage {
            framework_id: FRAMEWORK.to_owned(),
            executor_id: "e".to_owned(),
            data: b"ping".as_slice().into(),
        }))
        .await;
    assert_eq!(executor.expect("MESSAGE")["message"]["data"], "cGluZw==");
    let message = call("MESSAGE", &json!({ "message": { "data": "cG9uZw==" } }));
    assert_eq!(post(agent.port, "/api/v1/executor", &message).status, 202);
    master
        .wait_for("a message", |received| {
            received.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorMessage(message) => Some(message.data.clone()),
                _ => None,
            })
        })
        .await;
    let index = master.next_index();
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "e".to_owned());
    let shutdown = ShutdownExecutor { framework_id, executor_id, index };
    master.send(to_agent::Message::ShutdownExecutor(shutdown)).await;
    executor.expect("SHUTDOWN");
    let status = master.wait_state("t", TaskFailed).await;
    assert_eq!(
        (status.reason(), status.message()),
        (Reason::ExecutorTerminated, "Executor terminated")
    );
    let raw = master
        .wait_for("its end", |received| {
            received.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorExited(exited) => Some(exited.status),
                _ => None,
            })
        })
        .await;
    assert_eq!(raw, 9, "killed after the grace period");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_that_exits_fails_its_tasks() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let go = work.path().join("go");
    let script = format!("until [ -e {} ]; do sleep 0.01; done; exit 3", go.display());
    master.launch(custom("t", &script)).await;
    master.launch(custom("queued", &script)).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    executor.expect("LAUNCH");
    send_update(&agent, &executor, "t", "TASK_RUNNING");
    std::fs::write(&go, "").expect("written");
    for id in ["t", "queued"] {
        let status = master.wait_state(id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ExecutorTerminated);
    }
    let response = post(agent.port, "/api/v1/executor", &subscribe(&json!({})));
    assert_eq!(response.status, 400, "{}", response.text());
}

/// A nested container with a larger quota must not block the change. It is capped at the parent's quota.
#[tokio::test(flavor = "multi_thread")]
async fn the_cpu_quota_of_an_executor_follows_its_tasks() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let flags = ["--isolation=cgroups/all", "--cgroups_enable_cfs"];
    let agent = AgentProcess::start_with(&master, work.path(), &flags);
    master.wait_connected(1).await;
    for id in ["long", "short"] {
        master.launch(custom(id, "exec sleep 1000")).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in 0..2 {
        executor.expect("LAUNCH");
    }
    for id in ["long", "short"] {
        send_update(&agent, &executor, id, "TASK_RUNNING");
    }
    let status = master.wait_state("long", TaskRunning).await.container_status;
    let parent = status.and_then(|status| status.container_id).expect("a container").value;
    // An executor may report its tasks as running before the agent knows that the container has started.
    poll("nested", || {
        let launch = with_limits("exec sleep 1000");
        let launched = session::call(agent.port, "LAUNCH_CONTAINER", &[&parent, "nested"], launch);
        (launched.status == 200).then_some(())
    });
    let groups =
        [&*parent, "nested"].map(|id| cgroup_with_file(&agent.cgroups_root, id, "cpu.stat"));
    let has = |quota: &str| {
        let [parent, nested] = groups.each_ref().map(|group| {
            let files = ["cpu.cfs_quota_us", "cpu.max"].map(|file| read(group, file)).concat();
            files.split(' ').next().unwrap_or_default().to_owned()
        });
        // v2 keeps the requested quota, although the parent's limit applies.
        parent == quota && [quota, "200000"].contains(&&*nested)
    };
    assert!(has("20000"), "the sum of both tasks, which arrived during the launch");
    send_update(&agent, &executor, "short", "TASK_FINISHED");
    poll("less for both", || has("10000").then_some(()));
    for id in ["third", "fourth"] {
        master.launch(custom(id, "exec sleep 1000")).await;
    }
    poll("more for both", || has("30000").then_some(()));
}

/// The master states whether a launch starts the executor. If the agent disagrees, the task is dropped.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_are_dropped_when_master_and_agent_disagree_about_the_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let late = custom("late", "sleep 1000");
    master.launch_explicit(master.next_index(), late, false).await;
    let status = master.wait_state("late", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated, "{}", status.message());
    // An executor to be started must not exist yet, and one that never starts is reported as exited.
    master.launch_explicit(master.next_index(), custom("first", "sleep 1000"), true).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    master.launch_explicit(master.next_index(), custom("again", "sleep 1000"), true).await;
    let status = master.wait_state("again", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated, "{}", status.message());
    let mut misnamed = custom("..", "sleep 1000");
    if let Some(executor) = &mut misnamed.executor {
        executor.executor_id = "never".into();
    }
    master.launch_explicit(master.next_index(), misnamed, true).await;
    master.wait_state("..", TaskDropped).await;
    let exited = master
        .wait_for("its end", |received| {
            received.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorExited(exited) => Some(exited.clone()),
                _ => None,
            })
        })
        .await;
    assert_eq!((exited.executor_id.as_str(), exited.status), ("never", -1));
    master.launch_explicit(master.next_index(), custom("second", "sleep 1000"), false).await;
    assert_eq!(executor.expect("LAUNCH")["launch"]["task"]["task_id"]["value"], "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_resubscribes_after_an_agent_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let started = work.path().join("here");
    let program = format!("touch {}; exec sleep 1000", started.display());
    for id in ["known", "lost", "other"] {
        master.launch(custom(id, &program)).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in 0..3 {
        executor.expect("LAUNCH");
    }
    send_update(&agent, &executor, "known", "TASK_RUNNING");
    master.wait_state("known", TaskRunning).await;
    // A real executor runs before it sends calls. This emulated one does not, so wait for its process.
    poll("the executor's program", || started.exists().then_some(()));
    agent.restart();
    master.wait_connected(2).await;
    // The executor has `lost` and an undelivered update for it. It never received `other`.
    let (status, uuid) = update("lost", "TASK_RUNNING");
    let executor = connect(
        &agent,
        &json!({
            "unacknowledged_tasks": [{
                "name": "lost", "task_id": { "value": "lost" }, "agent_id": { "value": "cluster-S0" },
            }],
            "unacknowledged_updates": [{ "status": status }],
        }),
    );
    assert_eq!(executor.expect("ACKNOWLEDGED")["acknowledged"]["uuid"], uuid);
    assert_eq!(executor.expect("LAUNCH")["launch"]["task"]["task_id"]["value"], "other");
    master.wait_state("lost", TaskRunning).await;
    // The executor already had this task and does not list it again.
    master.kill("known", None).await;
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "known");
    let newer = connect(&agent, &json!({}));
    executor.expect_end();
    drop(newer);
}

/// Which tasks an executor has received is unknown until it resubscribes.
#[tokio::test(flavor = "multi_thread")]
async fn kills_are_deferred_until_the_executor_resubscribes() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let started = work.path().join("here");
    let program = format!("touch {}; exec sleep 1000", started.display());
    for id in ["has", "lacks"] {
        master.launch(custom(id, &program)).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in 0..2 {
        executor.expect("LAUNCH");
    }
    poll("the executor's program", || started.exists().then_some(()));
    agent.restart();
    master.wait_connected(2).await;
    for id in ["has", "lacks", "unknown"] {
        master.kill(id, None).await;
    }
    // Kills are handled in order, so the response to the last one confirms the others.
    master.wait_state("unknown", TaskDropped).await;
    let has = json!([{
        "name": "has", "task_id": { "value": "has" }, "agent_id": { "value": "cluster-S0" },
    }]);
    let executor = connect(&agent, &json!({ "unacknowledged_tasks": has }));
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "has");
    let status = master.wait_state("lacks", TaskKilled).await;
    assert_eq!(status.reason(), Reason::TaskKilledDuringLaunch);
    send_update(&agent, &executor, "has", "TASK_KILLED");
    let status = master.wait_state("has", TaskKilled).await;
    assert_eq!(status.source(), v1::task_status::Source::Executor);
}

/// The terminal update must be delivered, however large the earlier updates are.
#[tokio::test(flavor = "multi_thread")]
async fn the_terminal_update_survives_large_unacknowledged_updates() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.launch(custom("t", "sleep 1000")).await;
    let updates = ["TASK_RUNNING", "TASK_RUNNING", "TASK_RUNNING", "TASK_FINISHED"].map(|state| {
        let (mut status, uuid) = update("t", state);
        status["data"] = json!("A".repeat(800 << 10));
        (json!({ "status": status }), uuid)
    });
    let text = updates.each_ref().map(|(update, _)| update);
    let executor = connect(&agent, &json!({ "unacknowledged_updates": text }));
    for (_, uuid) in &updates {
        assert_eq!(executor.expect("ACKNOWLEDGED")["acknowledged"]["uuid"], *uuid);
    }
    master.wait_state("t", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_killed_before_its_executor_subscribed_is_never_delivered() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    master.launch(custom("t", "sleep 1000")).await;
    master.kill("t", None).await;
    let status = master.wait_state("t", TaskKilled).await;
    assert_eq!(status.reason(), Reason::TaskKilledDuringLaunch);
    assert_eq!(status.source(), v1::task_status::Source::Agent);
    poll("exit of the unused executor", || {
        let left = std::fs::read_dir(agent.work_dir.join("run")).expect("listed").count();
        (left == 0).then_some(())
    });
}

/// Mounts `/dev/full` over a cgroup limit file, so that writes fail until the cgroup is removed.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_limit_update_terminates_the_executor() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--isolation=cgroups/pids"]).await;
    let started = work.path().join("here");
    master.launch(custom("t0", &format!("touch {}; exec sleep 1000", started.display()))).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    send_update(&agent, &executor, "t0", "TASK_RUNNING");
    let status = master.wait_state("t0", TaskRunning).await;
    // The emulated executor sends calls before the container exists.
    poll("the executor's program", || started.exists().then_some(()));
    let container = status.container_status.and_then(|it| it.container_id).expect("an id").value;
    let limit = cgroup_with_file(&agent.cgroups_root, &container, "pids.max").join("pids.max");
    let mounted = Command::new("mount").args(["--bind", "/dev/full"]).arg(&limit).status();
    assert!(mounted.expect("mount").success());
    master.launch(custom("t1", "exec sleep 1000")).await;
    for task in ["t0", "t1"] {
        let status = master.wait_state(task, TaskGone).await;
        assert_eq!(status.reason(), Reason::ContainerUpdateFailed, "{}", status.message());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_executor_can_send_updates_during_its_grace_period() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--executor_shutdown_grace_period=1hrs"]).await;
    master.launch(custom("t", "exec sleep 1000")).await;
    connect(&agent, &json!({})).expect("LAUNCH");
    // The test may have subscribed before the container started, and a shutdown would then kill it at once.
    poll("its container", || get(agent.port, "/containers").text().find("executor_pid"));
    // Messages for a disconnected executor are counted as invalid.
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "e".to_owned());
    while get(agent.port, "/metrics/snapshot").json()["slave/invalid_framework_messages"] == 0.0 {
        let (framework_id, executor_id) = (framework_id.clone(), executor_id.clone());
        let message = FrameworkMessage { framework_id, executor_id, ..Default::default() };
        master.send(to_agent::Message::FrameworkMessage(message)).await;
    }
    let index = master.next_index();
    master
        .send(to_agent::Message::ShutdownExecutor(ShutdownExecutor {
            framework_id,
            executor_id,
            index,
        }))
        .await;
    master.wait_for("a confirmation", |received| (received.confirmed >= index).then_some(())).await;
    let last = call("UPDATE", &json!({ "update": { "status": update("t", "TASK_FINISHED").0 } }));
    assert_eq!(post(agent.port, "/api/v1/executor", &last).status, 202);
    master.wait_state("t", TaskFinished).await;
}
