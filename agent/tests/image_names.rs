//! Tests of image reference resolution and caching. Requires root, busybox-static and, for one test, skopeo.

use std::path::Path;

use protocol::v1::TaskState::{TaskFinished, TaskRunning};
use serde_json::json;

use crate::support;
use crate::support::busybox::{BUSYBOX, can_be_had, image, save_deep, save_with};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::layout::{self, SKOPEO};
use crate::support::outcome::{end, of_image, refusal, said};
use crate::support::{AgentProcess, FakeMaster, poll, task};

async fn connected(work: &Path, images: &Path, more: &[&str]) -> (FakeMaster, AgentProcess) {
    let registry = format!("--docker_registry={}", images.display());
    let own = [
        "--isolation=filesystem/linux,namespaces/pid",
        "--image_provisioner_backend=overlay",
        &registry,
    ];
    support::connected(work, &[&own, more].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn images_come_from_oci_layouts() {
    if !can_be_had(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    layout::add(&images.path().join("a/tiny"), Some("1"), "one");
    let second = layout::add(&images.path().join("a/tiny"), Some("2"), "two");
    layout::add(&images.path().join("bare"), None, "without a tag");
    let (master, _agent) = connected(work.path(), images.path(), &[]).await;
    let exact = format!("a/tiny@{}", second["digest"].as_str().expect("a digest"));
    for (id, name, expected) in [
        ("second", "a/tiny:2", "two\n"),
        ("first", "a/tiny:1", "one\n"),
        ("by-digest", &exact, "two\n"),
        ("only", "bare", "without a tag\n"),
    ] {
        assert_eq!(said(&master, work.path(), of_image(id, &image(name))).await, expected);
    }
    let looks = in_container(task("looks", "busybox cat word; busybox ls"), &image("a/tiny:1"));
    let found = said(&master, work.path(), looks).await;
    assert_eq!(found, "hello\nhostname\nhosts\npasswd\nresolv.conf\nword\n");
    for (id, name, tag) in [("no-tag", "a/tiny", "latest"), ("other-tag", "bare:3", "3")] {
        let why = refusal(&master, of_image(id, &image(name))).await;
        assert!(why.contains(&format!("has no image '{tag}'")), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_without_a_tag_is_the_latest() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(&json!({}), &images.path().join("tiny.tar"));
    let (master, _agent) = connected(work.path(), images.path(), &[]).await;
    for (id, name) in [("bare", "tiny"), ("latest", "tiny:latest")] {
        said(&master, work.path(), in_container(task(id, "true"), &image(name))).await;
    }
    assert!(
        refusal(&master, of_image("other", &image("tiny:1")))
            .await
            .contains("cannot find tiny:1.tar")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_that_has_changed_is_seen_by_who_asks_again() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    let archive = images.path().join("tiny:1.tar");
    let (master, _agent) = connected(work.path(), images.path(), &[]).await;
    let (cached, mut fresh) = (image("tiny:1"), image("tiny:1"));
    fresh["mesos"]["image"]["cached"] = json!(false);
    let docker = json!({ "type": "DOCKER", "docker": { "image": "tiny:1" } });
    let mut forced = docker.clone();
    forced["docker"]["force_pull_image"] = json!(true);
    for (id, tagged, container, expected) in [
        ("first", "one", &cached, "one\n"),
        ("cached", "two", &cached, "one\n"),
        ("fresh", "two", &fresh, "two\n"),
        ("docker", "three", &docker, "two\n"),
        ("forced", "three", &forced, "three\n"),
        ("later", "four", &cached, "three\n"),
    ] {
        save_with(&json!({ "Cmd": [tagged] }), &archive);
        assert_eq!(said(&master, work.path(), of_image(id, container)).await, expected, "{id}");
    }
    std::fs::remove_file(archive).expect("removed");
    let why = refusal(&master, of_image("gone", &fresh)).await;
    assert!(why.contains("cannot find tiny:1.tar"), "the old one will not do: {why}");
    assert_eq!(said(&master, work.path(), of_image("stays", &cached)).await, "three\n");
}

/// The flag that keeps this share of the disk free, and the image `kept`. No disk lacks 0, and each lacks 1.
fn collecting(headroom: f64) -> String {
    let config = json!({
        "image_disk_headroom": headroom,
        "image_disk_watch_interval": { "nanoseconds": 5_000_000 },
        "excluded_images": [{ "type": "DOCKER", "docker": { "name": "kept" } }],
    });
    format!("--image_gc_config={config}")
}

#[tokio::test(flavor = "multi_thread")]
async fn images_that_nobody_needs_go_when_the_disk_is_short() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    // Each has the layers of the one before, and one more.
    for (name, more) in [("kept", 1), ("used", 2), ("idle", 3)] {
        save_deep(&images.path().join(format!("{name}:latest.tar")), more);
    }
    let (master, mut agent) = connected(work.path(), images.path(), &[&collecting(0.0)]).await;
    let reads = |id, name| in_container(task(id, "busybox cat number"), &image(name));
    assert_eq!(said(&master, work.path(), reads("idle", "idle")).await, "2");
    assert_eq!(said(&master, work.path(), reads("kept", "kept")).await, "0");
    let waits = "until [ -e $MESOS_SANDBOX/go ]; do busybox sleep 0.01; done; busybox cat number";
    master.launch(in_container(task("used", waits), &image("used"))).await;
    master.wait_state("used", TaskRunning).await;
    images.close().expect("nothing can be fetched again");
    let layers = || std::fs::read_dir(work.path().join("images/layers")).expect("layers").count();
    assert_eq!(layers(), 5, "there is room for all");

    agent.flags.pop();
    agent.flags.push(collecting(1.0));
    agent.restart();
    poll("the end of an image", || (layers() < 5).then_some(()));
    let why = refusal(&master, reads("idle-again", "idle")).await;
    assert!(why.contains("cannot find idle:latest.tar"), "{why}");
    assert_eq!(layers(), 4, "a container needs the others");
    std::fs::write(sandbox(work.path(), "used").join("go"), "").expect("written");
    assert_eq!(end(&master, "used").await.state(), TaskFinished);
    assert_eq!(output(work.path(), "used"), "1");
    poll("the end of what it needed", || (layers() < 4).then_some(()));
    assert_eq!(said(&master, work.path(), reads("kept-again", "kept")).await, "0");
}
