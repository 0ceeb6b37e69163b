//! Tests authentication and ACLs.

use std::time::Duration;

use protocol::access::Credential;
use protocol::agents::to_agent;
use protocol::quorum::{ChangeRequest, Frame, IdentifyRequest, ShowRequest, change_request};
use protocol::rpc;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::http::{HttpResponse, get, open, request, send, try_get};
use crate::world::scheduler::{Scheduler, info};

/// The Basic credentials `ops:s` and `web:s`.
const OPS: &str = "Basic b3BzOnM=";
const WEB: &str = "Basic d2ViOnM=";

fn credentials() -> NamedTempFile {
    let known = json!({"credentials": [
        {"principal": "ops", "secret": "s"},
        {"principal": "web", "secret": "s"},
    ]});
    let file = NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), known.to_string()).expect("written");
    file
}

/// Writes a credential file, and returns it with its content.
fn credential(principal: &str) -> (NamedTempFile, Credential) {
    let file = NamedTempFile::new().expect("a file");
    let text = json!({"principal": principal, "secret": "s"}).to_string();
    std::fs::write(file.path(), text).expect("written");
    let credential = Credential::load(file.path()).expect("a credential");
    (file, credential)
}

async fn start(flags: &[&str], acls: &Value) -> (Cluster, String, NamedTempFile) {
    let known = credentials();
    let (credentials, acls) =
        (format!("--credentials={}", known.path().display()), acls.to_string());
    let cluster =
        Cluster::start_with(1, &[&[&*credentials, "--acls", &acls], flags].concat()).await;
    let address = cluster.masters[0].address.clone();
    // `/redirect` needs no authentication.
    while try_get(&address, "/redirect").await.is_none_or(|response| response.status != 307) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (cluster, address, known)
}

async fn call_as(address: &str, client: Option<&str>, call: Value) -> HttpResponse {
    let mut headers = vec![("content-type", "application/json")];
    headers.extend(client.map(|it| ("authorization", it)));
    send(address, request("POST", "/api/v1", &headers, call.to_string())).await
}

