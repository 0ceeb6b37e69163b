//! Tests of the logs, signals, limits and failure messages of DOCKER containers. Requires root and busybox-static.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskKilled, TaskRunning};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::{in_container, sandbox};
use crate::support::outcome::{launch_error, output_of};
use crate::support::{AgentProcess, FakeMaster, connected, task};

/// An agent that has no registry, and into which the image `tiny:1` was loaded.
struct Host {
    master: FakeMaster,
    _agent: AgentProcess,
    work: TempDir,
}

impl Host {
    async fn start(image_config: &Value, flags: &[&str]) -> Option<Self> {
        if !busybox::is_available(&[BUSYBOX]) {
            return None;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let flags = [&["--containerizers=docker,mesos", "--docker_registry=/none"], flags].concat();
        let (master, agent) = connected(work.path(), &flags).await;
        let host = Self { master, _agent: agent, work };
        host.load(image_config);
        Some(host)
    }

    fn load(&self, image_config: &Value) {
        let archive = tempfile::NamedTempFile::new().expect("a file");
        busybox::save_with(image_config, archive.path());
        let names =
            agent::load_images(self.work.path(), File::open(archive.path()).expect("opened"));
        assert_eq!(names.expect("loaded"), ["tiny:1"]);
    }

    async fn output(&self, task: v1::TaskInfo) -> String {
        output_of(&self.master, self.work.path(), task).await
    }
}

fn docker(id: &str, script: &str, parameters: &[(&str, &str)]) -> v1::TaskInfo {
    let parameters: Vec<_> =
        parameters.iter().map(|(key, value)| json!({ "key": key, "value": value })).collect();
    in_container(
        task(id, script),
        &json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "parameters": parameters } }),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn loading_an_image_again_replaces_it() {
    let Some(host) = Host::start(&json!({ "Env": ["VERSION=1"] }), &[]).await else { return };
    assert_eq!(host.output(docker("first", "echo $VERSION", &[])).await, "1\n");
    host.load(&json!({ "Env": ["VERSION=2"] }));
    assert_eq!(host.output(docker("second", "echo $VERSION", &[])).await, "2\n");
    let script = "echo one; echo two > /dev/stdout; echo $VERSION";
    let mesos = in_container(task("mesos", script), &busybox::image("docker.io/library/tiny:1"));
    assert_eq!(host.output(mesos).await, "one\ntwo\n2\n");
    agent::load_images(host.work.path(), &b"not an archive"[..]).expect_err("rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn output_goes_to_syslog_and_is_rotated() {
    let Some(host) = Host::start(&json!({}), &[]).await else { return };
    let server = UdpSocket::bind("127.0.0.1:0").expect("bound");
    server.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
    let address = format!("syslog-address=udp://{}", server.local_addr().expect("an address"));
    let parameters =
        [("log-driver", "syslog"), ("log-opt", &address), ("log-opt", "tag={{.ImageName}}")];
    assert_eq!(host.output(docker("logged", "echo hello", &parameters)).await, "hello\n");
    let mut message = [0; 100];
    let length = server.recv(&mut message).expect("a message");
    assert_eq!(&message[..length], b"<30>tiny:1: hello\n");
    let named = [parameters[0], parameters[1], ("log-opt", "tag={{.Name}}"), ("name", "shop_web")];
    host.output(docker("named", "echo hello", &named)).await;
    let length = server.recv(&mut message).expect("a message");
    assert_eq!(&message[..length], b"<30>shop_web: hello\n");

    host.output(docker(
        "rotated",
        "busybox seq 10000",
        &[("log-opt", "max-size=4k"), ("log-opt", "max-file=2")],
    ))
    .await;
    let size = |name| {
        fs::metadata(sandbox(host.work.path(), "rotated").join(name))
            .ok()
            .map(|it| it.len() <= 4096)
    };
    assert_eq!(["stdout", "stdout.1", "stdout.2"].map(size), [Some(true), Some(true), None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_variable_overrides_the_rotation_size() {
    let Some(host) = Host::start(&json!({}), &["--max_stdout_size=4KB"]).await else { return };
    let large =
        docker("large", "busybox seq 10000", &[("env", "CONTAINER_LOGGER_MAX_STDOUT_SIZE=1MB")]);
    assert_eq!(host.output(large).await.lines().count(), 10_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_real_time_stop_signal_is_delivered() {
    let Some(host) = Host::start(&json!({ "StopSignal": "SIGRTMIN+3" }), &[]).await else { return };
    host.master.launch(docker("t", "exec busybox sleep 1000", &[("init", "true")])).await;
    host.master.wait_state("t", TaskRunning).await;
    host.master.kill("t", Some(Duration::from_secs(1000))).await;
    let status = host.master.wait_state("t", TaskKilled).await;
    assert!(status.message().ends_with("signal 37"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_that_time_out_leave_no_zombies() {
    let Some(host) = Host::start(&json!({}), &[]).await else { return };
    let script = "echo >> /tries; echo zombies $(busybox grep -ls 'State:.Z' /proc/[0-9]*/status | busybox wc -l); \
                  [ $(busybox wc -l < /tries) -gt 2 ] && exit 1; busybox sleep 50 | busybox cat";
    let check = json!({
        "type": "COMMAND", "command": { "value": script }, "consecutive_failures": 3,
        "delay_seconds": 0, "interval_seconds": 0, "grace_period_seconds": 0, "timeout_seconds": 3,
    });
    let mut checked = docker("t", "exec busybox sleep 1000", &[("stop-signal", "KILL")]);
    checked.health_check = protocol::json::from_slice(check.to_string().as_bytes()).ok();
    host.master.launch(checked).await;
    let status = host.master.wait_state("t", TaskKilled).await;
    assert!(status.message().contains("zombies 0;"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_survives_the_oom_kill_of_a_child() {
    let Some(host) = Host::start(&json!({}), &[]).await else { return };
    let hog = "busybox dd if=/dev/zero of=/dev/null bs=300M count=1";
    let limits = [("memory", "64m"), ("memory-swap", "64m")];
    assert_eq!(host.output(docker("parent", &format!("{hog}; echo $?"), &limits)).await, "137\n");
    host.master.launch(docker("main", &format!("exec {hog}"), &limits)).await;
    let status = host.master.wait_state("main", TaskFailed).await;
    assert_eq!(status.reason(), v1::task_status::Reason::ContainerLimitationMemory);
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_name_their_cause() {
    let Some(host) = Host::start(&json!({}), &["--cgroups_pids_max=8"]).await else { return };
    host.master.launch(docker("forks", "while :; do busybox sleep 1000 & done", &[])).await;
    let status = host.master.wait_state("forks", TaskFailed).await;
    assert!(
        status
            .message()
            .contains("limit of 8 processes and threads (see the agent's --cgroups-pids-max)"),
        "{status:?}"
    );

    let files = tempfile::tempdir().expect("a temporary directory");
    let (socket, script) = (files.path().join("docker.sock"), files.path().join("e.sh"));
    let volume = format!("{}:/run/docker.sock", socket.display());
    let error = launch_error(&host.master, docker("socket", "true", &[("volume", &volume)])).await;
    assert!(error.contains("the socket does not exist") && !socket.exists(), "{error}");

    fs::write(&script, "#!/bin/sh\r\ntrue\r\n").expect("written");
    fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .expect("changed");
    let volume = format!("{}:/e.sh", script.display());
    let error = launch_error(
        &host.master,
        docker("crlf", "true", &[("volume", &volume), ("entrypoint", "/e.sh")]),
    )
    .await;
    assert!(
        error.contains(r"interpreter '/bin/sh\r' does not exist; the script has CRLF"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_images_volume_can_hold_an_overlay() {
    let config = json!({ "Volumes": { "/etc": {}, "/var/lib/docker": {} } });
    let Some(host) = Host::start(&config, &["--docker_allow_privileged"]).await else { return };
    let script = "cd /var/lib/docker && busybox mkdir u w m && \
                  busybox mount -t overlay -o lowerdir=/etc,upperdir=u,workdir=w overlay m && busybox cat m/word";
    assert_eq!(host.output(docker("t", script, &[("privileged", "true")])).await, "hello\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_lift_the_disk_quota_and_expose_the_work_directory() {
    let flags = [
        "--allow_agent_host_paths",
        "--docker_ignore_disk_quota",
        "--isolation=disk/du",
        "--enforce_container_disk_quota",
        "--container_disk_watch_interval=10ms",
    ];
    let Some(host) = Host::start(&json!({}), &flags).await else { return };
    let mut writer = docker(
        "writer",
        "busybox dd if=/dev/zero of=/big bs=1M count=3; busybox sleep 1; echo done",
        &[],
    );
    writer.resources.push(v1::Resource::scalar("disk", 1.0));
    assert_eq!(host.output(writer).await, "done\n");
    let volume = format!("{}:/work:ro", host.work.path().display());
    let script = "busybox cat /work/slaves/*/frameworks/*/executors/writer/runs/latest/stdout";
    assert_eq!(host.output(docker("shipper", script, &[("volume", &volume)])).await, "done\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_wide_kernel_files_are_masked() {
    let Some(host) = Host::start(&json!({}), &[]).await else { return };
    let script = "busybox cat /proc/interrupts; busybox ls /sys/firmware; \
                  busybox ls /proc/asound; busybox ls /sys/devices/virtual/powercap; echo end";
    assert_eq!(host.output(docker("t", script, &[])).await, "end\n");
}
