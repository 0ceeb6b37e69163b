//! Tests of Docker compatibility. Requires root and busybox-static.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use axum::response::IntoResponse;
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::executor_volumes::volume;
use crate::support::busybox::{BUSYBOX, image, is_available, save_with};
use crate::support::containers::{in_container, output};
use crate::support::outcome::{launch_error, output_of, with_uri};
use crate::support::server::Server;
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

fn docker(parameters: &[(&str, &str)]) -> Value {
    let parameters = parameters.iter().map(|(key, value)| json!({ "key": key, "value": value }));
    let parameters: Vec<_> = parameters.collect();
    json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "parameters": parameters } })
}

async fn with_image(work: &Path, images: &Path) -> (FakeMaster, AgentProcess) {
    save_with(&json!({ "StopSignal": "SIGUSR1" }), &images.join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.display());
    let plugins = format!("--docker_plugin_dirs={}", images.display());
    connected(work, &["--isolation=filesystem/linux", &registry, &plugins]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_and_tmpfs_parameters_are_applied() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let script = "for place in /etc /run /mnt $MESOS_SANDBOX; do \
                      busybox cp /bin/busybox $place && echo $place written && $place/busybox echo run; \
                  done; [ -p /dev/stdin ] || echo home $HOME > /dev/stdout";
    let parameters = [("read-only", "true"), ("tmpfs", "/run:size=64k"), ("tmpfs", "/mnt")];
    master.launch(in_container(task("t", script), &docker(&parameters))).await;
    master.wait_state("t", TaskFinished).await;
    let expected = "/mnt written\n/mnt/mesos/sandbox written\nrun\nhome /\n";
    assert_eq!(output(work.path(), "t"), expected);
    for (key, value) in [("tmpfs", "run"), ("read-only", "yes"), ("pid", "host")] {
        master.launch(in_container(task(key, "true"), &docker(&[(key, value)]))).await;
        let status = master.wait_state(key, TaskFailed).await;
        assert!(status.message().contains(&format!("parameter '{key}'")), "{}", status.message());
    }
}

/// The image's entrypoint is `echo`, and busybox selects its applet by `argv[0]`.
#[tokio::test(flavor = "multi_thread")]
async fn arguments_follow_the_entrypoint_for_docker_and_replace_argv_for_mesos() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let (value, arguments) = (Some(BUSYBOX.to_owned()), vec!["echo".to_owned(), "a".to_owned()]);
    let command =
        Some(v1::CommandInfo { shell: Some(false), value, arguments, ..Default::default() });
    for (id, container, expected) in
        [("docker", docker(&[]), "/bin/busybox echo a\n"), ("mesos", image("tiny:1"), "a\n")]
    {
        let task = v1::TaskInfo { command: command.clone(), ..task(id, "") };
        assert_eq!(output_of(&master, work.path(), in_container(task, &container)).await, expected);
    }
}

