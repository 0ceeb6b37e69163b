//! Tests of an agent that runs as a non-root user. The test itself requires root.

use std::fs;
use std::os::unix::fs::chown;

use nix::unistd::User;
use protocol::v1;
use protocol::v1::TaskState::{TaskDropped, TaskFinished, TaskKilled, TaskRunning};

use crate::support::cgroups::can_be_had;
use crate::support::containers::output;
use crate::support::{AgentProcess, DEADLINE, FakeMaster, task};

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_of_another_user_says_what_it_lacks_and_runs_tasks_as_him() {
    if !can_be_had() {
        return;
    }
    let home = tempfile::tempdir().expect("a temporary directory");
    let nobody = User::from_name("nobody").expect("users").expect("nobody");
    chown(&home, Some(nobody.uid.as_raw()), None).expect("given");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_as(&master, home.path(), &nobody);
    master.wait_connected(1).await;
    let log = fs::read_to_string(home.path().join("log")).expect("a log");
    for what in ["cgroups/cpu", "cgroups/mem", "cgroups/pids", "--launcher=linux"] {
        let why = log.lines().find_map(|line| line.strip_prefix(&format!("{what} is disabled: ")));
        let is_told =
            |why: &str| why.contains("/sys/fs/cgroup") && why.contains("Permission denied");
        assert!(why.is_some_and(is_told), "{what}: {log}");
    }
    assert!(log.contains("the agent is not root: containers run as the agent's user"), "{log}");
    // Its framework is root's.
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
