//! Tests that sandboxes and volumes are closed to other users of the host. Requires root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol::v1;

use crate::executor_volumes::volume;
use crate::support::containers::{can_create_namespaces, sandbox};
use crate::support::outcome::output_of;
use crate::support::{connected, poll, task};

const NOBODY: u32 = 65534;
const OUTSIDER: u32 = 65533;
const SCRIPT: &str = "echo marker >data/file; cat $MESOS_SANDBOX/data/file";

fn work_dir() -> tempfile::TempDir {
    let open = Permissions::from_mode(0o755);
    tempfile::Builder::new().permissions(open).tempdir().expect("a temporary directory")
}

fn with_volume(id: &str, user: &str, script: &str) -> v1::TaskInfo {
    let mut task = task(id, script);
    task.command.as_mut().expect("a command").user = Some(user.to_owned());
    task.resources.push(volume("v", "data", "RW"));
    task
}

fn files(work: &Path) -> [PathBuf; 2] {
    [sandbox(work, "t").join("stdout"), work.join("volumes/roles/r/v/file")]
}

/// Returns whether a user can read the task's output, and the file in its volume.
fn reads(work: &Path, user: u32) -> [bool; 2] {
    files(work).map(|file| {
        assert!(file.exists(), "{}", file.display());
        Command::new("cat").arg(file).uid(user).gid(user).output().expect("cat").status.success()
    })
}

/// Gives the directories the modes that an earlier release has left.
fn open(work: &Path) {
    for file in files(work) {
        for directory in file.ancestors().skip(1).take_while(|it| *it != work) {
            let _ = rustix::fs::removexattr(directory, "system.posix_acl_access");
            fs::set_permissions(directory, Permissions::from_mode(0o755)).expect("changed");
        }
    }
    assert_eq!(reads(work, OUTSIDER), [true; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_task_without_a_mount_namespace_admits_its_user() {
    if !can_create_namespaces() {
        return;
    }
    for (flags, is_admitted) in [(&[][..], true), (&["--isolation=filesystem/linux"], false)] {
        let work = work_dir();
        let (master, _agent) = connected(work.path(), flags).await;
        let output = output_of(&master, work.path(), with_volume("t", "nobody", SCRIPT)).await;
        assert_eq!(output, "marker\n");
        assert_eq!(reads(work.path(), NOBODY), [is_admitted; 2]);
        assert_eq!(reads(work.path(), OUTSIDER), [false; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_closes_existing_directories_and_keeps_the_access_of_running_tasks() {
    if !can_create_namespaces() {
        return;
    }
    // Root's task may have switched to any user.
    for (user, stays_open) in [("nobody", false), ("root", true)] {
        let work = work_dir();
        let (master, mut agent) = connected(work.path(), &[]).await;
        master.launch(with_volume("t", user, &format!("{SCRIPT}; exec sleep 1000"))).await;
        master.wait_state("t", v1::TaskState::TaskRunning).await;
        let exists = || files(work.path())[1].exists();
        poll("the volume's file", || exists().then_some(()));
        open(work.path());
        agent.restart();
        master.wait_connected(2).await;
        assert_eq!(reads(work.path(), NOBODY), [true; 2], "{user}");
        assert_eq!(reads(work.path(), OUTSIDER), [stays_open; 2], "{user}");
    }
}
