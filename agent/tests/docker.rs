//! What those who come from Docker count on. They need root and Debian's busybox-static, and say so where they are skipped.

use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use serde_json::{Value, json};

use crate::support::busybox::{BUSYBOX, can_be_had, save};
use crate::support::containers::{in_container, output};
use crate::support::{connected, task};

fn docker(parameters: &[(&str, &str)]) -> Value {
    let parameters = parameters.iter().map(|(key, value)| json!({ "key": key, "value": value }));
    let parameters: Vec<_> = parameters.collect();
    json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "parameters": parameters } })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_may_be_read_only_and_have_directories_in_memory() {
    if !can_be_had(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save(&images.path().join("tiny:1.tar"), |_| ());
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, _agent) =
        connected(work.path(), &["--isolation=filesystem/linux", &registry]).await;
    let script = "for place in /etc /run /mnt $MESOS_SANDBOX; do \
                      busybox cp /bin/busybox $place && echo $place written && $place/busybox echo run; \
                  done; echo home $HOME";
    let asked = [("read-only", "true"), ("tmpfs", "/run:size=64k"), ("tmpfs", "/mnt")];
    master.launch(in_container(task("t", script), &docker(&asked))).await;
    master.wait_state("t", TaskFinished).await;
    let expected = "/mnt written\n/mnt/mesos/sandbox written\nrun\nhome /\n";
    assert_eq!(output(work.path(), "t"), expected);
    for (key, value) in [("tmpfs", "run"), ("read-only", "yes"), ("pid", "host")] {
        master.launch(in_container(task(key, "true"), &docker(&[(key, value)]))).await;
        let status = master.wait_state(key, TaskFailed).await;
        assert!(status.message().contains(&format!("parameter '{key}'")), "{}", status.message());
    }
}
