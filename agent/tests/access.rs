//! Tests of authentication, ACLs and executor tokens.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::{TaskError, TaskRunning};
use protocol::v1::task_status::Reason;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support;
use crate::support::containers::sandbox;
use crate::support::executor::custom;
use crate::support::http::{HttpResponse, send};
use crate::support::session::{self, with_limits};
use crate::support::{AgentProcess, FakeMaster, connected, poll, task};

/// Basic credentials for `ops:s` and `web:s`.
const OPS: &str = "Basic b3BzOnM=";
const WEB: &str = "Basic d2ViOnM=";

fn request(port: u16, authorization: Option<&str>, line: &str, call: &Value) -> HttpResponse {
    let mut headers = vec!["Content-Type: application/json".to_owned()];
    headers.extend(authorization.map(|authorization| format!("Authorization: {authorization}")));
    send(port, line, &headers, call.to_string().as_bytes())
}

fn to(principal: &str, objects: &str, value: &str) -> Value {
    json!([{"principals": {"values": [principal]}, objects: {"values": [value]}}])
}

fn as_user(user: &str, script: &str) -> v1::CommandInfo {
    let (user, value) = (Some(user.to_owned()), Some(script.to_owned()));
    v1::CommandInfo { user, value, ..Default::default() }
}

/// Builds a task whose custom executor runs as `user`.
fn custom_as(user: &str, script: &str) -> v1::TaskInfo {
    let mut task = custom("t", "");
    if let Some(executor) = &mut task.executor {
        executor.command = Some(as_user(user, script));
    }
    task
}

