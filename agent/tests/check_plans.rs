//! Tests of check plans: Marathon's checks, several checks per task, and their reports.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use protocol::v1;
use protocol::v1::task_status::Reason;
use serde_json::json;
use task_checks::{
    Address, BODY_BYTES_MAX, HealthCheck, Http, Plan, Probe, ReadinessCheck, Report, Timing,
};
use task_launch::{Form, LaunchMessage, TaskReport};

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::{in_container, sandbox};
use crate::support::networks::{self, Bridge, network};
use crate::support::{FakeMaster, Received, connected, poll, task};

/// The agent's host name. It is an address of this host, but not the agent's.
const HOST: &str = "127.0.0.2";
const TIMING: Timing = Timing { delay_ms: 0, interval_ms: 0, timeout_ms: 60_000 };

/// An HTTP server that listens only on `HOST`.
#[derive(Clone, Default)]
struct Site {
    port: u16,
    /// What follows `HTTP/1.1 ` in the response, by path.
    responses: Arc<Mutex<BTreeMap<String, String>>>,
    /// The heads of all requests.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Site {
    fn start() -> Self {
        let listener = TcpListener::bind((HOST, 0)).expect("bound");
        let site = Self { port: listener.local_addr().expect("bound").port(), ..Self::default() };
        let own = site.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head = lines.take_while(|it| !it.is_empty()).collect::<Vec<_>>().join("\n");
                let path = head.split(' ').nth(1).unwrap_or_default();
                let response = own.responses.lock().expect("a lock").get(path).cloned();
                own.requests.lock().expect("a lock").push(head);
                let response = response.unwrap_or_else(|| "401 No\r\n\r\n".to_owned());
                let _ = stream.write_all(format!("HTTP/1.1 {response}").as_bytes());
            }
        });
        site
    }

    fn respond(&self, path: &str, head: &str, body: &str) {
        let response = format!("{head}\r\n\r\n{body}");
        self.responses.lock().expect("a lock").insert(path.to_owned(), response);
    }

    fn count(&self, text: &str) -> usize {
        self.requests.lock().expect("a lock").iter().filter(|it| it.contains(text)).count()
    }
}

fn address() -> Address {
    Address::Task { hostname: HOST.to_owned(), host_port: Some(31_000) }
}

fn get(port: u16, path: &str) -> Http {
    Http { address: address(), port, uses_tls: false, path: path.to_owned(), host: None }
}

fn health(probe: Probe) -> HealthCheck {
    HealthCheck {
        probe,
        timing: TIMING,
        grace_period_ms: 0,
        ignores_informational: false,
        start_interval_ms: None,
        retries: None,
    }
}

fn planned(script: &str, plan: &Plan) -> v1::TaskInfo {
    let mut task = task("t", script);
    let message = LaunchMessage { checks: Some(plan.clone()), ..LaunchMessage::default() };
    message.attach(Form::Typed, &mut task, None);
    task
}

/// Waits until the latest update has a report that satisfies `is_expected`.
async fn reported(
    master: &FakeMaster,
    is_expected: impl Fn(&Report) -> bool,
) -> (v1::TaskStatus, Report) {
    let latest = |received: &Received| {
        let status = received.statuses("t").pop()?;
        TaskReport::of(&status).checks.filter(&is_expected).map(|report| (status, report))
    };
    master.wait_for("a report", latest).await
}

