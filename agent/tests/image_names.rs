//! Tests of image reference resolution and caching. Requires root, busybox-static and, for one test, skopeo.

use std::path::Path;

use protocol::v1::TaskState::{TaskFinished, TaskRunning};
use serde_json::json;

use crate::support;
use crate::support::busybox::{BUSYBOX, image, is_available, save_deep, save_with};
use crate::support::containers::{in_container, output, sandbox};
use crate::support::layout::{self, SKOPEO};
use crate::support::outcome::{launch_error, of_image, output_of, wait_terminal};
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
    if !is_available(&[BUSYBOX, SKOPEO]) {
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
        assert_eq!(output_of(&master, work.path(), of_image(id, &image(name))).await, expected);
    }
    let inspects = in_container(task("looks", "busybox cat word; busybox ls"), &image("a/tiny:1"));
    let found = output_of(&master, work.path(), inspects).await;
    assert_eq!(found, "hello\nhostname\nhosts\npasswd\nresolv.conf\nword\n");
    for (id, name, tag) in [("no-tag", "a/tiny", "latest"), ("other-tag", "bare:3", "3")] {
        let cause = launch_error(&master, of_image(id, &image(name))).await;
        assert!(cause.contains(&format!("has no image '{tag}'")), "{cause}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_without_a_tag_is_the_latest() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(&json!({}), &images.path().join("tiny.tar"));
    let (master, _agent) = connected(work.path(), images.path(), &[]).await;
    for (id, name) in [("bare", "tiny"), ("latest", "tiny:latest")] {
        output_of(&master, work.path(), in_container(task(id, "true"), &image(name))).await;
    }
    assert!(
        launch_error(&master, of_image("other", &image("tiny:1")))
            .await
            .contains("cannot find tiny:1.tar")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_tag_is_pulled_only_when_the_cache_is_bypassed() {
    if !is_available(&[BUSYBOX]) {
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
        assert_eq!(
            output_of(&master, work.path(), of_image(id, container)).await,
            expected,
            "{id}"
        );
    }
    std::fs::remove_file(archive).expect("removed");
    let cause = launch_error(&master, of_image("gone", &fresh)).await;
    assert!(cause.contains("cannot find tiny:1.tar"), "the old one will not do: {cause}");
    assert_eq!(output_of(&master, work.path(), of_image("stays", &cached)).await, "three\n");
}

/// Returns an image GC flag that excludes the image `kept`. Headroom 0 never triggers collection, and 1 always does.
fn image_gc_flag(headroom: f64) -> String {
    let config = json!({
        "image_disk_headroom": headroom,
        "image_disk_watch_interval": { "nanoseconds": 5_000_000 },
        "excluded_images": [{ "type": "DOCKER", "docker": { "name": "kept" } }],
    });
    format!("--image_gc_config={config}")
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_images_are_collected_when_disk_space_is_low() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let images = tempfile::tempdir().expect("a temporary directory");
    // Each image adds one layer to the previous one.
    for (name, more) in [("kept", 1), ("used", 2), ("idle", 3)] {
        save_deep(&images.path().join(format!("{name}:latest.tar")), more);
    }
    let (master, mut agent) = connected(work.path(), images.path(), &[&image_gc_flag(0.0)]).await;
    let reads = |id, name| in_container(task(id, "busybox cat number"), &image(name));
    assert_eq!(output_of(&master, work.path(), reads("idle", "idle")).await, "2");
    assert_eq!(output_of(&master, work.path(), reads("kept", "kept")).await, "0");
    let waits = "until [ -e $MESOS_SANDBOX/go ]; do busybox sleep 0.01; done; busybox cat number";
    master.launch(in_container(task("used", waits), &image("used"))).await;
    master.wait_state("used", TaskRunning).await;
    images.close().expect("nothing can be fetched again");
    let layers = || std::fs::read_dir(work.path().join("images/layers")).expect("layers").count();
    assert_eq!(layers(), 5, "nothing is collected");

    agent.flags.pop();
    agent.flags.push(image_gc_flag(1.0));
    agent.restart();
    poll("removal of an image", || (layers() < 5).then_some(()));
    let cause = launch_error(&master, reads("idle-again", "idle")).await;
    assert!(cause.contains("cannot find idle:latest.tar"), "{cause}");
    assert_eq!(layers(), 4, "a container needs the others");
    std::fs::write(sandbox(work.path(), "used").join("go"), "").expect("written");
    assert_eq!(wait_terminal(&master, "used").await.state(), TaskFinished);
    assert_eq!(output(work.path(), "used"), "1");
    poll("removal of its layers", || (layers() < 4).then_some(()));
    assert_eq!(output_of(&master, work.path(), reads("kept-again", "kept")).await, "0");
}