fn only(principal: &str, objects: &str, value: &str) -> Value {
    json!([
        {"principals": {"values": [principal]}, objects: {"values": [value]}},
        {"principals": {"type": "NONE"}, objects: {"type": "ANY"}},
    ])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_are_authenticated_and_authorized() {
    let acls = json!({
        "update_quotas": only("ops", "roles", "a"),
        "view_flags": [{"principals": {"type": "NONE"}, "flags": {"type": "ANY"}}],
        "get_quotas": only("ops", "roles", "a"),
        "view_tasks": [{"principals": {"values": ["web"]}, "users": {"type": "ANY"}},
            {"principals": {"type": "NONE"}, "users": {"values": ["root"]}}],
    });
    let flags = ["--authenticate-http-readonly", "--authenticate_http_readwrite=true"];
    let (_cluster, address, _known) = start(&flags, &acls).await;
    for (path, realm) in [("/state", "readonly"), ("/quota", "readwrite")] {
        let response = get(&address, path).await;
        assert_eq!(response.status, 401, "{path}");
        let challenge = format!("Basic realm=\"mesos-master-{realm}\"");
        assert_eq!(response.header("www-authenticate"), Some(&*challenge));
        let known = request("GET", path, &[("authorization", WEB)], "");
        assert_eq!(send(&address, known).await.status, 200, "{path}");
    }
    assert_eq!(get(&address, "/health").await.status, 200);
    let state = json!({"type": "GET_STATE"});
    assert_eq!(call_as(&address, Some("Basic b3BzOng="), state.clone()).await.status, 401);
    let update = |role: &str| {
        let config = json!({"role": role, "limits": {"cpus": {"value": 1}}});
        json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [config]}})
    };
    assert_eq!(call_as(&address, Some(OPS), update("a")).await.status, 200);
    for (client, role) in [(WEB, "a"), (OPS, "b")] {
        let response = call_as(&address, Some(client), update(role)).await;
        assert_eq!(response.status, 403, "{}", response.text());
        assert!(
            response.text().contains("'update_quotas' does not allow it"),
            "{}",
            response.text()
        );
    }
    for (client, count) in [(OPS, 1), (WEB, 0)] {
        let quota = call_as(&address, Some(client), json!({"type": "GET_QUOTA"})).await.json();
        let configs = quota["get_quota"]["status"]["configs"].as_array().map_or(0, Vec::len);
        assert_eq!(configs, count, "{quota}");
    }
    assert_eq!(call_as(&address, Some(WEB), json!({"type": "GET_FLAGS"})).await.status, 403);
    // The event stream is unfiltered, so it requires permission to view everything.
    let events = open(&address, request("GET", "/events", &[("authorization", OPS)], "")).await;
    assert_eq!(events.expect("a response").status(), 403);
    let events = open(&address, request("GET", "/events", &[("authorization", WEB)], "")).await;
    assert_eq!(events.expect("a response").status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frameworks_are_authorized_by_their_authenticated_principal() {
    let acls = json!({
        "register_frameworks": only("web", "roles", "test"),
        "run_tasks": only("web", "users", "nobody"),
    });
    let (_cluster, address, _known) = start(&["--authenticate-frameworks"], &acls).await;
    let _agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info("f")}});
    let headers = [("content-type", "application/json")];
    let anonymous = request("POST", "/api/v1/scheduler", &headers, call.to_string());
    assert_eq!(send(&address, anonymous).await.status, 401);
    let mut refused = Scheduler::subscribe_as(Some(OPS), &address, info("f")).await;
    let event = refused.next().await.expect("an event");
    assert_eq!(event["type"], "ERROR", "{event}");
    assert!(event["error"]["message"].as_str().is_some_and(|it| it.contains("as 'ops'")));

    let web = Scheduler::subscribe_as(Some(WEB), &address, info("f")).await;
    let mut web = web.subscribed().await;
    let state = call_as(&address, None, json!({"type": "GET_FRAMEWORKS"})).await.json();
    let framework = &state["get_frameworks"]["frameworks"][0]["framework_info"];
    assert_eq!(framework["principal"], "web", "{state}");
    let offer = web.offer().await;
    let task = |id: &str, user: &str| {
        json!({"name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
            "command": {"value": "true", "user": user},
            "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]})
    };
    let launch = json!({"type": "LAUNCH",
        "launch": {"task_infos": [task("bad", "root"), task("good", "")]}});
    let accept = json!({"type": "ACCEPT",
        "accept": {"offer_ids": [offer["id"]], "operations": [launch]}});
    web.accepted(accept).await;
    let status = web.update().await;
    assert_eq!(status["task_id"]["value"], "bad", "{status}");
    assert_eq!(status["state"], "TASK_ERROR");
    assert_eq!(status["reason"], "REASON_TASK_UNAUTHORIZED");
    let tasks = call_as(&address, None, json!({"type": "GET_TASKS"})).await.json();
    assert_eq!(tasks["get_tasks"]["tasks"][0]["task_id"]["value"], "good", "{tasks}");
}

/// A rejected agent retries, and keeps its tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_are_authenticated_and_authorized() {
    let acls = json!({"permissive": false,
        "register_agents": [{"principals": {"values": ["web"]}, "agents": {"type": "ANY"}}],
        "reserve_resources": [{"principals": {"values": ["web"]}, "roles": {"values": ["a"]}}]});
    let (_cluster, address, _known) = start(&["--authenticate-agents"], &acls).await;
    let connect = |client: Option<&str>, has: &str| {
        let (address, hello) = (address.clone(), hello(has));
        let credential = client.map(|client| credential(client).1);
        async move {
            let options = rpc::ConnectOptions { credential, tls: None };
            Agent::try_connect_with(&options, &address, hello).await.2
        }
    };
    for (client, has, reason) in [
        (None, "cpus:4", "authentication failed"),
        (Some("ops"), "cpus:4", "as 'ops': 'register_agents' does not allow it"),
        (Some("web"), "cpus(b):4", "'reserve_resources' does not allow it for roles 'b'"),
    ] {
        match connect(client, has).await {
            Some(to_agent::Message::Refused(refused)) => {
                assert!(refused.reason.contains(reason) && !refused.shutdown, "{refused:?}");
            }
            other => panic!("{client:?}: {other:?}"),
        }
    }
    let welcome = connect(Some("web"), "cpus:4;cpus(a):4").await;
    assert!(matches!(welcome, Some(to_agent::Message::Welcome(_))), "{welcome:?}");
}

