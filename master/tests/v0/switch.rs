//! The switch from Apache Mesos, with an emulated agent. Real Mesos runs in the `takeover-switch` live scenario.

use libprocess::messages::Encoded;
use libprocess::messages::agent::{Shutdown, SlaveReregistered};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::agents::{MesosAgent, adopt, agents, recorded, start, subscribe};
use crate::world::eventually;
use crate::world::http::{get, post, request, send};
use crate::world::scheduler::info;

const AWAIT: &str = "--await-switch";

fn agent_id() -> String {
    recorded().info.id.expect("an id").value
}

async fn switch(address: &str, import: &Value) {
    let response = post(address, "/takeover/switch", &import.to_string()).await;
    assert_eq!(response.status, 200, "{}", response.text());
}

async fn assert_standby(address: &str) {
    assert_eq!(get(address, "/takeover").await.json()["state"], "standby");
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info("early")}});
    assert_eq!(post(address, "/api/v1/scheduler", &call.to_string()).await.status, 503);
    let mut agent = MesosAgent::connect(address).await;
    agent.0.send(recorded()).await;
    agent.0.finish().await;
    assert!(agents(address).await.iter().all(|it| it["active"] == false));
}

#[tokio::test]
async fn clients_are_served_only_between_the_switch_and_the_way_back() {
    let (mut cluster, address) = start(&[AWAIT]).await;
    assert_standby(&address).await;
    switch(&address, &json!({})).await;
    let (_agent, mut scheduler) = (adopt(&address).await, subscribe(&address).await);
    scheduler.offer().await;
    assert_eq!(post(&address, "/takeover/switch-back", "").await.status, 200);
    while scheduler.next().await.is_some() {}
    eventually("the disconnection", || async { agents(&address).await[0]["active"] == false })
        .await;
    cluster.restart(&["--accept-mesos-agents"], |_| ()).await;
    cluster.leader().await;
    assert_standby(&address).await;
}

#[tokio::test]
async fn imported_marks_survive_a_restart() {
    let (mut cluster, address) = start(&[AWAIT]).await;
    switch(&address, &json!({"gone": ["other-S1"], "deactivated": [agent_id()]})).await;
    cluster.restart(&[AWAIT], |_| ()).await;
    cluster.leader().await;
    let _agent = adopt(&address).await;
    assert_eq!(agents(&address).await[0]["deactivated"], true);

    let mut registration = recorded();
    registration.info.id = Some("other-S1".into());
    (registration.tasks, registration.executors) = (Vec::new(), Vec::new());
    let mut gone = MesosAgent::connect(&address).await;
    gone.0.send(registration).await;
    gone.expect::<Shutdown>().await;
}

#[tokio::test]
async fn latin_1_and_a_long_history_lock_no_agent_out() {
    let (_cluster, address) = start(&["--accept-mesos-agents"]).await;
    let mut registration = recorded();
    registration.tasks[0].name = "Jos~".into();
    let mut message = Encoded::from(registration);
    let name = message.body.windows(4).position(|it| it == b"Jos~").expect("the name");
    message.body[name + 3] = 0xe9;
    prost::encoding::bytes::encode(5, &vec![0_u8; 17 << 20], &mut message.body);
    let mut agent = MesosAgent::connect(&address).await;
    agent.0.send(message).await;
    agent.expect::<SlaveReregistered>().await;
    assert!(get(&address, "/tasks").await.text().contains("Jos\u{fffd}"));
}

#[tokio::test]
async fn an_invalid_or_premature_switch_changes_nothing() {
    let (_cluster, address) = start(&[AWAIT]).await;
    for body in ["", "[", r#"{"gone": ["a/b"]}"#, r#"{"lost": []}"#] {
        assert_eq!(post(&address, "/takeover/switch", body).await.status, 400, "{body}");
    }
    assert_standby(&address).await;
    let (_cluster, address) = start(&[]).await;
    let response = post(&address, "/takeover/switch", "{}").await;
    assert!(response.status == 400 && response.text().contains(AWAIT), "{}", response.text());
}

