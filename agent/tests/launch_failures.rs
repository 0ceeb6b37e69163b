//! Tests of how failed tasks and executors are reported.

use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use protocol::v1::task_status::{Reason, Source};
use serde_json::json;

use crate::support::cgroups::{is_available, of_containers};
use crate::support::containers::in_container;
use crate::support::executor::custom;
use crate::support::outcome::wait_terminal;
use crate::support::{FakeMaster, connected, poll, task};

async fn run(master: &FakeMaster, task: v1::TaskInfo) -> v1::TaskStatus {
    let id = task.task_id.value.clone();
    master.launch(task).await;
    wait_terminal(master, &id).await
}

/// Checks that the task fails without running and that its message contains `words`.
async fn check_not_launched(master: &FakeMaster, task: v1::TaskInfo, words: &[&str]) {
    let status = run(master, task).await;
    let (id, message) = (&status.task_id.value, status.message());
    let reported = (status.state(), status.reason());
    assert_eq!(reported, (TaskFailed, Reason::ContainerLaunchFailed), "{id}: {message}");
    assert!(words.iter().all(|word| message.contains(word)), "{id}: {message}");
    assert!(!master.received.lock().expect("a lock").states(id).contains(&TaskRunning), "{id}");
}

fn wait_gone(work: &Path) {
    let left = || std::fs::read_dir(work.join("run")).expect("listed").count();
    poll("end of the containers", || (left() == 0).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_registration_timeout_fails_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--impatient", "--executor_registration_timeout=200ms"];
    let (master, _agent) = connected(work.path(), &flags).await;
    let status = run(&master, custom("t", "exec sleep 1000")).await;
    let reported = (status.state(), status.reason(), status.source());
    assert_eq!(reported, (TaskFailed, Reason::ExecutorRegistrationTimeout, Source::Agent));
    assert_eq!(status.message(), "Executor did not register within 200ms");
    wait_gone(work.path());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_not_executable_is_named_in_the_error() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let file = work.path().join("script").display().to_string();
    std::fs::write(&file, "#!/bin/sh\n").expect("written");
    let mut direct = task("direct", &file);
    direct.command.as_mut().expect("a command").shell = Some(false);
    let mut executor = custom("executor", "");
    executor.executor.as_mut().expect("an executor").command.clone_from(&direct.command);
    for task in [direct, executor] {
        check_not_launched(&master, task, &[&file, "Permission denied"]).await;
    }
    let status = run(&master, task("shell", &file)).await;
    assert_eq!((status.state(), status.message()), (TaskFailed, "Command exited with status 126"));
    wait_gone(work.path());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_rlimits_fail_the_launch() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    for (id, mut limit, cause) in [
        (
            "above",
            json!({ "soft": 200, "hard": 100 }),
            "RLMT_NOFILE: the soft limit exceeds the hard limit",
        ),
        ("half", json!({ "soft": 100 }), "RLMT_NOFILE: set both"),
        // No kernel allows an unlimited number of open files.
        ("endless", json!({}), "cannot set resource limit RLMT_NOFILE"),
    ] {
        limit["type"] = json!("RLMT_NOFILE");
        let task =
            in_container(task(id, "true"), &json!({ "rlimit_info": { "rlimits": [limit] } }));
        check_not_launched(&master, task, &[cause]).await;
    }
    wait_gone(work.path());
}

/// The kernel rejects or misinterprets values outside its range.
#[tokio::test(flavor = "multi_thread")]
async fn extreme_limits_are_clamped() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &["--cgroups_enable_cfs"]).await;
    let script = "exec dd if=/dev/zero of=/dev/null bs=100M count=1";
    for name in ["mem", "cpus"] {
        // The first value is 2^64 bytes once the executor's memory is added.
        for (number, value) in [17_592_186_044_384.0, 1e9, 1e30].into_iter().enumerate() {
            let mut task = task(&format!("{name}-{number}"), script);
            task.limits.insert("mem".to_owned(), v1::value::Scalar { value: 256.0 });
            task.limits.insert(name.to_owned(), v1::value::Scalar { value });
            let status = run(&master, task).await;
            assert_eq!(status.state(), TaskFinished, "{name} {value}: {}", status.message());
        }
    }
    let mut little = task("little", "true");
    little.resources = ["cpus", "mem"].map(|name| v1::Resource::scalar(name, 0.001)).to_vec();
    let status = run(&master, little).await;
    assert_eq!(status.state(), TaskFinished, "{}", status.message());
    poll("removal of the cgroups", || of_containers(&agent.cgroups_root).is_empty().then_some(()));
}
