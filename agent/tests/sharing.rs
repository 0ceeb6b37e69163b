//! Tests that directories and memory are shared only within a task group. Requires root.

use std::path::Path;
use std::time::Duration;

use protocol::v1::TaskState::TaskFinished;
use serde_json::json;

use crate::filesystems::connected;
use crate::support::containers::{can_create_namespaces, in_container, output, sandbox};
use crate::support::{self, poll, task};

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_group_share_only_declared_volumes() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let shared = |mode: &str| {
        let path = json!({ "type": "PARENT", "path": "shared" });
        let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": path });
        json!({ "volumes": [{ "container_path": "common", "mode": mode, "source": source }] })
    };
    let writes = "echo hello > common/draft; mv common/draft common/word";
    let reads = "while [ ! -e common/word ]; do sleep 0.01; done; cat common/word; \
                 touch common/x && exit 1; echo ../../* ../../containers/* | wc -w";
    let tasks = [
        in_container(task("writer", writes), &shared("RW")),
        in_container(task("reader", reads), &shared("RO")),
    ];
    master.launch_group("pod", tasks.to_vec()).await;
    master.wait_state("reader", TaskFinished).await;
    let text = std::fs::read_to_string(sandbox(work.path(), "pod").join("tasks/reader/stdout"));
    // `containers`, `shared` and the task's own container.
    assert_eq!(text.expect("output"), "hello\n3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_applies_per_mount() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux").await;
    let volume = |kind, path, inside, mode| {
        let source =
            json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": kind, "path": path } });
        json!({ "container_path": inside, "mode": mode, "source": source })
    };
    let volumes = json!({ "volumes": [
        volume("PARENT", "data", "r", "RO"), volume("PARENT", "data", "w", "RW"),
        volume("PARENT", ".", "all", "RO"), volume("SELF", "conf", "view", "RO"),
    ] });
    let script = "touch own w/a conf/b; for it in r all view; do touch $it/x && exit 1; done; \
                  ls r/a all/data/a view/b";
    master.launch_group("pod", vec![in_container(task("t", script), &volumes)]).await;
    assert_eq!(support::outcome::wait_terminal(&master, "t").await.state(), TaskFinished);
    assert!(sandbox(work.path(), "pod").join("tasks/t/own").exists());
    let volumes = [volume("SELF", "conf", "a", "RO"), volume("SELF", "data", "a/b", "RW")];
    let hidden = in_container(task("hidden", "true"), &json!({ "volumes": volumes }));
    assert!(
        support::outcome::launch_error(&master, hidden)
            .await
            .contains("would be mounted inside it")
    );
    let closed = json!({ "volumes": [volume("SELF", "conf", "a", "RO")] });
    let mut fetches =
        in_container(support::outcome::with_uri("fetches", "true", "/etc/passwd"), &closed);
    fetches.command.as_mut().expect("a command").uris[0].output_file = Some("./a/b".to_owned());
    assert!(support::outcome::launch_error(&master, fetches).await.contains("a read-only volume"));
    let alias = json!({ "volumes": [volume("SELF", "data", "a", "RW")] });
    let mut fetches =
        in_container(support::outcome::with_uri("alias", "true", "/etc/passwd"), &alias);
    fetches.command.as_mut().expect("a command").uris[0].output_file = Some("a/b".to_owned());
    fetches.resources.push(crate::executor_volumes::volume("v", "data", "RO"));
    let cause = support::outcome::launch_error(&master, fetches).await;
    assert!(cause.contains("a read-only volume"), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_memory_and_hostname_can_be_private() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), "filesystem/linux,namespaces/ipc").await;
    let marker = Path::new("/dev/shm").join(format!("mesolith-test-{}", std::process::id()));
    std::fs::write(&marker, "x").expect("written");
    let script = "ls /dev/shm; hostname; cat /etc/hostname; hostname -i; dd if=/dev/zero of=/dev/shm/x bs=1M count=3; \
                  stat -c %s /dev/shm/x; readlink /proc/self/ns/ipc";
    let own =
        json!({ "hostname": "web-1", "linux_info": { "ipc_mode": "PRIVATE", "shm_size": 2 } });
    master.launch(in_container(task("own", script), &own)).await;
    master.wait_state("own", TaskFinished).await;
    let text = output(work.path(), "own");
    let ours = std::fs::read_link("/proc/self/ns/ipc").expect("a namespace").display().to_string();
    assert!(
        text.starts_with("web-1\nweb-1\n127.0.0.1\n2097152\n") && !text.contains(&ours),
        "{text}"
    );
    let shares = json!({ "linux_info": { "ipc_mode": "SHARE_PARENT" } });
    let script = format!("cat {}; readlink /proc/self/ns/ipc", marker.display());
    master.launch(in_container(task("shares", &script), &shares)).await;
    master.wait_state("shares", TaskFinished).await;
    std::fs::remove_file(&marker).expect("removed");
    assert_eq!(output(work.path(), "shares"), format!("x{ours}\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_group_share_ipc_by_default() {
    if !can_create_namespaces() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), "filesystem/linux,namespaces/ipc").await;
    let makes = "ipcmk -Q && echo hello > /dev/shm/draft && mv /dev/shm/draft /dev/shm/word && \
                 exec sleep 1000";
    let queues = "tail -n +2 /proc/sysvipc/msg | wc -l";
    let finds = format!("while [ ! -e /dev/shm/word ]; do sleep 0.01; done; {queues}");
    let container = |mode: &str| json!({ "linux_info": { "ipc_mode": mode } });
    let finder = in_container(task("finds", &finds), &container("SHARE_PARENT"));
    master.launch_group("pod", vec![task("makes", makes), finder]).await;
    master.wait_state("finds", TaskFinished).await;
    agent.restart();
    master.wait_connected(2).await;
    let inspects = format!("ls /dev/shm; {queues}");
    let own = in_container(task("own", &inspects), &container("PRIVATE"));
    master.launch_group("pod", vec![task("late", &inspects), own]).await;
    for (id, expected) in [("finds", "1\n"), ("late", "word\n1\n"), ("own", "0\n")] {
        master.wait_state(id, TaskFinished).await;
        let text = sandbox(work.path(), "pod").join("tasks").join(id).join("stdout");
        assert_eq!(std::fs::read_to_string(text).expect("output"), expected, "{id}");
    }
    master.kill("makes", Some(Duration::ZERO)).await;
    poll("removal of the shared mounts", || {
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
        (!mounts.contains(&*work.path().to_string_lossy())).then_some(())
    });
}
