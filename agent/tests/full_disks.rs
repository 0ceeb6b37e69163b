//! Tests of a full disk and a full checkpoint. Requires root.

use std::fs;

use nix::mount::{MsFlags, mount};
use protocol::agents::{Launch, Reconcile, Resources, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskDropped, TaskFinished, TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::containers::{can_make_namespaces, sandbox};
use crate::support::disk::{Disk, files};
use crate::support::executor::{call, connect, custom, update};
use crate::support::http::post;
use crate::support::{FRAMEWORK, Heard, connected, framework, poll, task};

fn labels(bytes: usize) -> v1::Labels {
    v1::Labels { labels: vec![v1::Label { key: "x".repeat(bytes), value: None }] }
}

/// What one task does to the disk must not keep it and others from ending, nor end them with the agent.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_a_task_has_filled_is_empty_again_after_it() {
    if !can_make_namespaces() {
        return;
    }
    for (options, fill) in [
        ("size=60m", "cat /dev/zero > large"),
        ("size=60m,nr_inodes=3000", "i=0; while : > $i; do i=$((i + 1)); done"),
    ] {
        let disk = Disk::mount(options);
        let work = disk.0.path().join("agent");
        let flags = ["--gc_delay=1secs", "--disk_watch_interval=1secs", "--isolation=posix/mem"];
        let (master, mut agent) = connected(&work, &flags).await;
        master.launch(task("other", "sleep 1000")).await;
        master.wait_state("other", TaskRunning).await;
        master.launch(task("fills", &format!("({fill}) 2> /dev/null; sleep 1000"))).await;
        master.wait_state("fills", TaskRunning).await;
        disk.wait_full();
        agent.restart();
        master.wait_connected(2).await;
        for id in ["other", "fills"] {
            master.kill(id, None).await;
            master.wait_state(id, TaskKilled).await;
        }
        poll("room for others", || (files(&sandbox(&work, "fills")).is_empty()).then_some(()));
        master.launch(task("next", "echo hello > file")).await;
        master.wait_state("next", TaskFinished).await;
    }
}

/// A task that writes whatever comes free leaves the agent what it needs to remember others by.
#[tokio::test(flavor = "multi_thread")]
async fn no_task_takes_the_room_of_the_checkpoint() {
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=60m");
    let work = disk.0.path().join("agent");
    let (master, mut agent) =
        connected(&work, &["--gc_delay=1secs", "--disk_watch_interval=1secs"]).await;
    let fill = "while :; do cat /dev/zero >> large; sleep 0.01; done 2> /dev/null";
    master.launch(task("fills", fill)).await;
    master.wait_state("fills", TaskRunning).await;
    let mut refused = 0;
    for round in 1..4 {
        disk.wait_full();
        let ids = (0..20).map(|number| format!("{round}.{number}"));
        for id in ids.clone() {
            let large = v1::TaskInfo { labels: Some(labels(1 << 20)), ..task(&id, "true") };
            master.launch(large).await;
        }
        agent.restart();
        master.wait_connected(round + 1).await;
        // As a leader asks for what it misses.
        let asked = |id: String| v1::TaskStatus { task_id: id.into(), ..Default::default() };
        let (tasks, framework_id) = (ids.clone().map(asked).collect(), FRAMEWORK.to_owned());
        let reconcile = Reconcile { tasks, framework_id, partition_aware: true };
        master.say(to_agent::Message::Reconcile(reconcile)).await;
        for id in ids {
            let end = |heard: &Heard| {
                let mut statuses = heard.statuses(&id).into_iter();
                statuses.find(|status| status.state().is_terminal())
            };
            let status = master.wait_for(&format!("end of {id}"), end).await;
            refused += usize::from(
                status.message() == "The agent has no disk space to checkpoint the task",
            );
        }
    }
    assert!(refused > 0);
    master.kill("fills", None).await;
    master.wait_state("fills", TaskKilled).await;
    poll("room for others", || files(&sandbox(&work, "fills")).is_empty().then_some(()));
    master.launch(task("next", "true")).await;
    master.wait_state("next", TaskFinished).await;
}

