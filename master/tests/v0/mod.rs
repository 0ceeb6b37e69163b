//! The v0 front end: subscriptions, links, authentication and bad input. Third-party drivers run in
//! `tests/live`.

mod agents;
mod authentication;
mod driver;
mod switch;

use libprocess::Pid;
use libprocess::messages::{
    DeactivateFramework, Encoded, FrameworkRegistered, FrameworkReregistered, KillTask,
    LaunchTasks, Named, ReconcileTasks, RegisterFramework, ReregisterFramework,
    RescindResourceOffer, ReviveOffers, StatusUpdate, StatusUpdateAcknowledgement,
    UnregisterFramework,
};
use protocol::agents::{ExecutorMessage, from_agent, to_agent};
use protocol::v1::{CommandInfo, FrameworkId, FrameworkInfo, TaskInfo, TaskState, TaskStatus};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::net::{TcpListener, TcpSocket};

use crate::world::agent::{Agent, hello};
use crate::world::http::{get, try_get};
use crate::world::scheduler::{self, Scheduler};
use crate::world::{Cluster, eventually};
use driver::{Driver, info};

async fn start(flags: &[&str]) -> (Cluster, String, Agent) {
    let cluster = Cluster::start_with(1, flags).await;
    let address = cluster.masters[0].address.clone();
    eventually("a leader", || async {
        try_get(&address, "/state").await.is_some_and(|it| it.status == 200)
    })
    .await;
    let agent = Agent::connect(&address, hello("cpus:2;mem:1024")).await;
    (cluster, address, agent)
}

async fn frameworks(address: &str) -> Value {
    get(address, "/state").await.json()["frameworks"].take()
}

fn reregister(id: &FrameworkId, failover: bool) -> ReregisterFramework {
    ReregisterFramework { framework_info: info(Some(id)), failover }
}

/// Checks that the driver is subscribed and has received no error.
async fn assert_served(driver: &mut Driver, id: &FrameworkId) {
    let statuses = vec![TaskStatus { task_id: "unknown".into(), ..Default::default() }];
    driver.send(ReconcileTasks { framework_id: id.clone(), statuses }).await;
    let StatusUpdate { update, pid } = driver.expect().await;
    assert_eq!((update.status.state(), update.uuid, pid), (TaskState::TaskLost, None, None));
}

#[tokio::test]
async fn a_task_is_launched_and_its_update_acknowledged() {
    let (_cluster, address, mut agent) = start(&[]).await;
    let mut driver = Driver::connect(&address).await;
    let framework_id = driver.register().await;
    let offer = driver.offer().await;
    let tasks = vec![TaskInfo {
        task_id: "t".into(),
        agent_id: offer.agent_id.clone(),
        resources: offer.resources,
        command: Some(CommandInfo { value: Some("true".to_owned()), ..Default::default() }),
        ..Default::default()
    }];
    driver
        .send(LaunchTasks { framework_id, tasks, offer_ids: vec![offer.id], ..Default::default() })
        .await;
    let launch = agent.launch().await;
    agent.report(&launch, TaskState::TaskRunning).await;
    let StatusUpdate { update, pid } = driver.expect().await;
    assert!(pid.is_some_and(|pid| pid.parse::<Pid>().is_ok()));
    let acknowledgement = StatusUpdateAcknowledgement {
        agent_id: update.agent_id.expect("an agent"),
        framework_id: update.framework_id,
        task_id: update.status.task_id,
        uuid: update.uuid.expect("a uuid"),
    };
    driver.send(acknowledgement).await;
    assert!(matches!(agent.next().await, Some(to_agent::Message::Acknowledge(_))));
    assert_eq!(frameworks(&address).await[0]["pid"], driver.pid.to_string());
}

#[tokio::test]
async fn repeated_subscriptions_and_failovers_follow_mesos() {
    let (_cluster, address, _agent) = start(&[]).await;
    let mut first = Driver::connect(&address).await;
    let id = first.register().await;
    let offer = first.offer().await;
    assert_eq!(first.register().await, id, "a retry must not create a second framework");
    first.send(reregister(&id, false)).await;
    first.expect::<FrameworkReregistered>().await;
    assert_eq!(first.expect::<RescindResourceOffer>().await.offer_id, offer.id);
    assert_served(&mut first, &id).await;

    let mut second = Driver::connect(&address).await;
    second.send(reregister(&id, false)).await;
    second.expect_error("Framework failed over").await;
    second.send(reregister(&id, true)).await;
    second.expect::<FrameworkRegistered>().await;
    first.expect_error("Framework failed over").await;

    let mut v1_info = scheduler::info("v1");
    v1_info["id"] = json!({"value": id.value});
    let mut third = Scheduler::subscribe(&address, v1_info).await;
    second.expect_error("Framework failed over").await;
    assert_eq!(frameworks(&address).await[0].get("pid"), None);
    third.offer().await;
    third.accepted(json!({"type": "TEARDOWN"})).await;
    second.send(reregister(&id, true)).await;
    second.expect_error("Framework has been removed").await;
}

