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
use crate::world::http::{Answer, get, open, request, send, try_get};
use crate::world::scheduler::{Scheduler, info};

/// `ops:s` and `web:s`, as HTTP has them.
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

/// The file of one credential, and what is in it.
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
    // whoever it is, it is told where the leader is
    while try_get(&address, "/redirect").await.is_none_or(|answer| answer.status != 307) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (cluster, address, known)
}

async fn ask(address: &str, who: Option<&str>, call: Value) -> Answer {
    let mut headers = vec![("content-type", "application/json")];
    headers.extend(who.map(|it| ("authorization", it)));
    send(address, request("POST", "/api/v1", &headers, call.to_string())).await
}

fn only(principal: &str, objects: &str, value: &str) -> Value {
    json!([
        {"principals": {"values": [principal]}, objects: {"values": [value]}},
        {"principals": {"type": "NONE"}, objects: {"type": "ANY"}},
    ])
}

/// semantics 295, 296, 306
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_prove_who_they_are_and_do_what_they_may() {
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
        let answer = get(&address, path).await;
        assert_eq!(answer.status, 401, "{path}");
        let challenge = format!("Basic realm=\"mesos-master-{realm}\"");
        assert_eq!(answer.header("www-authenticate"), Some(&*challenge));
        let known = request("GET", path, &[("authorization", WEB)], "");
        assert_eq!(send(&address, known).await.status, 200, "{path}");
    }
    assert_eq!(get(&address, "/health").await.status, 200);
    let state = json!({"type": "GET_STATE"});
    assert_eq!(ask(&address, Some("Basic b3BzOng="), state.clone()).await.status, 401);
    let update = |role: &str| {
        let config = json!({"role": role, "limits": {"cpus": {"value": 1}}});
        json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [config]}})
    };
    assert_eq!(ask(&address, Some(OPS), update("a")).await.status, 200);
    for (who, role) in [(WEB, "a"), (OPS, "b")] {
        let answer = ask(&address, Some(who), update(role)).await;
        assert_eq!(answer.status, 403, "{}", answer.text());
        assert!(answer.text().contains("'update_quotas' does not allow it"), "{}", answer.text());
    }
    for (who, count) in [(OPS, 1), (WEB, 0)] {
        let quota = ask(&address, Some(who), json!({"type": "GET_QUOTA"})).await.json();
        let configs = quota["get_quota"]["status"]["configs"].as_array().map_or(0, Vec::len);
        assert_eq!(configs, count, "{quota}");
    }
    assert_eq!(ask(&address, Some(WEB), json!({"type": "GET_FLAGS"})).await.status, 403);
    // what belongs to everybody is not for who may not view something of it
    let events = open(&address, request("GET", "/events", &[("authorization", OPS)], "")).await;
    assert_eq!(events.expect("an answer").status(), 403);
    let events = open(&address, request("GET", "/events", &[("authorization", WEB)], "")).await;
    assert_eq!(events.expect("an answer").status(), 200);
}

/// semantics 47, 51, 55, 92, 304
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frameworks_go_by_the_principal_that_they_prove() {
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
    let state = ask(&address, None, json!({"type": "GET_FRAMEWORKS"})).await.json();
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
    let tasks = ask(&address, None, json!({"type": "GET_TASKS"})).await.json();
    assert_eq!(tasks["get_tasks"]["tasks"][0]["task_id"]["value"], "good", "{tasks}");
}

/// One that is refused comes again, and keeps what it runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_prove_who_they_are() {
    let acls = json!({"permissive": false,
        "register_agents": [{"principals": {"values": ["web"]}, "agents": {"type": "ANY"}}],
        "reserve_resources": [{"principals": {"values": ["web"]}, "roles": {"values": ["a"]}}]});
    let (_cluster, address, _known) = start(&["--authenticate-agents"], &acls).await;
    let connect = |who: Option<&str>, has: &str| {
        let (address, hello) = (address.clone(), hello(has));
        let credential = who.map(|who| credential(who).1);
        async move {
            let way = rpc::ConnectOptions { credential, tls: None };
            Agent::try_connect_by(&way, &address, hello).await.2
        }
    };
    for (who, has, why) in [
        (None, "cpus:4", "authentication failed"),
        (Some("ops"), "cpus:4", "as 'ops': 'register_agents' does not allow it"),
        (Some("web"), "cpus(b):4", "'reserve_resources' does not allow it for roles 'b'"),
    ] {
        match connect(who, has).await {
            Some(to_agent::Message::Refused(refused)) => {
                assert!(refused.reason.contains(why) && !refused.shutdown, "{refused:?}");
            }
            other => panic!("{who:?}: {other:?}"),
        }
    }
    let welcome = connect(Some("web"), "cpus:4;cpus(a):4").await;
    assert!(matches!(welcome, Some(to_agent::Message::Welcome(_))), "{welcome:?}");
}

/// Whoever could speak for a master could write the journal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_masters_take_part_in_a_quorum() {
    let (file, own) = credential("master");
    let flag = format!("--credential={}", file.path().display());
    let cluster = Cluster::start_with(3, &[&flag]).await;
    let address = cluster.leader().await;
    let identify = |way: rpc::ConnectOptions| {
        let address = address.clone();
        async move {
            let channel = rpc::channel(&address, &way).expect("an address");
            rpc::quorum_client(channel).identify(IdentifyRequest {}).await.map_err(|it| it.code())
        }
    };
    let stranger = identify(rpc::ConnectOptions::default()).await;
    assert_eq!(stranger.expect_err("refused"), tonic::Code::Unauthenticated);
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
