//! The example of the library for schedulers runs against real daemons.

#[expect(dead_code, reason = "its main function reads the environment")]
#[path = "../../common/framework/examples/batch.rs"]
mod batch;

use mesolith_framework::{Config, framework, run};

use crate::support::{DEADLINE, Process, client, daemon, free_ports};

#[tokio::test]
async fn the_example_runs_each_task_once_and_removes_its_framework() {
    let (dir, [port, agent_port]) = (tempfile::tempdir().expect("a directory"), free_ports());
    let address = format!("127.0.0.1:{port}");
    let _master = Process::spawn(&mut daemon("master", &port, dir.path()));
    let mut agent = daemon("agent", &agent_port, dir.path());
    let _agent = Process::spawn(agent.args(["--master", &address, "--resources=cpus:1;mem:256"]));

    let (config, mut batch) =
        (Config::for_masters(&address).expect("valid"), batch::Batch::new(None));
    let ran = tokio::time::timeout(DEADLINE, run(config, framework("batch"), &mut batch)).await;
    ran.expect("in time").expect("all tasks finish");

    let list = |words: &[&str]| client(words, &address).expect("a list");
    assert_eq!(list(&["events", "--event", "TaskLaunched"]).lines().count(), 3);
    assert_eq!(list(&["task", "list", "--all"]).matches("TASK_FINISHED").count(), 3);
    assert!(list(&["framework", "list", "--all"]).contains("COMPLETED"));
}
