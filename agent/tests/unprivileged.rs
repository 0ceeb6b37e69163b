//! Tests of an agent that runs as a non-root user. The test itself requires root.

use std::fs;
use std::os::unix::fs::chown;

use nix::unistd::User;
use protocol::v1;
use protocol::v1::TaskState::{TaskDropped, TaskFinished, TaskKilled, TaskRunning};

use crate::support::cgroups::is_available;
use crate::support::containers::output;
use crate::support::{AgentProcess, DEADLINE, FakeMaster, task};

#[tokio::test(flavor = "multi_thread")]
async fn a_non_root_agent_logs_missing_features_and_runs_tasks_as_its_user() {
    if !is_available() {
        return;
    }
    let home = tempfile::tempdir().expect("a temporary directory");
    let nobody = User::from_name("nobody").expect("users").expect("nobody");
    chown(&home, Some(nobody.uid.as_raw()), None).expect("chown");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_as(&master, home.path(), &nobody);
    master.wait_connected(1).await;
    let log = fs::read_to_string(home.path().join("log")).expect("a log");
    for feature in ["cgroups/cpu", "cgroups/mem", "cgroups/pids", "--launcher=linux"] {
        let cause =
            log.lines().find_map(|line| line.strip_prefix(&format!("{feature} is disabled: ")));
        let is_explained =
            |cause: &str| cause.contains("/sys/fs/cgroup") && cause.contains("Permission denied");
        assert!(cause.is_some_and(is_explained), "{feature}: {log}");
    }
    assert!(log.contains("the agent is not root: containers run as the agent's user"), "{log}");
    // The framework's user is root.
    master.launch(task("own", "id -u")).await;
    master.wait_state("own", TaskFinished).await;
    assert_eq!(output(&agent.work_dir, "own"), format!("{}\n", nobody.uid));
    master.launch(task("waits", "exec sleep 1000")).await;
    master.wait_state("waits", TaskRunning).await;
    master.kill("waits", Some(DEADLINE)).await;
    master.wait_state("waits", TaskKilled).await;
    let mut limited = task("limited", "true");
    limited.limits.insert("mem".to_owned(), v1::value::Scalar { value: 64.0 });
    master.launch(limited).await;
    master.wait_state("limited", TaskDropped).await;
}