#[tokio::test]
async fn a_switch_is_authorized_and_its_check_uses_the_masters_credentials() {
    let file = NamedTempFile::new().expect("a file");
    let all = ["ops", "dev"].map(|it| json!({"principal": it, "secret": "s"}));
    std::fs::write(&file, json!({"credentials": all}).to_string()).expect("written");
    let (any, none) = (json!({"type": "ANY"}), json!({"type": "NONE"}));
    let acls = json!({
        "change_quorum": [{"principals": {"values": ["ops"]}, "masters": any}, {"principals": any, "masters": none}],
        "mark_agents_gone": [{"principals": any, "agents": none}],
    });
    let flags = [format!("--credentials={}", file.path().display()), format!("--acls={acls}")];
    let required = ["--authenticate-http-readwrite", "--authenticate-frameworks"];
    let (_cluster, address) = start(&[AWAIT, required[0], required[1], &flags[0], &flags[1]]).await;
    let (ops, dev) = ("Basic b3BzOnM=", "Basic ZGV2OnM=");
    let call = async |authorization: &str, action: &str, body: Value| {
        let (path, headers) = (format!("/takeover/{action}"), [("authorization", authorization)]);
        send(&address, request("POST", &path, &headers, body.to_string())).await
    };
    for action in ["check", "switch", "switch-back"] {
        assert_eq!(post(&address, &format!("/takeover/{action}"), "{}").await.status, 401);
        assert_eq!(call(dev, action, json!({})).await.status, 403, "{action}");
    }
    assert_eq!(call(ops, "switch", json!({"gone": ["m-S0"]})).await.status, 403);
    let frameworks = ["dev", "stranger"]
        .map(|it| json!({"id": {"value": it}, "name": it, "user": "u", "principal": it}));
    let agents =
        [json!({"id": "m-S0", "has_domain": true}), json!({"id": "m-S1", "has_domain": false})];
    let checked =
        call(ops, "check", json!({"frameworks": frameworks, "agents": agents})).await.json();
    let ids: Vec<_> =
        checked["obstacles"].as_array().expect("a list").iter().map(|it| &it["id"]).collect();
    assert_eq!(ids, ["m-S0", "stranger"], "{checked}");
    assert_eq!(get(&address, "/takeover").await.json()["state"], "standby");
    assert_eq!(call(ops, "switch", json!({})).await.status, 200);
}

#[test]
fn the_trial_rejects_what_a_master_would() {
    let rejected = |change: fn(&mut Value)| {
        let message = recorded();
        let mut total = message.info.resources.clone();
        total.extend(message.checkpointed_resources);
        let agent = json!({"agent_info": message.info, "active": true, "version": "1.11.0",
            "pid": "slave(1)@10.0.0.1:5051", "total_resources": total});
        let frameworks = message.frameworks.iter();
        let frameworks: Vec<_> = frameworks
            .map(|it| json!({"framework_info": it, "active": true, "connected": true, "recovered": false}))
            .collect();
        let executors: Vec<_> = message
            .executors
            .iter()
            .map(|it| json!({"executor_info": it, "agent_id": message.info.id}))
            .collect();
        let mut state = json!({"get_agents": {"agents": [agent]}, "get_frameworks": {"frameworks": frameworks},
            "get_tasks": {"tasks": message.tasks}, "get_executors": {"executors": executors}});
        change(&mut state["get_tasks"]["tasks"][0]);
        let state = protocol::json::from_slice(state.to_string().as_bytes()).expect("a state");
        master::rejected_mesos_agents(&state).into_iter().map(|it| it.1).collect::<String>()
    };
    assert_eq!(rejected(|_| ()), "");
    let reason = rejected(|task| task["name"] = "x".repeat(17 << 20).into());
    assert!(reason.contains("exceeds the limit"), "{reason}");
    let reason = rejected(|task| task["resources"][0]["scalar"]["value"] = 1e6.into());
    assert!(reason.contains("do not cover the resources in use"), "{reason}");
}
