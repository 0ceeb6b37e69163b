//! Tests of volumes in containers with an image. Requires root and busybox-static.

use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::busybox::{BUSYBOX, image, is_available, save_with};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::session::Output;
use crate::support::{AgentProcess, FakeMaster, connected, task};

/// An agent that has the image `tiny:1`.
struct Fixture {
    work: TempDir,
    images: TempDir,
    master: FakeMaster,
    agent: AgentProcess,
}

/// Starts an agent whose image has this runtime configuration. Returns `None` if the host lacks the requirements.
async fn start(config: &Value) -> Option<Fixture> {
    if !is_available(&[BUSYBOX]) {
        return None;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(config, &images.path().join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "--isolation=filesystem/linux,namespaces/pid,namespaces/ipc";
    let (master, agent) = connected(work.path(), &[isolation, &registry]).await;
    Some(Fixture { work, images, master, agent })
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_may_hold_images() {
    let Some(fixture) = start(&json!({})).await else { return };
    let volume = |path: &str, mode: &str| {
        let mut volume = image("tiny:1")["mesos"].clone();
        (volume["container_path"], volume["mode"]) = (json!(path), json!(mode));
        volume
    };
    let volumes = json!([volume("data", "RO"), volume("a/b", "RW")]);
    let script = "cd $MESOS_SANDBOX; busybox cat data/etc/word; echo x > data/x || echo closed; \
                  echo new > a/b/etc/word; busybox cat a/b/etc/word; busybox ls a/b";
    for (id, mut container) in [("plain", json!({ "type": "MESOS" })), ("image", image("tiny:1"))] {
        container["volumes"] = volumes.clone();
        fixture.master.launch(in_container(task(id, script), &container)).await;
        fixture.master.wait_state(id, TaskFinished).await;
        assert_eq!(output(fixture.work.path(), id), "hello\nclosed\nnew\nbin\netc\n");
        let entries =
            sandbox(fixture.work.path(), id).join("data").read_dir().expect("a directory");
        assert_eq!(entries.count(), 0, "only the container finds the files");
    }
    let mut container = image("tiny:1");
    container["volumes"] = json!([volume("/opt/tools", "RW")]);
    fixture
        .master
        .launch(in_container(task("at", "busybox cat /opt/tools/etc/word"), &container))
        .await;
    fixture.master.wait_state("at", TaskFinished).await;
    assert_eq!(output(fixture.work.path(), "at"), "hello\n");
}

/// Containers are set up as root, but mount points are created only where the task's user could create them.
#[tokio::test(flavor = "multi_thread")]
async fn mount_points_in_host_volumes_are_created_as_the_task_user() {
    let Some(fixture) = start(&json!({})).await else {
        return;
    };
    let host = tempfile::tempdir().expect("a temporary directory");
    let nobody = nix::unistd::User::from_name("nobody").expect("users").expect("nobody");
    for (owner, expected) in [(0, TaskFailed), (nobody.uid.as_raw(), TaskFinished)] {
        let directory = host.path().join(owner.to_string());
        std::fs::create_dir(&directory).expect("created");
        std::os::unix::fs::chown(&directory, Some(owner), None).expect("changed");
        let mut container = image("tiny:1");
        container["volumes"] = json!([
            { "mode": "RW", "container_path": "/there", "host_path": directory },
            { "mode": "RW", "container_path": "/there/nologin", "host_path": "/etc/hostname" },
        ]);
        let id = owner.to_string();
        let mut task = in_container(task(&id, "exit 0"), &container);
        task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        fixture.master.launch(task).await;
        let status = fixture.master.wait_state(&id, expected).await;
        let exists = directory.join("nologin").exists();
        assert_eq!(exists, expected == TaskFinished, "{status:?}");
        assert!(exists || status.message().contains("Permission denied"), "{status:?}");
    }
}

/// A volume at `/dev` is not part of the image.
#[tokio::test(flavor = "multi_thread")]
async fn the_image_working_directory_is_never_created_on_the_host() {
    let Some(fixture) = start(&json!({ "WorkingDir": "/dev/made" })).await else {
        return;
    };
    let host = tempfile::tempdir().expect("a temporary directory");
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(host.path(), open).expect("changed");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": host.path() }]);
    let mut task = in_container(task("t", "exit 0"), &container);
    task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    fixture.master.launch(task).await;
    let status = fixture.master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("cannot create /dev/made"), "{status:?}");
    assert!(!host.path().join("made").exists());
}

/// An image's working directory may be accessible only to root, and a volume may cover it.
#[tokio::test(flavor = "multi_thread")]
async fn the_image_working_directory_does_not_bypass_host_permissions() {
    let host = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir_all(host.path().join("closed/open")).expect("created");
    for (path, mode) in [("", 0o755), ("closed", 0o700), ("closed/open", 0o755)] {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        std::fs::set_permissions(host.path().join(path), mode).expect("changed");
    }
    for (directory, expected) in
        [("/bin/closed", TaskFinished), ("/machine/closed/open", TaskFailed)]
    {
        let config = json!({ "WorkingDir": directory });
        let Some(fixture) = start(&config).await else { return };
        let mut container = image("tiny:1");
        container["volumes"] = json!([
            { "mode": "RW", "container_path": "/machine", "host_path": host.path() },
        ]);
        let mut task = in_container(task("t", "busybox pwd"), &container);
        task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        fixture.master.launch(task).await;
        let status = fixture.master.wait_state("t", expected).await;
        if expected == TaskFailed {
            let message = format!("cannot enter {directory}: Permission denied");
            assert!(status.message().contains(&message), "{status:?}");
        } else {
            assert_eq!(output(fixture.work.path(), "t"), format!("{directory}\n"));
        }
    }
}

/// Monitoring tasks mount the host's root, which must not expose other sandboxes.
#[tokio::test(flavor = "multi_thread")]
async fn a_host_root_volume_hides_the_work_directory() {
    let Some(fixture) = start(&json!({})).await else {
        return;
    };
    let mut container = image("tiny:1");
    container["volumes"] = json!([{ "mode": "RW", "container_path": "/host", "host_path": "/" }]);
    let (own, others) = (fixture.images.path().display(), fixture.work.path().display());
    let script =
        format!("busybox ls /host{own}; busybox ls /host{others}; echo mine > $MESOS_SANDBOX/file");
    fixture.master.launch(in_container(task("t", &script), &container)).await;
    fixture.master.wait_state("t", TaskFinished).await;
    assert_eq!(output(fixture.work.path(), "t"), "tiny:1.tar\n");
}

/// Session terminals are opened as root, and a volume at `/dev` can put anything at `ptmx`.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_rejects_a_ptmx_that_is_not_a_terminal() {
    let Some(fixture) = start(&json!({})).await else {
        return;
    };
    let host = tempfile::tempdir().expect("a temporary directory");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": host.path() }]);
    fixture.master.launch(in_container(task("t", "exec busybox sleep 1000"), &container)).await;
    let status = fixture.master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("an id").value;
    // The second target is masked by a device node.
    for (name, other) in [("a", "/etc/word"), ("b", "/proc/kcore")] {
        let _ = std::fs::remove_file(host.path().join("ptmx"));
        std::os::unix::fs::symlink(other, host.path().join("ptmx")).expect("a link");
        let session = Output::session(fixture.agent.port, &[&id, name], "exit 0", true);
        assert_ne!(session.status, 200, "{other}");
    }
}

/// Masking of kernel files must not depend on device nodes in a volume.
#[tokio::test(flavor = "multi_thread")]
async fn kernel_files_stay_masked_with_a_volume_at_dev() {
    let Some(fixture) = start(&json!({})).await else {
        return;
    };
    let host = tempfile::tempdir().expect("a temporary directory");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": host.path() }]);
    let script = "busybox ls /dev; busybox cat /proc/keys; busybox ls /proc/scsi; echo end";
    fixture.master.launch(in_container(task("t", script), &container)).await;
    fixture.master.wait_state("t", TaskFinished).await;
    assert_eq!(output(fixture.work.path(), "t"), "end\n");
}
