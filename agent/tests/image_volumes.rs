//! Tests of volumes in containers with an image. Requires root and busybox-static.

use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskRunning};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::busybox::{BUSYBOX, can_be_had, image, save_with};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::session::Output;
use crate::support::{AgentProcess, FakeMaster, connected, task};

/// An agent that has the image `tiny:1`.
struct Place {
    work: TempDir,
    images: TempDir,
    master: FakeMaster,
    agent: AgentProcess,
}

/// Starts one whose image says this of how its programs run; none where it cannot be had.
async fn start(said: &Value) -> Option<Place> {
    if !can_be_had(&[BUSYBOX]) {
        return None;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(said, &images.path().join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.path().display());
    let isolation = "--isolation=filesystem/linux,namespaces/pid,namespaces/ipc";
    let (master, agent) = connected(work.path(), &[isolation, &registry]).await;
    Some(Place { work, images, master, agent })
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_may_hold_images() {
    let Some(place) = start(&json!({})).await else { return };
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
        place.master.launch(in_container(task(id, script), &container)).await;
        place.master.wait_state(id, TaskFinished).await;
        assert_eq!(output(place.work.path(), id), "hello\nclosed\nnew\nbin\netc\n");
        let there = sandbox(place.work.path(), id).join("data").read_dir().expect("a directory");
        assert_eq!(there.count(), 0, "only the container finds the files");
    }
    let mut container = image("tiny:1");
    container["volumes"] = json!([volume("/opt/tools", "RW")]);
    place
        .master
        .launch(in_container(task("at", "busybox cat /opt/tools/etc/word"), &container))
        .await;
    place.master.wait_state("at", TaskFinished).await;
    assert_eq!(output(place.work.path(), "at"), "hello\n");
}

/// Root prepares containers, and makes what their users name only where they could.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_in_a_directory_of_the_machine_is_no_way_to_make_files_there() {
    let Some(place) = start(&json!({})).await else {
        return;
    };
    let machine = tempfile::tempdir().expect("a temporary directory");
    let nobody = nix::unistd::User::from_name("nobody").expect("users").expect("nobody");
    for (owner, expected) in [(0, TaskFailed), (nobody.uid.as_raw(), TaskFinished)] {
        let directory = machine.path().join(owner.to_string());
        std::fs::create_dir(&directory).expect("made");
        std::os::unix::fs::chown(&directory, Some(owner), None).expect("changed");
        let mut container = image("tiny:1");
        container["volumes"] = json!([
            { "mode": "RW", "container_path": "/there", "host_path": directory },
            { "mode": "RW", "container_path": "/there/nologin", "host_path": "/etc/hostname" },
        ]);
        let id = owner.to_string();
        let mut task = in_container(task(&id, "exit 0"), &container);
        task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        place.master.launch(task).await;
        let status = place.master.wait_state(&id, expected).await;
        let is_there = directory.join("nologin").exists();
        assert_eq!(is_there, expected == TaskFinished, "{status:?}");
        assert!(is_there || status.message().contains("Permission denied"), "{status:?}");
    }
}

/// What is mounted at /dev is no part of the image.
#[tokio::test(flavor = "multi_thread")]
async fn an_image_chooses_no_directory_to_be_made_on_the_machine() {
    let Some(place) = start(&json!({ "WorkingDir": "/dev/made" })).await else {
        return;
    };
    let machine = tempfile::tempdir().expect("a temporary directory");
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(machine.path(), open).expect("changed");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": machine.path() }]);
    let mut task = in_container(task("t", "exit 0"), &container);
    task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
    place.master.launch(task).await;
    let status = place.master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("cannot create /dev/made"), "{status:?}");
    assert!(!machine.path().join("made").exists());
}

/// Images start where only root can go, and a volume may be there instead.
#[tokio::test(flavor = "multi_thread")]
async fn an_image_starts_in_no_directory_of_the_machine_that_is_closed() {
    let machine = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir_all(machine.path().join("closed/open")).expect("made");
    for (path, mode) in [("", 0o755), ("closed", 0o700), ("closed/open", 0o755)] {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        std::fs::set_permissions(machine.path().join(path), mode).expect("changed");
    }
    for (directory, expected) in
        [("/bin/closed", TaskFinished), ("/machine/closed/open", TaskFailed)]
    {
        let said = json!({ "WorkingDir": directory });
        let Some(place) = start(&said).await else { return };
        let mut container = image("tiny:1");
        container["volumes"] = json!([
            { "mode": "RW", "container_path": "/machine", "host_path": machine.path() },
        ]);
        let mut task = in_container(task("t", "busybox pwd"), &container);
        task.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        place.master.launch(task).await;
        let status = place.master.wait_state("t", expected).await;
        if expected == TaskFailed {
            let message = format!("cannot enter {directory}: Permission denied");
            assert!(status.message().contains(&message), "{status:?}");
        } else {
            assert_eq!(output(place.work.path(), "t"), format!("{directory}\n"));
        }
    }
}

/// Who watches machines wants to see their files, and finds nothing of other tasks there.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_all_the_machine_shows_nothing_of_the_agent() {
    let Some(place) = start(&json!({})).await else {
        return;
    };
    let mut container = image("tiny:1");
    container["volumes"] = json!([{ "mode": "RW", "container_path": "/host", "host_path": "/" }]);
    let (own, others) = (place.images.path().display(), place.work.path().display());
    let script =
        format!("busybox ls /host{own}; busybox ls /host{others}; echo mine > $MESOS_SANDBOX/file");
    place.master.launch(in_container(task("t", &script), &container)).await;
    place.master.wait_state("t", TaskFinished).await;
    assert_eq!(output(place.work.path(), "t"), "tiny:1.tar\n");
}

/// Root opens the terminals of sessions, and volumes may have anything where those are made.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_opens_nothing_but_terminals_for_its_own() {
    let Some(place) = start(&json!({})).await else {
        return;
    };
    let machine = tempfile::tempdir().expect("a temporary directory");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": machine.path() }]);
    place.master.launch(in_container(task("t", "exec busybox sleep 1000"), &container)).await;
    let status = place.master.wait_state("t", TaskRunning).await;
    let id = status.container_status.and_then(|status| status.container_id).expect("an id").value;
    // the second is a device there
    for (name, other) in [("a", "/etc/word"), ("b", "/proc/kcore")] {
        let _ = std::fs::remove_file(machine.path().join("ptmx"));
        std::os::unix::fs::symlink(other, machine.path().join("ptmx")).expect("a link");
        let session = Output::session(place.agent.port, &[&id, name], "exit 0", true);
        assert_ne!(session.status, 200, "{other}");
    }
}

/// What hides the kernel's files is not to be found in volumes.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_at_dev_opens_nothing_of_the_kernel() {
    let Some(place) = start(&json!({})).await else {
        return;
    };
    let machine = tempfile::tempdir().expect("a temporary directory");
    let mut container = image("tiny:1");
    container["volumes"] =
        json!([{ "mode": "RW", "container_path": "/dev", "host_path": machine.path() }]);
    let script = "busybox ls /dev; busybox cat /proc/keys; busybox ls /proc/scsi; echo end";
    place.master.launch(in_container(task("t", script), &container)).await;
    place.master.wait_state("t", TaskFinished).await;
    assert_eq!(output(place.work.path(), "t"), "end\n");
}
