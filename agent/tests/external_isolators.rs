//! Tests of external isolators.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::support::containers::output;
use crate::support::{AgentProcess, FakeMaster, poll, task};

/// An isolator that records its input, gives each container a tape, and rejects those that request two.
const TAPES: &str = r#"#!/bin/sh
read -r input
printf '%s' "$input" > "$0.draft.$$" && mv "$0.draft.$$" "${0%/*}/$1.$$"
case "$1 $input" in
"prepare "*two*) echo no more tapes >&2; exit 1 ;;
"prepare "*) echo '{"environment":{"TAPE":"/dev/tape0"}}' ;;
esac
"#;

/// Returns the inputs that the isolator has recorded for a command.
fn recorded(directory: &Path, command: &str) -> Vec<Value> {
    let files =
        std::fs::read_dir(directory).expect("a directory").map(|file| file.expect("a file"));
    let matching = files.filter(|file| file.file_name().to_string_lossy().starts_with(command));
    let texts = matching.map(|file| std::fs::read(file.path()).expect("read"));
    // An agent that is killed during a call leaves an empty file.
    let complete = texts.filter(|text| !text.is_empty());
    complete.map(|text| serde_json::from_slice(&text).expect("JSON")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_external_isolator_receives_every_lifecycle_call() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = directory.path().join("tapes");
    std::fs::write(&program, TAPES).expect("written");
    std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).expect("changed");
    let master = FakeMaster::start().await;
    let flag = format!("--isolation={}", program.display());
    let mut agent = AgentProcess::start_with(&master, work.path(), &[&flag]);
    master.wait_connected(1).await;
    master.launch(task("one", "echo $TAPE; exec sleep 1000")).await;
    master.wait_state("one", TaskRunning).await;
    let tape = poll("its output", || Some(output(work.path(), "one")).filter(|it| !it.is_empty()));
    assert_eq!(tape, "/dev/tape0\n");
    master.launch(task("two", "true two")).await;
    let status = master.wait_state("two", TaskFailed).await;
    assert!(status.message().contains("failed with exit status: 1: no more tapes"), "{status:?}");

    let recorded = |command| recorded(directory.path(), command);
    let isolated = recorded("isolate");
    assert_eq!(isolated.len(), 1, "{isolated:?}");
    let id = &isolated[0]["container_id"];
    assert!(Path::new(&format!("/proc/{}", isolated[0]["pid"])).exists());
    let prepared = recorded("prepare").into_iter().find(|it| it["container_id"] == *id);
    let prepared = prepared.expect("it was prepared, too");
    assert_eq!(prepared["command"]["value"], "echo $TAPE; exec sleep 1000");
    let sandbox = prepared["sandbox"].as_str().expect("a path");
    assert!(Path::new(sandbox).join("stdout").exists());

    agent.restart();
    master.wait_connected(2).await;
    assert!(recorded("recover").contains(&json!({ "containers": [id] })));
    assert_eq!(recorded("isolate").len(), 2, "isolate is repeated after a restart");
    master.kill("one", Some(Duration::ZERO)).await;
    master.wait_state("one", TaskKilled).await;
    poll("the end", || recorded("cleanup").contains(&json!({ "container_id": id })).then_some(()));
    master.launch(task("three", "test $TAPE = /dev/tape0")).await;
    master.wait_state("three", TaskFinished).await;
}