/// Marathon's documentation recommends this use of relative host paths.
#[tokio::test(flavor = "multi_thread")]
async fn sandbox_paths_can_be_mounted_anywhere_in_an_image() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let file = images.path().join("app.conf");
    fs::write(&file, "fetched\n").expect("written");
    let mut container = docker(&[]);
    let volumes =
        [("./new", "/app/new"), (".", "/app"), ("app.conf", "/etc/app.conf"), ("data", "/db")];
    let volumes =
        volumes.map(|(of, at)| json!({ "host_path": of, "container_path": at, "mode": "RW" }));
    container["volumes"] = json!(volumes);
    let using = |id, script, mode| {
        let mut task = with_uri(id, script, &file.to_string_lossy());
        task.resources.push(volume("v", "data", mode));
        in_container(task, &container)
    };
    let writes =
        using("writes", "busybox cat /etc/app.conf /app/app.conf > /db/kept; : > /app/new/x", "RW");
    output_of(&master, work.path(), writes).await;
    let reads = using("reads", "busybox cat /db/kept && ! busybox touch /db/x", "RO");
    assert_eq!(output_of(&master, work.path(), reads).await, "fetched\nfetched\n");
    container["docker"]["volume_driver"] = json!("rexray");
    let cause = launch_error(&master, in_container(task("driver", "true"), &container)).await;
    assert!(cause.contains("volume_driver"), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stop_signal_of_the_image_is_used() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_image(work.path(), images.path()).await;
    // PID 1 would ignore a signal that it has no handler for.
    master
        .launch(in_container(task("t", "exec busybox sleep 1000"), &docker(&[("init", "true")])))
        .await;
    master.wait_state("t", TaskRunning).await;
    master.kill("t", Some(Duration::from_secs(1000))).await;
    let status = master.wait_state("t", TaskKilled).await;
    assert_eq!(status.message(), "Command terminated with signal User defined signal 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_timeout_replaces_the_agents_grace_period() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(&json!({}), &images.path().join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.path().display());
    let flags = ["--containerizers=docker,mesos", "--docker_stop_timeout=1days", &registry];
    let (master, _agent) = connected(work.path(), &flags).await;
    // PID 1 ignores SIGTERM, so each task ends only when its grace period does.
    for (id, timeout, policy) in [("short", "1", None), ("policy", "-1", Some(Duration::ZERO))] {
        let container = docker(&[("stop-timeout", timeout)]);
        master.launch(in_container(task(id, "exec busybox sleep 1000"), &container)).await;
        master.wait_state(id, TaskRunning).await;
        master.kill(id, policy).await;
        let status = master.wait_state(id, TaskKilled).await;
        assert!(status.message().contains("Killed"), "{status:?}");
    }
}

/// Image entrypoints often `chown` their standard streams.
#[tokio::test(flavor = "multi_thread")]
async fn standard_streams_never_use_the_host_dev_null() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    save_with(&json!({}), &images.path().join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.path().display());
    let flags = ["--isolation=filesystem/linux,namespaces/pid", &registry];
    let (master, _agent) = connected(work.path(), &flags).await;
    let host_null = std::fs::metadata("/dev/null").expect("a device");
    let check = "echo ignored && busybox stat -Lc '%t:%T %d' /proc/$$/fd/[012] | busybox tee draft && busybox mv draft seen";
    let check = json!({ "type": "COMMAND", "delay_seconds": 0, "command": { "command": { "value": check } } });
    let check = protocol::json::from_slice(check.to_string().as_bytes()).ok();
    let script = "until [ -e seen ]; do busybox sleep 0.01; done; busybox cat /dev/stdin seen >> /proc/1/fd/1; \
                  busybox stat -Lc '%t:%T %d' /dev/stdin /proc/1/fd/0";
    for (id, container) in [("docker", docker(&[])), ("mesos", image("tiny:1"))] {
        let task =
            v1::TaskInfo { check: check.clone(), ..in_container(task(id, script), &container) };
        let text = output_of(&master, work.path(), task).await;
        let is_own =
            |line: &&str| line.starts_with("1:3 ") && *line != format!("1:3 {}", host_null.dev());
        // The check's stdout and stderr are a pipe, from which the agent reads the cause of a failure.
        let pipes = text.lines().filter(|line| line.starts_with("0:0 ")).count();
        assert_eq!((text.lines().filter(is_own).count(), pipes), (3, 2), "{text}");
    }
}

/// Starts an agent with the `docker` containerizer and an image whose user is 77.
async fn with_containerizer(
    work: &Path,
    images: &Path,
    more: &[&str],
) -> (FakeMaster, AgentProcess) {
    save_with(&json!({ "User": "77" }), &images.join("tiny:1.tar"));
    let registry = format!("--docker_registry={}", images.display());
    connected(work, &[&["--containerizers=docker,mesos", &registry], more].concat()).await
}

fn as_nobody(id: &str, script: &str, container: &Value) -> v1::TaskInfo {
    let mut task = in_container(task(id, script), container);
    task.command.get_or_insert_default().user = Some("nobody".to_owned());
    task
}

