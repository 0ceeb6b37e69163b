//! Tests of custom executors. The container is real, and the test makes the executor's calls.

use std::process::Command;

use protocol::agents::{FrameworkMessage, ShutdownExecutor, from_agent, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{
    TaskDropped, TaskFailed, TaskFinished, TaskGone, TaskKilled, TaskRunning,
};
use protocol::v1::task_status::Reason;
use serde_json::json;

use crate::support::cgroups::{can_be_had, holding, read};
use crate::support::executor::{call, connect, custom, say, subscribe, update};
use crate::support::http::{get, post};
use crate::support::session::{self, with_limits};
use crate::support::{AgentProcess, FRAMEWORK, FakeMaster, connected, poll, task};

/// semantics 192, 193, 199, 200, 260: an update goes back to its executor as soon as it is on disk, and to the
/// master with what the agent knows of it.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_come_in_order_and_updates_go_back() {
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
    say(&agent, &executor, "t0", "TASK_RUNNING");
    let status = master.wait_state("t0", TaskRunning).await;
    assert_eq!(status.data.as_deref(), Some(b"status".as_slice()));
    assert_eq!(status.executor_id, Some("e".into()));
    assert_eq!(status.agent_id, Some("cluster-S0".into()));
    assert!(status.timestamp.is_some_and(|at| at > 1.7e9), "{:?}", status.timestamp);
    let container = status.container_status.expect("a container");
    assert!(container.container_id.is_some(), "{container:?}");
    assert_eq!(container.network_infos[0].ip_addresses[0].ip_address(), "127.0.0.1");
    say(&agent, &executor, "t0", "TASK_FINISHED");
    master.wait_state("t0", TaskFinished).await;
    // After the end of a task nothing changes it, and its executor is answered all the same
    // (semantics 193).
    say(&agent, &executor, "t0", "TASK_FAILED");
    master.kill("t1", None).await;
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "t1");
    say(&agent, &executor, "t1", "TASK_KILLED");
    master.wait_state("t1", TaskKilled).await;
    assert_eq!(master.heard.lock().expect("heard").states("t0"), [TaskRunning, TaskFinished]);
}

/// semantics 97, 206, 255
#[tokio::test(flavor = "multi_thread")]
async fn groups_come_as_one_before_and_after_the_subscription() {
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

/// Mesos never finishes this many.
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

/// semantics 257, 258
#[tokio::test(flavor = "multi_thread")]
async fn messages_go_both_ways_and_a_shutdown_ends_the_executor() {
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
        .say(to_agent::Message::FrameworkMessage(FrameworkMessage {
            framework_id: FRAMEWORK.to_owned(),
            executor_id: "e".to_owned(),
            data: b"ping".as_slice().into(),
        }))
        .await;
    assert_eq!(executor.expect("MESSAGE")["message"]["data"], "cGluZw==");
    let message = call("MESSAGE", &json!({ "message": { "data": "cG9uZw==" } }));
    assert_eq!(post(agent.port, "/api/v1/executor", &message).status, 202);
    master
        .wait_for("a message", |heard| {
            heard.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorMessage(message) => Some(message.data.clone()),
                _ => None,
            })
        })
        .await;
    let index = master.next_index();
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "e".to_owned());
    let shutdown = ShutdownExecutor { framework_id, executor_id, index };
    master.say(to_agent::Message::ShutdownExecutor(shutdown)).await;
    executor.expect("SHUTDOWN");
    let status = master.wait_state("t", TaskFailed).await;
    assert_eq!(
        (status.reason(), status.message()),
        (Reason::ExecutorTerminated, "Executor terminated")
    );
    let raw = master
        .wait_for("its end", |heard| {
            heard.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorExited(exited) => Some(exited.status),
                _ => None,
            })
        })
        .await;
    assert_eq!(raw, 9, "killed after its grace");
}

/// semantics 258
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
    say(&agent, &executor, "t", "TASK_RUNNING");
    std::fs::write(&go, "").expect("written");
    for id in ["t", "queued"] {
        let status = master.wait_state(id, TaskFailed).await;
        assert_eq!(status.reason(), Reason::ExecutorTerminated);
    }
    let answer = post(agent.port, "/api/v1/executor", &subscribe(&json!({})));
    assert_eq!(answer.status, 400, "{}", answer.text());
}

