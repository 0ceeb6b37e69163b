//! Compares HTTP statuses, content types and response shapes with exchanges recorded from a Mesos agent in
//! `tests/golden/*.jsonl`.

use std::collections::BTreeSet;

use protocol::v1;
use protocol::v1::TaskState::{TaskFinished, TaskRunning};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::support;
use crate::support::http::{get, post, send};
use crate::support::{AgentProcess, FRAMEWORK, FakeMaster, task};

/// One recorded exchange.
#[derive(Debug, Deserialize)]
struct Exchange {
    name: String,
    /// First line of the request.
    request: String,
    headers: Vec<String>,
    /// Body of the request, in hexadecimal.
    body: String,
    status: u16,
    content_type: Option<String>,
    /// Body of the response, if it was JSON.
    #[serde(rename = "answer")]
    response: Option<String>,
}

impl Exchange {
    fn body(&self) -> Vec<u8> {
        let digits = self.body.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        digits.map(|pair| byte(pair).expect("hexadecimal")).collect()
    }
}

fn read(lines: &str) -> Vec<Exchange> {
    lines.lines().map(|line| serde_json::from_str(line).expect("an exchange")).collect()
}

/// Collects the paths of all fields of a JSON value. The elements of an array share one path.
fn shape(value: &Value, path: &str, paths: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                shape(value, &format!("{path}.{name}"), paths);
            }
        }
        Value::Array(items) => {
            paths.insert(format!("{path}[]"));
            for item in items {
                shape(item, &format!("{path}[]"), paths);
            }
        }
        _ => {
            paths.insert(path.to_owned());
        }
    }
}

/// Returns whether a field of the Mesos response is deliberately absent here.
fn is_excused(path: &str) -> bool {
    // Flags that this agent does not have.
    let flags = [".flags", ".get_flags"];
    // Command tasks have no separate executor process.
    let executors = ["executor_info.command"];
    // Metrics of components that this agent does not have.
    let metrics = ["resource_provider_manager", "provisioner/"];
    // One recorded task had a health check, and one exceeded its maximum completion time.
    let checks = ["health", "check_status", "statuses[].reason"];
    let all = flags.iter().chain(&executors).chain(&metrics).chain(&checks);
    all.clone().any(|part| path.contains(part))
}

