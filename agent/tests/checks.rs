//! Tests of check timeouts and of checks in container networks. The latter require root, busybox-static and
//! containernetworking-plugins.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::{Value, json};

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::{in_container, sandbox};
use crate::support::networks::{self, Bridge, network};
use crate::support::session::{call, wait};
use crate::support::{Received, connected, poll, skip, task};

/// Serializes a check with no delay and the minimum interval.
fn without_delay(mut check: Value) -> Vec<u8> {
    check["delay_seconds"] = json!(0);
    check["interval_seconds"] = json!(0);
    check.to_string().into_bytes()
}

/// Opens a host port that accepts connections and never responds.
fn silent() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let port = listener.local_addr().expect("an address").port();
    (listener, port)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_command_that_times_out_is_killed_and_retried() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let command = json!({ "command": { "value": "sleep 1000 & echo $$ $! >> tries; wait" } });
    let check =
        without_delay(json!({ "type": "COMMAND", "command": command, "timeout_seconds": 0.5 }));
    let mut checked = task("checked", "exec sleep 1000");
    checked.check = Some(protocol::json::from_slice(&check).expect("a check"));
    master.launch(checked).await;
    master.wait_state("checked", TaskRunning).await;
    let file = sandbox(work.path(), "checked").join("tries");
    let tries =
        poll("a second try", || fs::read_to_string(&file).ok().filter(|it| it.lines().count() > 1));
    for pid in tries.split_whitespace().take(2) {
        poll("end of the first try", || (!Path::new("/proc").join(pid).exists()).then_some(()));
    }
    let reported = master.received.lock().expect("a lock").statuses("checked");
    let code = |status: &v1::TaskStatus| status.check_status?.command?.exit_code;
    assert!(
        reported.iter().all(|status| code(status).is_none()),
        "no check result is reported: {reported:?}"
    );
    assert_eq!(reported.last().map(v1::TaskStatus::state), Some(TaskRunning));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_check_timeout_counts_as_a_failure() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let (_listener, port) = silent();
    for (id, mut check) in [
        ("command", json!({ "type": "COMMAND", "command": { "value": "sleep 1000" } })),
        ("http", json!({ "type": "HTTP", "http": { "port": port } })),
    ] {
        check["timeout_seconds"] = json!(0.1);
        check["grace_period_seconds"] = json!(0);
        check["consecutive_failures"] = json!(1);
        let mut task = task(id, "exec sleep 1000");
        task.health_check =
            Some(protocol::json::from_slice(&without_delay(check)).expect("a check"));
        master.launch(task).await;
        assert_eq!(master.wait_state(id, TaskKilled).await.healthy, Some(false), "{id}");
    }
}