/// How tasks end has its room, whatever else is said of them.
#[tokio::test(flavor = "multi_thread")]
async fn ends_are_told_on_a_full_disk() {
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=80m");
    let work = disk.0.path().join("agent");
    let (master, mut agent) = connected(&work, &[]).await;
    master.acknowledge(false);
    let ids: Vec<_> = (0..500).map(|number| number.to_string()).collect();
    for id in &ids {
        master.launch(custom(id, "sleep 1000")).await;
    }
    let executor = connect(&agent, &json!({}));
    for _ in &ids {
        executor.expect("LAUNCH");
    }
    master.launch(task("fills", "cat /dev/zero > large; sleep 1000")).await;
    disk.wait_full();
    let say = |id: &str, state: &str, bytes: usize| {
        let (mut status, _) = update(id, state);
        status["labels"] = json!({ "labels": [{ "key": "x".repeat(bytes) }] });
        let call = call("UPDATE", &json!({ "update": { "status": status } }));
        post(agent.port, "/api/v1/executor", &call).status
    };
    for id in &ids {
        say(id, "TASK_RUNNING", 3300);
        assert_eq!(say(id, "TASK_FINISHED", 7900), 202);
    }
    agent.restart();
    master.wait_connected(2).await;
    master.acknowledge(true);
    for id in &ids {
        master.wait_state(id, TaskFinished).await;
    }
    master.kill("fills", None).await;
    master.wait_state("fills", TaskKilled).await;
}

/// What cannot be taken takes no room either, however much of it comes; what cannot be refused waits for room.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_the_master_says_ends_an_agent_on_a_full_disk() {
    const TASKS: usize = 10_000;
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=60m");
    let (master, mut agent) = connected(&disk.0.path().join("agent"), &[]).await;
    fs::write(disk.0.path().join("large"), vec![1; 60 << 20]).expect_err("it is full");
    master.acknowledge(false);
    let id = |number: usize| format!("{number:0>200}");
    for number in 0..TASKS {
        master.launch(task(&id(number), "true")).await;
    }
    let reserved = |number: usize| {
        let reservation = v1::resource::ReservationInfo {
            role: Some(number.to_string()),
            labels: Some(labels(1 << 20)),
            ..Default::default()
        };
        v1::Resource { reservations: vec![reservation], ..v1::Resource::scalar("mem", 1.0) }
    };
    let (index, total) = (master.next_index(), (0..12).map(reserved).collect());
    master
        .say(to_agent::Message::Resources(Resources { index, total, destroyed: Vec::new() }))
        .await;
    master.launch(task("last", "true")).await;
    poll("all of it taken", || {
        assert!(!agent.has_ended());
        master.heard.lock().expect("heard").has_ended("last").then_some(())
    });
    master.wait_state(&id(TASKS - 1), TaskDropped).await;
    assert!(master.heard.lock().expect("heard").confirmed < index);
    // The operator makes room.
    let none = None::<&str>;
    mount(none, disk.0.path(), none, MsFlags::MS_REMOUNT, Some("size=900m")).expect("larger");
    master.wait_for("its confirmation", |heard| (heard.confirmed == index).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_framework_that_acknowledges_nothing_leaves_room_for_others() {
    if !can_make_namespaces() {
        return;
    }
    let disk = Disk::mount("size=300m");
    let (master, _agent) = connected(&disk.0.path().join("agent"), &[]).await;
    master.acknowledge(false);
    let large = |id: &str| v1::TaskInfo { labels: Some(labels(200 << 10)), ..task(id, "true") };
    for number in 0..200 {
        let id = number.to_string();
        master.launch(large(&id)).await;
        master.wait_for("an update", |heard| heard.states(&id).pop()).await;
    }
    let status = master.wait_state("199", TaskDropped).await;
    assert!(status.message().contains("used up its share"), "{}", status.message());
    master.acknowledge(true);
    let launch = Launch {
        index: master.next_index(),
        framework: Some(v1::FrameworkInfo { id: Some("other".into()), ..framework() }),
        task: Some(large("other")),
        starts_executor: Some(true),
    };
    master.say(to_agent::Message::Launch(launch.into())).await;
    master.wait_state("other", TaskFinished).await;
}
