//! Tests what the executors of other users reach on an agent without authentication. Requires root and python3.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use protocol::v1;

use crate::support::busybox::is_available;
use crate::support::containers::sandbox;
use crate::support::executor::custom;
use crate::support::{connected, poll};

const PYTHON: &str = "/usr/bin/python3";
const EXECUTOR: &str = include_str!("support/probing_executor.py");

fn task_of(id: &str, user: &str, words: &[&str]) -> v1::TaskInfo {
    let mut task = custom(id, "");
    let executor = task.executor.as_mut().expect("an executor");
    executor.executor_id = id.into();
    executor.command = Some(v1::CommandInfo {
        user: Some(user.to_owned()),
        shell: Some(false),
        value: Some(words[0].to_owned()),
        arguments: words.iter().map(|word| (*word).to_owned()).collect(),
        ..Default::default()
    });
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_of_another_user_reaches_only_its_own_containers() {
    if !is_available(&[PYTHON]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    fs::set_permissions(work.path(), Permissions::from_mode(0o755)).expect("chmod");
    let (master, _agent) = connected(work.path(), &["--http_executor_domain_sockets"]).await;
    master.launch(task_of("other", "nobody", &["/bin/sleep", "1000"])).await;
    let other = poll("the other executor", || sandbox(work.path(), "other").canonicalize().ok());
    let other = other.file_name().expect("a name").to_string_lossy();
    // The executor that starts as root drops its privileges.
    for (user, allowed) in [("nobody", "subscribe nested"), ("root", "subscribe")] {
        master.launch(task_of(user, user, &[PYTHON, "-c", EXECUTOR, &other])).await;
        let read = |name| fs::read_to_string(sandbox(work.path(), user).join(name)).ok();
        let output = poll("the statuses", || {
            let errors = read("stderr").unwrap_or_default();
            assert!(!errors.contains("Traceback"), "{errors}");
            read("stdout").filter(|it| it.ends_with("done\n"))
        });
        assert_eq!(output, format!("tcp {allowed}\nunix {allowed}\ndone\n"), "{user}");
    }
}