/// No container in it keeps it from that, as one with a larger quota would. That has as much as can be had.
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_gets_as_much_of_the_processors_as_its_tasks() {
    if !can_be_had() {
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
        say(&agent, &executor, id, "TASK_RUNNING");
    }
    let status = master.wait_state("long", TaskRunning).await.container_status;
    let host = status.and_then(|status| status.container_id).expect("a container").value;
    // an executor may say that its tasks run before the agent has heard that its container does
    poll("guest", || {
        let launch = with_limits("exec sleep 1000");
        let launched = session::call(agent.port, "LAUNCH_CONTAINER", &[&host, "guest"], launch);
        (launched.status == 200).then_some(())
    });
    let groups = [&*host, "guest"].map(|id| holding(&agent.cgroups_root, id, "cpu.stat"));
    let has = |quota: &str| {
        let [host, guest] = groups.each_ref().map(|group| {
            let files = ["cpu.cfs_quota_us", "cpu.max"].map(|file| read(group, file)).concat();
            files.split(' ').next().unwrap_or_default().to_owned()
        });
        // v2 lets it have all that it asked for, which is of no use to it
        host == quota && [quota, "200000"].contains(&&*guest)
    };
    assert!(has("20000"), "as much as both tasks, which came while it was made");
    say(&agent, &executor, "short", "TASK_FINISHED");
    poll("less for both", || has("10000").then_some(()));
    for id in ["third", "fourth"] {
        master.launch(custom(id, "exec sleep 1000")).await;
    }
    poll("more for both", || has("30000").then_some(()));
}

/// The master says what it believes of an executor, and nothing runs where that is wrong (semantics
/// 259).
#[tokio::test(flavor = "multi_thread")]
async fn tasks_for_another_executor_than_the_master_believes_are_dropped() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let late = custom("late", "sleep 1000");
    master.launch_saying(master.next_index(), late, false).await;
    let status = master.wait_state("late", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated, "{}", status.message());
    // One that it is told to start may not be there, and one that never starts is reported.
    master.launch_saying(master.next_index(), custom("first", "sleep 1000"), true).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    master.launch_saying(master.next_index(), custom("again", "sleep 1000"), true).await;
    let status = master.wait_state("again", TaskDropped).await;
    assert_eq!(status.reason(), Reason::ExecutorTerminated, "{}", status.message());
    let mut misnamed = custom("..", "sleep 1000");
    if let Some(executor) = &mut misnamed.executor {
        executor.executor_id = "never".into();
    }
    master.launch_saying(master.next_index(), misnamed, true).await;
    master.wait_state("..", TaskDropped).await;
    let exited = master
        .wait_for("its end", |heard| {
            heard.messages.iter().find_map(|message| match message {
                from_agent::Message::ExecutorExited(exited) => Some(exited.clone()),
                _ => None,
            })
        })
        .await;
    assert_eq!((exited.executor_id.as_str(), exited.status), ("never", -1));
    master.launch_saying(master.next_index(), custom("second", "sleep 1000"), false).await;
    assert_eq!(executor.expect("LAUNCH")["launch"]["task"]["task_id"]["value"], "second");
}

/// semantics 254, 270
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_comes_back_to_a_restarted_agent() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let mut agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let here = work.path().join("here");
    let program = format!("touch {}; exec sleep 1000", here.display());
    for id in ["known", "lost", "other"] {
        master.launch(custom(id, &program)).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in 0..3 {
        executor.expect("LAUNCH");
    }
    say(&agent, &executor, "known", "TASK_RUNNING");
    master.wait_state("known", TaskRunning).await;
    // An executor that speaks runs; only this one, which the test plays, could do so before.
    poll("the executor's program", || here.exists().then_some(()));
    agent.restart();
    master.wait_connected(2).await;
    // It has `lost` and an update that never arrived; of `other` it never heard.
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
    // It has that task from before, and says no more of it.
    master.kill("known", None).await;
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "known");
    let newer = connect(&agent, &json!({}));
    executor.expect_end();
    drop(newer);
}

/// Which of its tasks have come to an executor nobody knows until it is back.
#[tokio::test(flavor = "multi_thread")]
async fn what_an_executor_may_have_is_killed_when_it_is_back() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let here = work.path().join("here");
    let program = format!("touch {}; exec sleep 1000", here.display());
    for id in ["has", "lacks"] {
        master.launch(custom(id, &program)).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in 0..2 {
        executor.expect("LAUNCH");
    }
    poll("the executor's program", || here.exists().then_some(()));
    agent.restart();
    master.wait_connected(2).await;
    for id in ["has", "lacks", "unknown"] {
        master.kill(id, None).await;
    }
    // The answer to the last: the others have come, too.
    master.wait_state("unknown", TaskDropped).await;
    let has = json!([{
        "name": "has", "task_id": { "value": "has" }, "agent_id": { "value": "cluster-S0" },
    }]);
    let executor = connect(&agent, &json!({ "unacknowledged_tasks": has }));
    assert_eq!(executor.expect("KILL")["kill"]["task_id"]["value"], "has");
    let status = master.wait_state("lacks", TaskKilled).await;
    assert_eq!(status.reason(), Reason::TaskKilledDuringLaunch);
    say(&agent, &executor, "has", "TASK_KILLED");
    let status = master.wait_state("has", TaskKilled).await;
    assert_eq!(status.source(), v1::task_status::Source::Executor);
}