/// Starts an agent that requires authentication. The returned directory holds its credentials, ACLs and key.
async fn start(work: &Path) -> (FakeMaster, AgentProcess, TempDir) {
    let files = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| files.path().join(name).display().to_string();
    let credentials = json!({"credentials":
        [{"principal": "ops", "secret": "s"}, {"principal": "web", "secret": "s"}]});
    let all = json!([{"principals": {"values": ["ops"]}, "users": {"type": "ANY"}}]);
    let acls = json!({
        "permissive": false,
        "run_tasks": [{"principals": {"type": "ANY"}, "users": {"values": ["root", "nobody"]}}],
        "view_roles": [{"principals": {"values": ["ops"]}, "roles": {"type": "ANY"}}],
        "view_frameworks": all, "view_tasks": all, "view_executors": all, "view_containers": all,
        "access_sandboxes":
            [to("ops", "users", "root")[0], to("web", "users", "nobody")[0]],
        "launch_standalone_containers": [{"principals": {"type": "ANY"}, "users": {"type": "ANY"}}],
        "wait_standalone_containers": all, "remove_standalone_containers": all,
        "kill_nested_containers": to("ops", "users", "root"),
    });
    fs::write(path("credentials"), credentials.to_string()).expect("written");
    fs::write(path("acls"), acls.to_string()).expect("written");
    fs::write(path("key"), "a key for tests").expect("written");
    let flags = [
        format!("--http_credentials={}", path("credentials")),
        format!("--acls=file://{}", path("acls")),
        format!("--jwt_secret_key={}", path("key")),
        format!("--secret_resolver={}", files.path().display()),
        "--authenticate_http_readonly".to_owned(),
        "--authenticate_http_readwrite".to_owned(),
        "--resources=cpus:4;mem:4096;disk:8192;cpus(eng):1".to_owned(),
    ];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let (master, agent) = connected(work, &flags).await;
    (master, agent, files)
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_are_enforced_per_principal() {
    if !nix::unistd::geteuid().is_root() {
        return support::skip("requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent, _files) = start(work.path()).await;
    let by_command = v1::TaskInfo { command: Some(as_user("daemon", "true")), ..task("c", "") };
    let by_executor = custom_as("daemon", "true");
    for forbidden in [by_command, by_executor] {
        let id = forbidden.task_id.value.clone();
        master.launch(forbidden).await;
        let status = master.wait_state(&id, TaskError).await;
        assert_eq!(status.reason(), Reason::TaskUnauthorized, "{id}");
    }
    master.launch(task("t", "exec sleep 1000")).await;
    master.wait_state("t", TaskRunning).await;

    let get = |authorization: Option<&str>, path: &str| {
        request(agent.port, authorization, &format!("GET {path} HTTP/1.1"), &Value::Null)
    };
    assert_eq!(get(None, "/health").status, 200);
    let anonymous = get(None, "/state");
    assert_eq!(anonymous.status, 401);
    assert_eq!(anonymous.headers["www-authenticate"], "Basic realm=\"mesos-agent-readonly\"");
    let frameworks = |authorization| {
        get(Some(authorization), "/state").json()["frameworks"].as_array().map(Vec::len)
    };
    assert_eq!((frameworks(OPS), frameworks(WEB)), (Some(1), Some(0)));
    let sees_reserved = |authorization| {
        let call = json!({ "type": "GET_AGENT" });
        request(agent.port, Some(authorization), "POST /api/v1 HTTP/1.1", &call)
            .text()
            .contains("\"eng\"")
    };
    assert_eq!((sees_reserved(OPS), sees_reserved(WEB)), (true, false));
    assert_eq!(get(Some(OPS), "/flags").status, 403);
    let file = format!("/framework/{}/executor/t/latest/stdout", support::FRAMEWORK);
    for (authorization, status) in [(OPS, 200), (WEB, 403)] {
        let response = get(Some(authorization), &format!("/files/read?path={file}&offset=0"));
        assert_eq!(response.status, status, "{authorization}: {}", response.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn browsing_respects_directory_permissions() {
    if !nix::unistd::geteuid().is_root() {
        return support::skip("requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent, _files) = start(work.path()).await;
    let command = Some(as_user("nobody", "exec sleep 1000"));
    master.launch(v1::TaskInfo { command, ..task("t", "") }).await;
    master.wait_state("t", TaskRunning).await;
    let sandbox = sandbox(work.path(), "t");
    for (name, mode) in [("open", 0o755), ("closed", 0o700), ("closed/open", 0o755)] {
        fs::create_dir(sandbox.join(name)).expect("made by root");
        fs::set_permissions(sandbox.join(name), Permissions::from_mode(mode)).expect("set");
    }
    for (name, status) in [("", 200), ("open", 200), ("closed", 403), ("closed/open", 403)] {
        let path = sandbox.join(name);
        let line = format!("GET /files/browse?path={} HTTP/1.1", path.display());
        let response = request(agent.port, Some(WEB), &line, &Value::Null);
        assert_eq!(response.status, status, "{name}: {}", response.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_token_authorizes_only_its_nested_containers() {
    if !nix::unistd::geteuid().is_root() {
        return support::skip("requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent, files) = start(work.path()).await;
    let token_directory = files.path().join("token");
    fs::create_dir(&token_directory).expect("created");
    fs::set_permissions(&token_directory, Permissions::from_mode(0o777)).expect("chmod");
    fs::set_permissions(files.path(), Permissions::from_mode(0o711)).expect("chmod");
    let print_token = "printf %s \"$MESOS_EXECUTOR_AUTHENTICATION_TOKEN\"";
    let path = token_directory.join("token").display().to_string();
    let script = format!("{print_token} > {path}.draft; mv {path}.draft {path}; exec sleep 1000");
    let with_secret = |name: &str| {
        let secret = json!({"type": "REFERENCE", "reference": {"name": name}});
        let variables = json!([{"name": "S", "type": "SECRET", "secret": secret}]);
        json!({"value": "true", "environment": {"variables": variables}})
    };
    let command = protocol::json::from_slice(with_secret("acls").to_string().as_bytes()).ok();
    let secret_task = v1::TaskInfo { command, ..task("t", "") };
    let mut executor = custom_as("nobody", &script).executor.expect("an executor");
    executor.r#type = Some(v1::executor_info::Type::Custom.into());
    master.launch_group_on(executor, vec![secret_task]).await;
    let token = poll("the executor's token", || fs::read_to_string(&path).ok());
    master.launch(task("other", "exec sleep 1000")).await;
    let status = master.wait_state("other", TaskRunning).await;
    let other = status.container_status.and_then(|it| it.container_id).expect("a container").value;

    let call = |authorization: &str, call: &Value| {
        request(agent.port, Some(authorization), "POST /api/v1 HTTP/1.1", call)
    };
    let containers = json!({"type": "GET_CONTAINERS"});
    let listed = call(OPS, &containers).json()["get_containers"]["containers"].clone();
    let mut listed = listed.as_array().into_iter().flatten();
    let own = listed.find(|it| it["executor_id"]["value"] == "e").expect("its own");
    let own = own["container_id"]["value"].as_str().expect("an id").to_owned();
    assert!(!call(WEB, &containers).text().contains(&own));
    let bearer = format!("Bearer {token}");
    assert_eq!(call(&bearer, &containers).status, 403, "executors cannot list containers");
    let launch = |user: &str| {
        let container_id = json!({"value": user, "parent": {"value": own}});
        let command = json!({"value": "true", "user": user});
        let nested = json!({"container_id": container_id, "command": command});
        json!({"type": "LAUNCH_NESTED_CONTAINER", "launch_nested_container": nested})
    };
    for (user, status) in [("nobody", 200), ("root", 403), ("daemon", 403)] {
        let response = call(&bearer, &launch(user));
        assert_eq!(response.status, status, "as its own user: {}", response.text());
    }
    for (name, status) in [("acls", 200), ("key", 403)] {
        let mut launch = launch(name);
        launch["launch_nested_container"]["command"] = with_secret(name);
        assert_eq!(call(&bearer, &launch).status, status, "only the secrets of its tasks");
    }
    let output = format!("/framework/{}/executor/e/latest/containers/nobody", support::FRAMEWORK);
    let read = format!("GET /files/read?path={output}/stdout&offset=0 HTTP/1.1");
    let response = request(agent.port, Some(WEB), &read, &json!({}));
    assert_eq!(response.status, 200, "a sandbox of a non-root user: {}", response.text());
    for (authorization, parent, status) in [
        (&*bearer, &own, 404),
        (&*bearer, &other, 403),
        (OPS, &other, 404),
        (WEB, &other, 403),
        ("Bearer x", &own, 401),
    ] {
        let container_id = json!({"value": "none", "parent": {"value": parent}});
        let kill = json!({"type": "KILL_NESTED_CONTAINER",
            "kill_nested_container": {"container_id": container_id}});
        let response = call(authorization, &kill);
        assert_eq!(response.status, status, "{authorization} {parent}: {}", response.text());
    }
}

/// With the token, a nested container could launch siblings as root.
#[tokio::test(flavor = "multi_thread")]
async fn a_nested_container_of_another_user_inherits_no_token_or_variables() {
    if !nix::unistd::geteuid().is_root() {
        return support::skip("requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    fs::set_permissions(work.path(), Permissions::from_mode(0o755)).expect("chmod");
    let key = tempfile::NamedTempFile::new().expect("a temporary file");
    fs::write(&key, "a key for tests").expect("written");
    let flag = format!("--jwt_secret_key={}", key.path().display());
    let (master, agent) = connected(work.path(), &[&flag]).await;
    master.launch(custom_as("root", "touch ready; exec sleep 1000")).await;
    let own = poll("the executor", || {
        let latest = support::containers::sandbox(work.path(), "e").canonicalize().ok()?;
        latest.join("ready").exists().then_some(latest)
    });
    let id = own.file_name().expect("a name").to_string_lossy();
    let probe = "echo ${MESOS_EXECUTOR_AUTHENTICATION_TOKEN:+token} $MESOS_EXECUTOR_ID";
    for (user, expected) in [("root", "token e\n"), ("nobody", "\n")] {
        let more = json!({"command": {"value": probe, "user": user}});
        let launch = || session::call(agent.port, "LAUNCH_CONTAINER", &[&id, user], more.clone());
        poll("a launch", || (launch().status == 200).then_some(()));
        assert_eq!(session::wait(agent.port, &[&id, user]), Some(0));
        let text = fs::read_to_string(own.join("containers").join(user).join("stdout"));
        assert_eq!(text.expect("its output"), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn relaunching_a_standalone_container_requires_permission_to_remove_it() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (_master, agent, _files) = start(work.path()).await;
    let call = |authorization, kind: &str, mut more: Value| {
        more["container_id"] = json!({"value": "c"});
        let call = json!({"type": kind, kind.to_lowercase(): more});
        request(agent.port, Some(authorization), "POST /api/v1 HTTP/1.1", &call).status
    };
    let mut launch = with_limits("true");
    launch["container"].take();
    assert_eq!(call(WEB, "LAUNCH_CONTAINER", launch.clone()), 200);
    assert_eq!(call(OPS, "WAIT_CONTAINER", json!({})), 200);
    assert_eq!(
        [WEB, OPS].map(|authorization| call(authorization, "LAUNCH_CONTAINER", launch.clone())),
        [403, 200]
    );
    // A launch that races with the container's exit is also rejected.
    for _ in 0..20 {
        assert_eq!(call(OPS, "WAIT_CONTAINER", json!({})), 200);
        assert_eq!(call(OPS, "LAUNCH_CONTAINER", launch.clone()), 200);
        let mut answers = std::iter::repeat_with(|| call(WEB, "LAUNCH_CONTAINER", launch.clone()));
        assert_eq!(answers.find(|status| *status != 202), Some(403));
    }
}
