//! Tests of a full disk and a full checkpoint. Requires root.

use std::fs;

use nix::mount::{MsFlags, mount};
use protocol::agents::{Launch, Reconcile, Resources, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskDropped, TaskFinished, TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::containers::{can_create_namespaces, sandbox};
use crate::support::disk::{Disk, files};
use crate::support::executor::{call, connect, custom, update};
use crate::support::http::post;
use crate::support::{FRAMEWORK, Received, connected, framework, poll, task};

fn labels(bytes: usize) -> v1::Labels {
    v1::Labels { labels: vec![v1::Label { key: "x".repeat(bytes), value: None }] }
}

/// A task that fills the disk must not prevent kills or crash the agent.
#[tokio::test(flavor = "multi_thread")]
async fn the_agent_recovers_from_a_disk_filled_by_a_task() {
    if !can_create_namespaces() {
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
        poll("free disk space", || (files(&sandbox(&work, "fills")).is_empty()).then_some(()));
        master.launch(task("next", "echo hello > file")).await;
        master.wait_state("next", TaskFinished).await;
    }
}

/// A task that consumes all freed space cannot take the space reserved for the checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_cannot_use_the_checkpoint_reserve() {
    if !can_create_namespaces() {
        return;
    }
    let disk = Disk::mount("size=60m");
    let work = disk.0.path().join("agent");
    let (master, mut agent) =
        connected(&work, &["--gc_delay=1secs", "--disk_watch_interval=1secs"]).await;
    let fill = "while :; do cat /dev/zero >> large; sleep 0.01; done 2> /dev/null";
    master.launch(task("fills", fill)).await;
    master.wait_state("fills", TaskRunning).await;
    let mut rejected = 0;
    for round in 1..4 {
        disk.wait_full();
        let ids = (0..20).map(|number| format!("{round}.{number}"));
        for id in ids.clone() {
            let large = v1::TaskInfo { labels: Some(labels(1 << 20)), ..task(&id, "true") };
            master.launch(large).await;
        }
        agent.restart();
        master.wait_connected(round + 1).await;
        // A leader reconciles the tasks that the agent did not report.
        let query = |id: String| v1::TaskStatus { task_id: id.into(), ..Default::default() };
        let (tasks, framework_id) = (ids.clone().map(query).collect(), FRAMEWORK.to_owned());
        let reconcile = Reconcile { tasks, framework_id, partition_aware: true };
        master.send(to_agent::Message::Reconcile(reconcile)).await;
        for id in ids {
            let end = |received: &Received| {
                let mut statuses = received.statuses(&id).into_iter();
                statuses.find(|status| status.state().is_terminal())
            };
            let status = master.wait_for(&format!("end of {id}"), end).await;
            rejected += usize::from(
                status.message() == "The agent has no disk space to checkpoint the task",
            );
        }
    }
    assert!(rejected > 0);
    master.kill("fills", None).await;
    master.wait_state("fills", TaskKilled).await;
    poll("free disk space", || files(&sandbox(&work, "fills")).is_empty().then_some(()));
    master.launch(task("next", "true")).await;
    master.wait_state("next", TaskFinished).await;
}

/// Space for terminal updates is reserved, whatever other updates are sent.
#[tokio::test(flavor = "multi_thread")]
async fn terminal_updates_are_delivered_on_a_full_disk() {
    if !can_create_namespaces() {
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
    let send_update = |id: &str, state: &str, bytes: usize| {
        let (mut status, _) = update(id, state);
        status["labels"] = json!({ "labels": [{ "key": "x".repeat(bytes) }] });
        let call = call("UPDATE", &json!({ "update": { "status": status } }));
        post(agent.port, "/api/v1/executor", &call).status
    };
    for id in &ids {
        send_update(id, "TASK_RUNNING", 3300);
        assert_eq!(send_update(id, "TASK_FINISHED", 7900), 202);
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

/// Rejected launches use no checkpoint space, however many arrive. Directives that cannot be rejected wait for space.
#[tokio::test(flavor = "multi_thread")]
async fn directives_do_not_crash_an_agent_on_a_full_disk() {
    const TASKS: usize = 10_000;
    if !can_create_namespaces() {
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
        .send(to_agent::Message::Resources(Resources { index, total, destroyed: Vec::new() }))
        .await;
    master.launch(task("last", "true")).await;
    poll("handling of all directives", || {
        assert!(!agent.has_ended());
        master.received.lock().expect("a lock").has_ended("last").then_some(())
    });
    master.wait_state(&id(TASKS - 1), TaskDropped).await;
    assert!(master.received.lock().expect("a lock").confirmed < index);
    // The operator enlarges the disk.
    let none = None::<&str>;
    mount(none, disk.0.path(), none, MsFlags::MS_REMOUNT, Some("size=900m")).expect("larger");
    master
        .wait_for("its confirmation", |received| (received.confirmed == index).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_updates_of_one_framework_do_not_starve_others() {
    if !can_create_namespaces() {
        return;
    }
    let disk = Disk::mount("size=300m");
    let (master, _agent) = connected(&disk.0.path().join("agent"), &[]).await;
    master.acknowledge(false);
    let large = |id: &str| v1::TaskInfo { labels: Some(labels(200 << 10)), ..task(id, "true") };
    for number in 0..200 {
        let id = number.to_string();
        master.launch(large(&id)).await;
        master.wait_for("an update", |received| received.states(&id).pop()).await;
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
    master.send(to_agent::Message::Launch(launch.into())).await;
    master.wait_state("other", TaskFinished).await;
}
