//! Tests the memory budget of requests and the size limits of stored messages.

use protocol::agents::{Hello, TaskReport, to_agent};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::world::agent::{Agent, hello};
use crate::world::http::get;
use crate::world::scheduler::{Scheduler, info, operator};
use crate::world::{Cluster, DEADLINE, eventually};

const UPLOAD_BYTES: usize = 15 << 20;

/// Sends the head of a POST that announces [`UPLOAD_BYTES`].
async fn start_upload(address: &str, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    let head = format!("POST {path} HTTP/1.1\r\nhost: x\r\ncontent-length: {UPLOAD_BYTES}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("written");
    stream
}

async fn status(stream: &mut TcpStream) -> String {
    let mut line = [0; 12];
    let read = tokio::time::timeout(DEADLINE, stream.read_exact(&mut line)).await;
    read.expect("a response in time").expect("a status line");
    String::from_utf8_lossy(&line[9..]).into_owned()
}

async fn metric(address: &str, name: &str) -> usize {
    get(address, "/metrics/snapshot").await.json()[name].as_f64().expect("a metric") as usize
}

/// Returns a Hello of several megabytes, which spans many HTTP/2 frames.
fn large_hello() -> Hello {
    let task = TaskReport { task_id: "t".repeat(200), state: -1, ..TaskReport::default() };
    Hello { tasks: vec![task; 30_000], ..hello("cpus:4;mem:1024") }
}

async fn rejection(address: &str, hello: Hello) -> String {
    match Agent::try_connect(address, hello).await.2 {
        Some(to_agent::Message::Refused(refused)) => refused.reason,
        other => panic!("not rejected: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_rejected_by_their_head() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let credentials = json!({"credentials": [{"principal": "ops", "secret": "s"}]});
    std::fs::write(&file, credentials.to_string()).expect("written");
    let flags = [
        &format!("--credentials={}", file.path().display()),
        "--authenticate-http-readwrite",
        "--authenticate-frameworks",
        "--authenticate-agents",
    ];
    let cluster = Cluster::start_with(1, &flags).await;
    let address = cluster.leader().await;
    for (path, expected) in
        [("/api/v1", "401"), ("/api/v1/scheduler", "401"), ("/nope", "404"), ("/health", "413")]
    {
        assert_eq!(status(&mut start_upload(&address, path).await).await, expected, "{path}");
    }
    let reason = rejection(&address, large_hello()).await;
    assert!(reason.contains("authentication failed"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_uploads_are_evicted_while_tasks_launch() {
    let cluster = Cluster::start_with(1, &["--max-request-memory=128MB"]).await;
    let address = cluster.leader().await;
    assert_eq!(get(&address, "/flags").await.json()["flags"]["max_request_memory"], "128MB");
    let (mut uploads, body) = (Vec::new(), vec![b' '; UPLOAD_BYTES - 1]);
    for _ in 0..12 {
        let mut stream = start_upload(&address, "/api/v1").await;
        stream.write_all(&body).await.expect("written");
        uploads.push(stream);
    }
    assert_eq!(status(&mut uploads[0]).await, "503");
    assert!(metric(&address, "master/request_memory_evictions").await > 0);
    let used = || metric(&address, "master/request_memory_bytes");
    assert!(used().await <= 192 << 20);

    let mut scheduler = Scheduler::subscribe(&address, info("served")).await;
    let mut agent = Agent::connect(&address, large_hello()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t").await;
    agent.launch().await;
    drop(uploads);
    eventually("the release of all memory", || async { used().await == 0 }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_frameworks_tasks_and_agents_are_rejected() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let labels = |bytes: usize| json!({"labels": [{"key": "k", "value": "v".repeat(bytes)}]});
    let mut large = info("large");
    large["labels"] = labels(1 << 20);
    let error = Scheduler::try_subscribe(&address, large).await.expect("ERROR").await;
    assert!(error.to_string().contains("the limit is 1048576"), "{error}");

    let mut oversized = hello("cpus:1");
    oversized.info.as_mut().expect("an info").hostname = "h".repeat(5000);
    let reason = rejection(&address, oversized).await;
    assert!(reason.contains("the hostname has 5000 bytes"), "{reason}");

    let mut scheduler = Scheduler::subscribe(&address, info("small")).await;
    let mut agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
    let offer = scheduler.offer().await;
    let task = |id: &str, bytes: usize| {
        json!({"name": "t", "task_id": {"value": id}, "agent_id": offer["agent_id"], "labels": labels(bytes),
            "command": {"value": "true"}, "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]})
    };
    let accept = |tasks: Vec<Value>| {
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": tasks}});
        json!({"type": "ACCEPT", "accept": {"offer_ids": [offer["id"]], "operations": [launch]}})
    };
    let response = scheduler.call(accept(vec![task(&"t".repeat(5000), 0)])).await;
    assert_eq!(response.status, 400);
    assert!(response.text().contains("an id has 5000 bytes"), "{}", response.text());
    scheduler.accepted(accept(vec![task("large", 4 << 20), task("fits", 3 << 20)])).await;
    let update = scheduler.update().await;
    assert_eq!(
        (&update["task_id"]["value"], &update["state"]),
        (&json!("large"), &json!("TASK_ERROR"))
    );
    assert!(update.to_string().contains("the limit is 4194304"), "{update}");
    assert_eq!(agent.launch().await.task.expect("a task").task_id.value, "fits");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_names_of_operators_are_rejected() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let agent = Agent::connect(&address, hello("cpus:4")).await;
    let long = "a".repeat(5000);
    let reserved = json!({"name": "cpus", "type": "SCALAR", "scalar": {"value": 1},
        "reservations": [{"type": "DYNAMIC", "role": long}]});
    let window = json!({"machine_ids": [{"hostname": long}], "unavailability": {"start": {"nanoseconds": 1}}});
    for (name, part) in [
        ("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": long, "weight": 2}]})),
        (
            "UPDATE_QUOTA",
            json!({"quota_configs": [{"role": long, "limits": {"cpus": {"value": 1}}}]}),
        ),
        ("RESERVE_RESOURCES", json!({"agent_id": {"value": agent.id}, "resources": [reserved]})),
        ("UPDATE_MAINTENANCE_SCHEDULE", json!({"schedule": {"windows": [window]}})),
    ] {
        let response = operator(&address, &json!({"type": name, name.to_lowercase(): part})).await;
        assert_eq!(response.status, 400, "{name}");
        assert!(response.text().contains("has 5000 bytes"), "{name}: {}", response.text());
    }
}