/// Replays one exchange and returns the differences between the responses.
fn compare(agent: &AgentProcess, exchange: &Exchange, ignore_shape: bool) -> Vec<String> {
    let response = send(agent.port, &exchange.request, &exchange.headers, &exchange.body());
    let mut differences = Vec::new();
    if response.status != exchange.status {
        differences.push(format!(
            "{} instead of {}: {}",
            response.status,
            exchange.status,
            response.text()
        ));
    }
    let content_type = response.headers.get("content-type");
    if content_type != exchange.content_type.as_ref() {
        differences.push(format!("{content_type:?} instead of {:?}", exchange.content_type));
    }
    let recorded =
        exchange.response.as_ref().map(|response| serde_json::from_str(response).expect("JSON"));
    if let (Some(recorded), false, 200) = (recorded, ignore_shape, response.status) {
        let (mut ours, mut theirs) = (BTreeSet::new(), BTreeSet::new());
        shape(&response.json(), "", &mut ours);
        shape(&recorded, "", &mut theirs);
        let missing = theirs.into_iter().filter(|path| !ours.contains(path) && !is_excused(path));
        differences.extend(missing.map(|path| format!("{path} is missing")));
    }
    differences.iter().map(|difference| format!("{}: {difference}", exchange.name)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn content_is_negotiated_as_mesos_does() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let exchanges = read(include_str!("golden/negotiation.jsonl"));
    assert!(exchanges.len() > 40);
    let compare =
        |exchange: &Exchange| compare(&agent, exchange, exchange.name.contains("version"));
    let differences: Vec<String> = exchanges.iter().flat_map(compare).collect();
    assert!(differences.is_empty(), "{differences:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn message_content_types_apply_only_to_streams() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let json = "Content-Type: application/json";
    let records = "Content-Type: application/recordio";
    let (content, accept) = ("Message-Content-Type: application/json", "Message-Accept: */*");
    for (headers, status) in [
        (vec![json], 200),
        (vec![json, content], 415),
        (vec![json, accept], 406),
        (vec![json, accept, "Accept: application/recordio"], 406),
        (vec![records], 400),
        (vec![records, "Message-Content-Type: text/html"], 415),
    ] {
        let headers: Vec<String> = headers.into_iter().map(str::to_owned).collect();
        let call = br#"{"type":"GET_HEALTH"}"#;
        let response = send(agent.port, "POST /api/v1 HTTP/1.1", &headers, call);
        assert_eq!(response.status, status, "{headers:?}: {}", response.text());
    }
    let headers = [records, content].map(str::to_owned);
    let call = b"21\n{\"type\":\"GET_HEALTH\"}";
    let response = send(agent.port, "POST /api/v1 HTTP/1.1", &headers, call);
    let expected =
        "Streaming 'Content-Type' application/recordio is not supported for GET_HEALTH call";
    assert_eq!((response.status, response.text().as_str()), (415, expected));
    let attach = json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": {} });
    assert_eq!(post(agent.port, "/api/v1", &attach).status, 415, "it comes as records");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_with_a_missing_field_get_the_mesos_error_message() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let bare = br#"{"type":"GET_METRICS"}"#;
    let json = ["Content-Type: application/json".to_owned()];
    let response = send(agent.port, "POST /api/v1 HTTP/1.1", &json, bare);
    let expected = "Failed to validate agent::Call: Expecting 'get_metrics' to be present";
    assert_eq!((response.status, response.text().as_str()), (400, expected));
    let bare = br#"{"type":"UPDATE","framework_id":{"value":"f"},"executor_id":{"value":"e"}}"#;
    let response = send(agent.port, "POST /api/v1/executor HTTP/1.1", &json, bare);
    let expected = "Failed to validate Executor::Call: Expecting 'update' to be present";
    assert_eq!((response.status, response.text().as_str()), (400, expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn v0_endpoints_support_jsonp() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    for path in ["/version", "/state", "/flags", "/metrics/snapshot", "/containers"] {
        let response = get(agent.port, &format!("{path}?jsonp=a.cb"));
        let content_type = response.headers.get("content-type").map(String::as_str);
        assert_eq!((response.status, content_type), (200, Some("text/javascript")), "{path}");
        let text = response.text();
        let json = text.strip_prefix("a.cb(").and_then(|rest| rest.strip_suffix(')'));
        serde_json::from_str::<Value>(json.expect("a call")).expect("JSON");
    }
    assert_eq!(get(agent.port, "/state?jsonp=alert(1)//").status, 400);
    let state = support::poll("a master", || {
        let state = get(agent.port, "/state").json();
        state.get("master_hostname").is_some().then_some(state)
    });
    assert_eq!(state["master_hostname"], "fake.example");
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_for_a_running_task_match_mesos() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_with(&master, work.path(), &["--log_dir=/var/log/agent"]);
    master.wait_connected(1).await;
    let mut ended = task("t-echo", "echo hello");
    let mut running = task("t-sleep", "sleep 1000");
    describe(&mut ended);
    for task in [&mut ended, &mut running] {
        for resource in &mut task.resources {
            let role = Some("golden".to_owned());
            resource.allocation_info = Some(v1::resource::AllocationInfo { role });
        }
    }
    master.launch(ended).await;
    master.wait_state("t-echo", TaskFinished).await;
    // The framework and its task are listed as completed until the next task starts.
    support::poll("completion of the first task", || {
        let state = get(agent.port, "/state").json();
        let completed =
            state["completed_frameworks"][0]["completed_executors"][0]["completed_tasks"]
                .as_array()?
                .len();
        (completed == 1).then_some(())
    });
    let completed = get(agent.port, "/state").json();
    master.launch(running).await;
    master.wait_state("t-sleep", TaskRunning).await;
    let exchanges = read(include_str!("golden/running.jsonl"));
    let mut differences = Vec::new();
    for exchange in &exchanges {
        // In the recording, the completed framework differs from the running one. Here they are the same.
        let shape_elsewhere = ["running-state", "(1)_state", "GET_FRAMEWORKS", "GET_STATE"];
        let ignore_shape = shape_elsewhere.iter().any(|name| exchange.name.ends_with(name));
        differences.extend(compare(&agent, exchange, ignore_shape));
    }
    assert!(differences.is_empty(), "{differences:#?}");
    check_state(&exchanges, &get(agent.port, "/state").json(), &completed);
}

/// Adds the labels and discovery info that the recorded tasks had.
fn describe(task: &mut v1::TaskInfo) {
    let label = v1::Label { key: "a".to_owned(), value: Some("b".to_owned()) };
    let port = v1::Port {
        number: 80,
        name: Some("web".to_owned()),
        protocol: Some("tcp".to_owned()),
        ..Default::default()
    };
    task.labels = Some(v1::Labels { labels: vec![label] });
    task.discovery = Some(v1::DiscoveryInfo {
        visibility: v1::discovery_info::Visibility::Cluster.into(),
        name: Some("d".to_owned()),
        ports: Some(v1::Ports { ports: vec![port] }),
        ..Default::default()
    });
}

/// Checks the fields of running and completed frameworks, which this agent shows at different times.
fn check_state(exchanges: &[Exchange], running: &Value, completed: &Value) {
    let recorded = exchanges.iter().find(|exchange| exchange.name.ends_with("/running-state"));
    let recorded = recorded.and_then(|exchange| exchange.response.as_ref()).expect("recorded");
    let (mut ours, mut theirs) = (BTreeSet::new(), BTreeSet::new());
    shape(running, "", &mut ours);
    shape(completed, "", &mut ours);
    shape(&serde_json::from_str(recorded).expect("JSON"), "", &mut theirs);
    let is_missing = |path: &&String| !ours.contains(*path) && !is_excused(path);
    let missing: Vec<&String> = theirs.iter().filter(is_missing).collect();
    assert!(missing.is_empty(), "{missing:#?}");
    assert_eq!(running["log_dir"], "/var/log/agent");
    // Includes the 0.1 CPUs and 32 MB that Mesos adds for the command executor.
    let allocated = &running["unreserved_resources_allocated"];
    assert_eq!((allocated["cpus"].as_f64(), allocated["mem"].as_f64()), (Some(0.2), Some(64.0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn sandboxes_are_listed_read_and_downloaded() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let script = "printf 0123456789; ln -s /etc/passwd out; mkdir d; mkfifo pipe; ln -s d to-d";
    master.launch(task("t", script)).await;
    master.wait_state("t", TaskFinished).await;
    let real = work
        .path()
        .canonicalize()
        .expect("a path")
        .join(format!("slaves/cluster-S0/frameworks/{FRAMEWORK}/executors/t/runs/latest"));
    let virtual_path = format!("/frameworks/{FRAMEWORK}/executors/t/runs/latest");
    for sandbox in [real.display().to_string(), virtual_path] {
        let listed = get(agent.port, &format!("/files/browse?path={sandbox}")).json();
        let paths: Vec<&str> = listed
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(|file| file["path"].as_str())
            .collect();
        let expected = ["d", "out", "pipe", "stderr", "stdout", "to-d"]
            .map(|name| format!("{sandbox}/{name}"));
        assert_eq!(paths, expected);
        let kinds = [1, 5].map(|link| listed[link]["mode"].as_str().and_then(|mode| mode.get(..1)));
        assert_eq!(
            kinds,
            [Some("l"), Some("d")],
            "a symlink shows its target's type only if that is readable"
        );
        let part =
            get(agent.port, &format!("/files/read?path={sandbox}/stdout&offset=3&length=4")).json();
        assert_eq!(part, json!({ "offset": 3, "data": "3456" }));
        let size = get(agent.port, &format!("/files/read?path={sandbox}/stdout&offset=-1")).json();
        assert_eq!(size, json!({ "offset": 10, "data": "" }));
        let download = get(agent.port, &format!("/files/download?path={sandbox}/stdout"));
        assert_eq!((download.status, download.text().as_str()), (200, "0123456789"));
        let call = json!({ "type": "READ_FILE", "read_file": { "path": format!("{sandbox}/stdout"), "offset": 8 } });
        let response = post(agent.port, "/api/v1", &call).json();
        assert_eq!(response["read_file"], json!({ "size": 10, "data": "ODk=" }));
        for (path, status) in [
            ("out", 404),
            ("no", 404),
            ("d", 400),
            ("pipe", 500),
            ("../../../../../../../../../etc/passwd", 404),
        ] {
            let response = get(agent.port, &format!("/files/read?path={sandbox}/{path}&offset=0"));
            assert_eq!(response.status, status, "{path}: {}", response.text());
        }
    }
    let list = json!({ "type": "LIST_FILES", "list_files": { "path": real } });
    let listed = post(agent.port, "/slave(1)/api/v1", &list).json();
    assert_eq!(listed["list_files"]["file_infos"].as_array().map(Vec::len), Some(6));
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_and_oversized_requests_are_rejected() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start(&master, work.path());
    master.wait_connected(1).await;
    let json = "Content-Type: application/json".to_owned();
    let deep = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    let huge = vec![b' '; (64 << 20) + 1];
    for (body, status) in [
        (b"\xff\xfe\x00".as_slice(), 400),
        (deep.as_bytes(), 400),
        (b"{\"type\":\"GET_STATE\"", 400),
        (huge.as_slice(), 413),
    ] {
        let response = send(agent.port, "POST /api/v1 HTTP/1.1", std::slice::from_ref(&json), body);
        assert_eq!(response.status, status, "{}", response.text());
    }
    let long = format!("GET /{} HTTP/1.1", "a".repeat(200_000));
    assert!(send(agent.port, &long, &[], b"").status >= 400);
    assert_eq!(get(agent.port, "/health").status, 200);
    assert_eq!(
        get(agent.port, "/metrics").text().matches("mesolith_agent_tasks_running 0\n").count(),
        1
    );
}