/// A client that could impersonate a master could write to the journal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_masters_take_part_in_a_quorum() {
    let (file, own) = credential("master");
    let flag = format!("--credential={}", file.path().display());
    let cluster = Cluster::start_with(3, &[&flag]).await;
    let address = cluster.leader().await;
    let identify = |options: rpc::ConnectOptions| {
        let address = address.clone();
        async move {
            let channel = rpc::channel(&address, &options).expect("an address");
            rpc::quorum_client(channel).identify(IdentifyRequest {}).await.map_err(|it| it.code())
        }
    };
    let anonymous = identify(rpc::ConnectOptions::default()).await;
    assert_eq!(anonymous.expect_err("refused"), tonic::Code::Unauthenticated);
    identify(rpc::ConnectOptions { credential: Some(own), tls: None }).await.expect("known");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_quorum_is_protected_without_a_shared_credential() {
    use tonic::Code::{PermissionDenied, Unauthenticated};
    let known = credentials();
    let credentials = format!("--credentials={}", known.path().display());
    let acls = json!({"mark_agents_gone": [
        {"principals": {"values": ["web"]}, "agents": {"type": "NONE"}}]});
    let flags = [&credentials, "--authenticate-agents", &format!("--acls={acls}")];
    let mut cluster = Cluster::start_with(3, &flags).await;
    let old = cluster.leader().await;
    cluster.stop(&old).await;
    let leader = cluster.leader().await;
    let client = |principal: Option<&str>| {
        let credential = principal.map(|name| Credential::new(name, "s"));
        rpc::quorum_client(
            rpc::channel(&leader, &rpc::ConnectOptions { credential, tls: None })
                .expect("an address"),
        )
    };
    for principal in [None, Some("ops"), Some("mesolith-peer")] {
        let error = client(principal).ask(Frame::default()).await.expect_err("not a peer");
        assert_eq!(error.code(), Unauthenticated, "{principal:?}");
    }
    let members = client(None).show(ShowRequest {}).await.expect("readable").into_inner().members;
    let node_id = members.iter().find(|member| member.address == old).expect("a member").node_id;
    let _joining = cluster.start_blank(&old, &[&flags[..], &["--join"]].concat()).await;
    let replace =
        ChangeRequest { kind: change_request::Kind::Replace.into(), address: old, node_id };
    for (principal, code) in [(None, Unauthenticated), (Some("web"), PermissionDenied)] {
        let error = client(principal).change(replace.clone()).await.expect_err("rejected");
        assert_eq!(error.code(), code);
    }
    client(Some("ops")).change(replace).await.expect("authorized");
}

/// A member without authentication would otherwise open the journal to every client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_member_does_not_open_an_authenticated_master() {
    let (known, mut cluster) = (credentials(), Cluster::start_with(3, &[]).await);
    let address = cluster.leader().await;
    cluster.stop(&address).await;
    let credentials = format!("--credentials={}", known.path().display());
    let flags = [
        &credentials,
        "--join",
        "--authenticate-agents",
        "--authenticate-frameworks",
        "--authenticate-http-readonly",
        "--authenticate-http-readwrite",
    ];
    let _closed = cluster.start_blank(&address, &flags).await;
    let channel = rpc::channel(&address, &rpc::ConnectOptions::default()).expect("an address");
    let error = rpc::quorum_client(channel).ask(Frame::default()).await.expect_err("not a peer");
    assert_eq!(error.code(), tonic::Code::Unauthenticated, "{error}");
}