#[tokio::test(flavor = "multi_thread")]
async fn the_docker_containerizer_leaves_plain_tasks_alone_and_withholds_privileges() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let flags = [
        "--docker_user=image",
        "--sandbox_directory=/box",
        "--docker_ignore_parameters=log-driver",
    ];
    let (master, _agent) = with_containerizer(work.path(), images.path(), &flags).await;
    let plain = output_of(&master, work.path(), task("plain", "readlink /proc/self/ns/mnt")).await;
    assert_eq!(Path::new(plain.trim()), fs::read_link("/proc/self/ns/mnt").expect("a link"));
    let user = as_nobody(
        "image-user",
        "busybox id -u; busybox ls $MESOS_SANDBOX/stdout",
        &docker(&[("log-driver", "gelf")]),
    );
    assert_eq!(output_of(&master, work.path(), user).await, "77\n/box/stdout\n");
    for (key, value, remedy) in [
        ("privileged", "true", "--docker-allow-privileged"),
        ("cap-add", "SYS_ADMIN", "--docker-allow-privileged"),
        ("device", "/dev/kmsg", "--allowed-devices"),
        ("sysctl", "net.no_such_setting=1", "not in a private namespace"),
        ("user", "moon", "no user 'moon'"),
    ] {
        let cause =
            launch_error(&master, in_container(task(key, "true"), &docker(&[(key, value)]))).await;
        assert!(cause.contains(&format!("parameter '{key}'")) && cause.contains(remedy), "{cause}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_containers_keep_a_non_root_task_user_by_default() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let flags = ["--docker_allow_privileged"];
    let (master, _agent) = with_containerizer(work.path(), images.path(), &flags).await;
    let task = as_nobody("t", "busybox id -u; busybox grep NoNew /proc/1/status", &docker(&[]));
    assert_eq!(output_of(&master, work.path(), task).await, "65534\nNoNewPrivs:\t1\n");
    for (key, value) in [("user", "0"), ("group-add", "0"), ("privileged", "true")] {
        let cause = launch_error(&master, as_nobody(key, "true", &docker(&[(key, value)]))).await;
        assert!(cause.contains(&format!("'{key}' requires the task user root")), "{cause}");
    }
    let volume = format!("{}/new:/new", images.path().display());
    let cause =
        launch_error(&master, as_nobody("path", "true", &docker(&[("volume", &volume)]))).await;
    assert!(cause.contains("cannot create host path"), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_under_the_task_user_names_the_flag_for_the_image_user() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, _agent) = with_containerizer(work.path(), images.path(), &[]).await;
    master.launch(as_nobody("nobody", "busybox touch /etc/new", &docker(&[]))).await;
    let status = master.wait_state("nobody", TaskFailed).await;
    let message = status.message();
    assert!(message.starts_with("Command exited with status 1; "), "{message}");
    assert!(message.contains("--docker-user"), "{message}");
    master.launch(in_container(task("root", "exit 1"), &docker(&[]))).await;
    let status = master.wait_state("root", TaskFailed).await;
    assert_eq!(status.message(), "Command exited with status 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_limits_need_no_isolator_and_survive_an_agent_restart() {
    if !is_available(&[BUSYBOX]) || !crate::support::cgroups::is_available() {
        return;
    }
    let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (master, mut agent) =
        with_containerizer(work.path(), images.path(), &["--isolation=posix/cpu,posix/mem"]).await;
    let volume = format!("{}:/host", images.path().display());
    let container =
        docker(&[("memory", "16m"), ("memory-swap", "16m"), ("user", "0"), ("volume", &volume)]);
    let script = "until [ -e /host/go ]; do busybox sleep 0.05; done; busybox dd if=/dev/zero of=/dev/null bs=200M count=1";
    master.launch(in_container(task("t", script), &container)).await;
    master.wait_state("t", TaskRunning).await;
    agent.restart();
    master.wait_connected(2).await;
    output_of(&master, work.path(), task("recovered", "true")).await;
    fs::write(images.path().join("go"), "").expect("written");
    let status = master.wait_state("t", TaskFailed).await;
    assert!(status.message().contains("Requested: 16MB"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_container_gets_docker_volumes_and_created_host_paths() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, host] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let source = json!({ "type": "DOCKER_VOLUME", "docker_volume": { "name": "db" } });
    let info = json!({ "type": "MESOS", "volumes": [
        { "container_path": "named", "mode": "RW", "source": source },
        { "container_path": "host", "mode": "RW", "host_path": host.path().join("a/b") },
    ] });
    let default = format!("--default_container_info={info}");
    let creation = format!("--host_path_volume_force_creation={}", host.path().display());
    let (master, _agent) = connected(
        work.path(),
        &["--isolation=filesystem/linux,docker/volume", &default, &creation],
    )
    .await;
    output_of(&master, work.path(), task("t", "touch named/x host/x")).await;
    assert!(work.path().join("volumes/docker/db/_data/x").exists());
    assert!(host.path().join("a/b/x").exists());
}

/// NFS plugins name a volume after its server and export.
#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_volume_can_have_a_slash_in_its_name() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let [work, images, export] =
        [(); 3].map(|()| tempfile::tempdir().expect("a temporary directory"));
    fs::write(export.path().join("word"), "exported\n").expect("written");
    let response = json!({ "Mountpoint": export.path(), "Volume": {} }).to_string();
    let plugin = Server::start("127.0.0.1", move |_| response.clone().into_response()).await;
    fs::write(images.path().join("nfs.spec"), format!("tcp://{}", plugin.address))
        .expect("written");
    let (master, _agent) = with_image(work.path(), images.path()).await;
    let mut container = docker(&[]);
    container["docker"]["volume_driver"] = json!("nfs");
    container["volumes"] =
        json!([{ "host_path": "host/export", "container_path": "/data", "mode": "RW" }]);
    let reader = in_container(task("t", "busybox cat /data/word"), &container);
    assert_eq!(output_of(&master, work.path(), reader).await, "exported\n");
    poll("an unmount", || {
        plugin.take_requests().into_iter().find(|it| it.path == "/VolumeDriver.Unmount")
    });
}
