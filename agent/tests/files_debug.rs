//! Tests of `/files/debug`, in which clients look up the sandbox of a task.

use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::http::get;
use crate::support::{FRAMEWORK, connected, poll, task};

#[tokio::test(flavor = "multi_thread")]
async fn running_and_completed_executors_have_three_readable_paths() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    master.launch(task("t", "echo hi; exec sleep 1000")).await;
    let status = master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|it| it.container_id).expect("a container").value;
    let short = format!("/frameworks/{FRAMEWORK}/executors/t/runs");
    let runs = format!("{}/slaves/cluster-S0{short}", work.path().display());
    let sandbox = format!("{runs}/{id}");
    let check = || {
        let listed = get(agent.port, "/files/debug").json();
        for path in [&sandbox, &format!("{runs}/latest"), &format!("{short}/latest")] {
            assert_eq!(listed[path], json!(sandbox), "{path} in {listed}");
            let read = format!("/files/read?path={path}/stdout&offset=0");
            poll("output", || (get(agent.port, &read).json()["data"] == "hi\n").then_some(()));
        }
    };
    check();
    master.kill("t", None).await;
    master.wait_state("t", TaskKilled).await;
    poll("completed framework", || {
        get(agent.port, "/state").json()["completed_frameworks"].get(0).cloned()
    });
    check();
    std::fs::remove_dir_all(&sandbox).expect("removed");
    assert!(!get(agent.port, "/files/debug").text().contains(&id), "the sandbox is deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn executors_that_the_caller_may_not_view_are_omitted() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let deny = json!({ "principals": { "type": "ANY" }, "users": { "type": "NONE" } });
    let acls = format!("--acls={}", json!({ "view_executors": [deny] }));
    let (master, agent) = connected(work.path(), &[&acls]).await;
    master.launch(task("hidden", "exec sleep 1000")).await;
    master.wait_state("hidden", TaskRunning).await;
    let listed = get(agent.port, "/files/debug").text();
    assert!(listed.contains("slaves") && !listed.contains("hidden"), "{listed}");
}