/// However much is said of a task, the last is what its framework waits for.
#[tokio::test(flavor = "multi_thread")]
async fn how_a_task_ended_is_heard_whatever_else_comes_with_it() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.launch(custom("t", "sleep 1000")).await;
    let updates = ["TASK_RUNNING", "TASK_RUNNING", "TASK_RUNNING", "TASK_FINISHED"].map(|state| {
        let (mut status, uuid) = update("t", state);
        status["data"] = json!("A".repeat(800 << 10));
        (json!({ "status": status }), uuid)
    });
    let said = updates.each_ref().map(|(update, _)| update);
    let executor = connect(&agent, &json!({ "unacknowledged_updates": said }));
    for (_, uuid) in &updates {
        assert_eq!(executor.expect("ACKNOWLEDGED")["acknowledged"]["uuid"], *uuid);
    }
    master.wait_state("t", TaskFinished).await;
}

/// semantics 206, 256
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
    poll("the end of an executor that nobody needs", || {
        let left = std::fs::read_dir(agent.work_dir.join("run")).expect("listed").count();
        (left == 0).then_some(())
    });
}

/// Nothing can be written to `/dev/full`, which is mounted in the place of a limit here, until the cgroup is removed.
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_that_cannot_be_held_to_what_its_tasks_asked_for_is_ended() {
    if !can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--isolation=cgroups/pids"]).await;
    let here = work.path().join("here");
    master.launch(custom("t0", &format!("touch {}; exec sleep 1000", here.display()))).await;
    let executor = connect(&agent, &json!({}));
    executor.expect("LAUNCH");
    say(&agent, &executor, "t0", "TASK_RUNNING");
    let status = master.wait_state("t0", TaskRunning).await;
    // This executor, which the test plays, speaks before there is a container.
    poll("the executor's program", || here.exists().then_some(()));
    let container = status.container_status.and_then(|it| it.container_id).expect("an id").value;
    let limit = holding(&agent.cgroups_root, &container, "pids.max").join("pids.max");
    let mounted = Command::new("mount").args(["--bind", "/dev/full"]).arg(&limit).status();
    assert!(mounted.expect("mount").success());
    master.launch(custom("t1", "exec sleep 1000")).await;
    for task in ["t0", "t1"] {
        let status = master.wait_state(task, TaskGone).await;
        assert_eq!(status.reason(), Reason::ContainerUpdateFailed, "{}", status.message());
    }
}

/// semantics 253, 257
#[tokio::test(flavor = "multi_thread")]
async fn an_executor_that_has_left_its_stream_has_last_words_and_its_grace() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--executor_shutdown_grace_period=1hrs"]).await;
    master.launch(custom("t", "exec sleep 1000")).await;
    connect(&agent, &json!({})).expect("LAUNCH");
    // The test may have subscribed before the container runs: one that is shut down by then is killed at once.
    poll("its container", || get(agent.port, "/containers").text().find("executor_pid"));
    // Messages that find no stream are counted.
    let (framework_id, executor_id) = (FRAMEWORK.to_owned(), "e".to_owned());
    while get(agent.port, "/metrics/snapshot").json()["slave/invalid_framework_messages"] == 0.0 {
        let (framework_id, executor_id) = (framework_id.clone(), executor_id.clone());
        let message = FrameworkMessage { framework_id, executor_id, ..Default::default() };
        master.say(to_agent::Message::FrameworkMessage(message)).await;
    }
    let index = master.next_index();
    master
        .say(to_agent::Message::ShutdownExecutor(ShutdownExecutor {
            framework_id,
            executor_id,
            index,
        }))
        .await;
    master.wait_for("a confirmation", |heard| (heard.confirmed >= index).then_some(())).await;
    let last = call("UPDATE", &json!({ "update": { "status": update("t", "TASK_FINISHED").0 } }));
    assert_eq!(post(agent.port, "/api/v1/executor", &last).status, 202);
    master.wait_state("t", TaskFinished).await;
}