fn passing(report: &Report) -> Vec<Option<bool>> {
    report.health.iter().map(task_checks::HealthResult::is_passing).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_of_the_task_address_behave_as_marathons() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &[]).await;
    let site = Site::start();
    site.respond("/moved", "302 Found\r\nLocation: /login", "");
    site.respond("/busy", "102 Processing", "");
    site.respond("/hints", "103 Early Hints", "HTTP/1.1 200 OK\r\n\r\n");
    let http = |path| health(Probe::Http(get(site.port, path)));
    let tcp = |address| health(Probe::Tcp { address, port: site.port });
    let (checks, expected): (Vec<_>, Vec<_>) = [
        (http("moved"), Some(true)),
        (http("/hints"), Some(true)),
        (http("/private"), Some(false)),
        (http("/busy"), Some(false)),
        (HealthCheck { ignores_informational: true, ..http("/busy?ignored") }, None),
        (HealthCheck { grace_period_ms: u64::MAX, ..http("/starting") }, None),
        (tcp(address()), Some(true)),
        (tcp(Address::Loopback), Some(false)),
    ]
    .into_iter()
    .unzip();
    site.respond("/busy?ignored", "102 Processing", "");
    master.launch(planned("exec sleep 1000", &Plan { health: checks, ..Plan::default() })).await;
    poll("second attempts", || {
        (site.count("?ignored").min(site.count("/starting")) > 1).then_some(())
    });
    let (status, report) =
        reported(&master, |it| passing(it) == expected && it.health[2].failures > 2).await;
    assert_eq!(status.healthy, Some(false));
    let cause = report.health[3].cause.as_deref().expect("a cause");
    assert!(cause.ends_with("returned 102 Processing"), "{cause}");
    assert_eq!(site.count("/login"), 0);
    assert!(site.count(&format!("host: {HOST}:31000")) > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_health_check_counts_its_own_failures_across_a_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let exec = ["test", "-e", "second"].map(str::to_owned).into();
    let checks = [Probe::Shell("test -e first".to_owned()), Probe::Exec(exec)].map(health).into();
    let mut checked = planned("exec sleep 1000", &Plan { health: checks, ..Plan::default() });
    // The plan replaces this check, which would fail.
    let fallback = json!({ "type": "COMMAND", "command": { "value": "false" }, "delay_seconds": 0,
        "grace_period_seconds": 0, "consecutive_failures": u32::MAX });
    checked.health_check = protocol::json::from_slice(fallback.to_string().as_bytes()).ok();
    master.launch(checked).await;
    reported(&master, |it| passing(it) == [Some(false); 2]).await;
    let create = |name| fs::write(sandbox(work.path(), "t").join(name), "").expect("written");
    create("first");
    let (_, before) = reported(&master, |it| passing(it) == [Some(true), Some(false)]).await;
    agent.restart();
    master.wait_connected(2).await;
    let (_, after) =
        reported(&master, |it| it.health[1].failures > before.health[1].failures + 1).await;
    assert_eq!(after.health[0].first_success_ms, before.health[0].first_success_ms);
    create("second");
    let (status, _) = reported(&master, |it| it.is_healthy() == Some(true)).await;
    assert_eq!(
        (status.healthy, status.reason()),
        (Some(true), Reason::TaskHealthCheckStatusUpdated)
    );
    let updates = master.received.lock().expect("a lock").statuses("t");
    let mut reports = updates.iter().filter_map(|it| Some((it, TaskReport::of(it).checks?)));
    let (recovery, _) =
        reports.find(|(_, it)| it.health[0].is_passing() == Some(true)).expect("one");
    assert_eq!(recovery.reason(), Reason::TaskCheckStatusUpdated, "a success is not a failure");
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_checks_preserve_responses_and_stop_once_they_pass() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let site = Site::start();
    site.respond("/first", "204 No Content", "");
    site.respond("/plan", "503 Busy\r\nContent-Type: application/json; charset=utf-8", "{}");
    let check = |request, preserves_response| ReadinessCheck {
        request,
        timing: TIMING,
        ready_statuses: vec![200, 204],
        preserves_response,
    };
    let readiness =
        vec![check(get(site.port, "/first"), false), check(get(site.port, "/plan"), true)];
    master.launch(planned("exec sleep 1000", &Plan { readiness, ..Plan::default() })).await;
    let (status, report) = reported(&master, |it| it.readiness.iter().all(Option::is_some)).await;
    let response = json!({ "status": 503, "content_type": "application/json", "body": "{}" });
    let expected = json!([{ "is_ready": true }, { "is_ready": false, "response": response }]);
    assert_eq!((json!(report.readiness), status.healthy), (expected, None));

    agent.restart();
    master.wait_connected(2).await;
    let body =
        |report: &Report| Some(report.readiness[1].as_ref()?.response.as_ref()?.body.clone());
    site.respond("/plan", "broken", "");
    reported(&master, |it| body(it).is_some_and(|it| it.starts_with("GET /plan on "))).await;
    site.respond("/plan", "200 OK", &"a".repeat(100_000));
    let (_, report) = reported(&master, Report::is_ready).await;
    assert_eq!(body(&report), Some("a".repeat(BODY_BYTES_MAX)));
    assert_eq!(site.count("/first"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_task_address_of_a_container_network_is_the_containers() {
    if !networks::is_available() || !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(work.path()).await;
    let serve =
        format!("touch page; {BUSYBOX} httpd -p 127.0.0.1:81; exec {BUSYBOX} httpd -f -p 80");
    let checks = [80, 81].map(|port| health(Probe::Http(get(port, "/page")))).into();
    let serves = planned(&serve, &Plan { health: checks, ..Plan::default() });
    master.launch(in_container(serves, &network(&json!({})))).await;
    reported(&master, |it| passing(it) == [Some(true), Some(false)]).await;
    agent.restart();
    master.wait_connected(2).await;
    fs::remove_file(sandbox(work.path(), "t").join("page")).expect("removed");
    let is_missing = |cause: &String| cause.ends_with(":80 returned 404 Not Found");
    reported(&master, |it| it.health[0].cause.as_ref().is_some_and(is_missing)).await;
}