/// Returns the time until a TCP health check on `listener` first passes.
async fn until_healthy(listener: &TcpListener, mut check: Value) -> Duration {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    check["type"] = json!("TCP");
    check["tcp"]["port"] = json!(listener.local_addr().expect("an address").port());
    let mut task = task("checked", "exec sleep 1000");
    let check = protocol::json::from_slice(check.to_string().as_bytes());
    task.health_check = Some(check.expect("a check"));
    let launched = Instant::now();
    master.launch(task).await;
    let found = |received: &Received| received.statuses("checked").pop()?.healthy;
    assert!(master.wait_for("its health", found).await);
    launched.elapsed()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_check_waits_for_its_delay() {
    let time = until_healthy(&silent().0, json!({ "delay_seconds": 2 })).await;
    assert!(time >= Duration::from_secs(2), "{time:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tcp_checks_support_ipv6() {
    let Ok(listener) = TcpListener::bind("[::1]:0") else { return skip("requires IPv6") };
    let tcp = json!({ "protocol": "IPv6" });
    let check = json!({ "delay_seconds": 0, "grace_period_seconds": 0, "tcp": tcp });
    until_healthy(&listener, check).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn http_checks_run_in_the_container_network() {
    if !networks::is_available() || !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(work.path()).await;
    let (host_listener, port) = silent();
    let serve = format!("touch page; exec {BUSYBOX} httpd -f -p 127.0.0.1:{port}");
    let mut serves = in_container(task("serves", &serve), &network(&json!({})));
    let check = without_delay(json!({ "type": "HTTP", "http": { "port": port, "path": "/page" } }));
    serves.check = Some(protocol::json::from_slice(&check).expect("a check"));
    master.launch(serves).await;
    host_listener.set_nonblocking(true).expect("set");
    let has_found = |code: u32| {
        let host_listener = &host_listener;
        move |received: &Received| {
            let accepted = host_listener.accept().map(drop).map_err(|error| error.kind());
            assert_eq!(accepted, Err(ErrorKind::WouldBlock), "the host port is not checked");
            let status = received.statuses("serves").pop()?;
            (status.check_status?.http?.status_code? == code).then_some(())
        }
    };
    master.wait_for("the page", has_found(200)).await;
    // A restarted agent also checks inside the container's network.
    agent.kill();
    fs::remove_file(sandbox(work.path(), "serves").join("page")).expect("removed");
    agent.restart();
    master.wait_for("a 404 result", has_found(404)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_commands_and_nested_containers_get_argv_and_secrets() {
    let [work, secrets] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    fs::write(secrets.path().join("word"), "sesame").expect("written");
    let resolver = format!("--secret_resolver={}", secrets.path().display());
    let (master, agent) = connected(work.path(), &[&resolver]).await;
    let secret = json!({ "type": "REFERENCE", "reference": { "name": "word" } });
    let command = json!({
        "shell": false,
        "value": "/bin/sh",
        "arguments": ["name", "-c", "[ \"$0 $WORD\" = 'name sesame' ] && exit 7"],
        "environment": { "variables": [{ "name": "WORD", "type": "SECRET", "secret": secret }] },
    });
    let check = without_delay(json!({ "type": "COMMAND", "command": { "command": command } }));
    let mut checked = task("checked", "exec sleep 1000");
    checked.check = Some(protocol::json::from_slice(&check).expect("a check"));
    master.launch(checked).await;
    let found =
        |received: &Received| received.statuses("checked").pop()?.check_status?.command?.exit_code;
    assert_eq!(master.wait_for("a check result", found).await, 7);
    let status = master.wait_state("checked", TaskRunning).await.container_status;
    let parent = status.and_then(|status| status.container_id).expect("a container").value;
    let launched =
        call(agent.port, "LAUNCH_CONTAINER", &[&parent, "a"], json!({ "command": command }));
    assert_eq!(launched.status, 200, "{}", launched.text());
    assert_eq!(wait(agent.port, &[&parent, "a"]), Some(7 << 8));
}

#[tokio::test(flavor = "multi_thread")]
async fn unhealthy_updates_and_the_kill_give_the_cause() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let ((_listener, port), closed) = (silent(), silent().1);
    let command = json!({ "type": "COMMAND", "command": { "value": "echo db unreachable > /dev/stderr; exit 7" } });
    let http = json!({ "type": "HTTP", "http": { "port": port, "path": "/ready" }, "timeout_seconds": 0.1 });
    for (id, mut check, cause) in [
        ("command", command, "command exited with status 7: db unreachable".to_owned()),
        ("http", http, format!("GET /ready on port {port} timed out after 0.1 s")),
        (
            "tcp",
            json!({ "type": "TCP", "tcp": { "port": closed } }),
            format!("connection to port {closed} failed: Connection refused"),
        ),
    ] {
        check["grace_period_seconds"] = json!(0);
        check["consecutive_failures"] = json!(2);
        let mut task = task(id, "exec sleep 1000");
        task.health_check =
            Some(protocol::json::from_slice(&without_delay(check)).expect("a check"));
        master.launch(task).await;
        let killed = master.wait_state(id, TaskKilled).await;
        let expected = format!("Killed after 2 consecutive failed health checks: {cause}");
        assert!(killed.message().starts_with(&expected), "{}", killed.message());
        let updates = master.received.lock().expect("a lock").statuses(id);
        let unhealthy =
            updates.iter().find(|it| it.healthy == Some(false)).expect("an unhealthy update");
        assert!(
            unhealthy.message().starts_with(&format!("Health check failed: {cause}")),
            "{unhealthy:?}"
        );
    }
}