#[tokio::test]
async fn an_aborted_driver_loses_its_offers_and_an_exited_one_is_disconnected() {
    let (_cluster, address, _agent) = start(&[]).await;
    let mut aborted = Driver::connect(&address).await;
    let framework_id = aborted.register().await;
    aborted.offer().await;
    let mut other = Driver::connect(&address).await;
    let other_id = other.register().await;
    aborted.send(DeactivateFramework { framework_id }).await;
    other.offer().await;
    aborted.finish().await;
    assert_eq!(frameworks(&address).await[0]["connected"], true, "only the link counts");
    drop(aborted);
    eventually("the disconnection", || async {
        frameworks(&address).await[0]["connected"] == false
    })
    .await;
    let teardown =
        json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": other_id.value}}});
    assert_eq!(scheduler::operator(&address, &teardown).await.status, 200);
    other.expect_error("Framework has been removed").await;
}

#[tokio::test]
async fn a_claimed_pid_grants_no_permissions() {
    let file = NamedTempFile::new().expect("a file");
    let credentials = ["web", "other"].map(|name| json!({"principal": name, "secret": "s"}));
    std::fs::write(&file, json!({"credentials": credentials}).to_string()).expect("written");
    let flag = format!("--credentials={}", file.path().display());
    let (_cluster, address, _agent) = start(&[&flag, "--authenticate-frameworks"]).await;
    let mut owner = Driver::connect(&address).await;
    let pid = owner.pid.clone();
    assert!(!owner.authenticate(&pid, "web", "wrong").await);
    owner.send(RegisterFramework { framework_info: info(None) }).await;
    owner.expect_error("is not authenticated").await;
    assert!(owner.authenticate(&pid, "web", "s").await);
    let framework_info = FrameworkInfo { principal: Some("other".to_owned()), ..info(None) };
    owner.send(RegisterFramework { framework_info }).await;
    owner.expect_error("does not match principal").await;
    let id = owner.register().await;
    for has_own_credential in [false, true] {
        let mut other = Driver::connect(&address).await;
        if has_own_credential {
            assert!(other.authenticate(&pid, "other", "s").await);
        }
        other.pid = pid.clone();
        other.send(reregister(&id, true)).await;
        other.send(UnregisterFramework { framework_id: id.clone() }).await;
        other.send(Encoded { name: KillTask::NAME, body: vec![0xff] }).await;
        other.finish().await;
        assert_served(&mut owner, &id).await;
    }
    assert_eq!(frameworks(&address).await[0]["principal"], "web");
}

#[tokio::test]
async fn rejections_arrive_as_framework_errors() {
    let acls = json!({"register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["closed"]}}]});
    let limits = json!({"aggregate_default_qps": 0.001, "aggregate_default_capacity": 0});
    let (_cluster, address, _agent) =
        start(&["--acls", &acls.to_string(), "--rate-limits", &limits.to_string()]).await;
    let mut driver = Driver::connect(&address).await;
    let closed = br#"{"user":"nobody","name":"v0","role":"closed"}"#;
    driver
        .send(RegisterFramework {
            framework_info: protocol::json::from_slice(closed).expect("an info"),
        })
        .await;
    driver.expect_error("closed").await;

    let mut driver = Driver::connect(&address).await;
    let framework_id = driver.register().await;
    driver.send(Encoded { name: KillTask::NAME, body: vec![0xff] }).await;
    driver.expect_error("Failed to parse mesos.internal.KillTaskMessage").await;
    driver.send(Encoded { name: KillTask::NAME, body: vec![0; 17 << 20] }).await;
    driver.expect_error("exceeds the limit").await;
    driver.send(StatusUpdateAcknowledgement::default()).await;
    driver.expect_error("Not a valid UUID").await;
    assert_served(&mut driver, &framework_id).await;
    driver.send(ReviveOffers { framework_id, roles: Vec::new() }).await;
    driver.expect_error("--rate-limits").await;
}

#[tokio::test]
async fn unreachable_and_stalled_schedulers_do_not_affect_others() {
    let (_cluster, address, agent) = start(&[]).await;
    let refusing = TcpSocket::new_v4().expect("a socket");
    refusing.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let mut unreachable = Driver::connect(&address).await;
    for number in 0..300 {
        unreachable.pid =
            Pid::new(&format!("s{number}"), refusing.local_addr().expect("bound")).expect("a pid");
        unreachable.send(RegisterFramework { framework_info: info(None) }).await;
    }
    unreachable.finish().await;

    let never_read = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut stalled = Driver::connect(&address).await;
    stalled.pid = Pid::new("s", never_read.local_addr().expect("bound")).expect("a pid");
    stalled.send(reregister(&"stalled".into(), true)).await;
    eventually("the subscription", || async { frameworks(&address).await[0]["id"] == "stalled" })
        .await;
    let mut healthy = Driver::connect(&address).await;
    let id = healthy.register().await;
    let message = ExecutorMessage {
        framework_id: "stalled".to_owned(),
        executor_id: "e".to_owned(),
        data: vec![0; 1 << 20].into(),
    };
    for _ in 0..100 {
        agent.send(from_agent::Message::ExecutorMessage(message.clone())).await;
    }
    eventually("the disconnection", || async {
        frameworks(&address).await[0]["connected"] == false
    })
    .await;
    assert_served(&mut healthy, &id).await;
    assert_eq!(frameworks(&address).await.as_array().map(Vec::len), Some(2));
}
