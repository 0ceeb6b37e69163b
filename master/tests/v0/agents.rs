//! Apache Mesos agents, emulated from a recorded registration. Real ones run in the `takeover` live scenario.

use std::collections::BTreeSet;
use std::time::Duration;

use libprocess::messages::agent::{
    CheckpointResources, PingSlave, PongSlave, RegisterSlave, ReregisterSlave, RunTask, Shutdown,
    SlaveRegistered, SlaveReregistered, StatusUpdate, Update, UpdateFramework,
};
use libprocess::messages::{KillTask, Named, StatusUpdateAcknowledgement};
use libprocess::{Envelope, Pid};
use protocol::pb::{Checked, from_slice};
use protocol::v1::{AgentInfo, TaskState, TaskStatus};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::time::timeout;

use super::driver::Driver;
use crate::world::http::get;
use crate::world::scheduler::{self, Scheduler, operator};
use crate::world::{Cluster, DEADLINE, eventually};

const ACCEPT: &str = "--accept-mesos-agents";
const UUID: [u8; 16] = uuid::Builder::from_random_bytes([7; 16]).into_uuid().into_bytes();

/// Returns a message of Mesos 1.11.0: the command task `writer` with the volume `table`, and `member` in a task group.
pub(super) fn recorded() -> ReregisterSlave {
    from_slice(include_bytes!("reregister-1.11.0.bin")).expect("a valid message")
}

fn agent_id() -> Value {
    json!({"value": recorded().info.id.expect("an id").value})
}

pub(super) async fn start(flags: &[&str]) -> (Cluster, String) {
    let cluster = Cluster::start_with(1, flags).await;
    let address = cluster.leader().await;
    (cluster, address)
}

pub(super) async fn subscribe(address: &str) -> Scheduler {
    let mut info = scheduler::info("live");
    info["id"] = json!({"value": recorded().tasks[0].framework_id.value});
    (info["principal"], info["roles"]) = (json!("live"), json!(["db"]));
    Scheduler::subscribe(address, info).await
}

pub(super) async fn agents(address: &str) -> Vec<Value> {
    get(address, "/slaves").await.json()["slaves"].as_array().expect("a list").clone()
}

pub(super) struct MesosAgent(pub(super) Driver);

impl MesosAgent {
    pub(super) async fn connect(address: &str) -> Self {
        Self(Driver::connect_as("slave(1)", address).await)
    }

    /// Responds to pings, and returns the next other message.
    async fn next(&mut self) -> Envelope {
        loop {
            let envelope = self.0.next().await;
            match envelope.name.as_str() {
                PingSlave::NAME => self.0.send_to(&envelope.from, PongSlave {}).await,
                UpdateFramework::NAME => {}
                _ => return envelope,
            }
        }
    }

    pub(super) async fn expect<M: Named + Checked + Default>(&mut self) -> M {
        let Envelope { name, body, .. } = self.next().await;
        assert_eq!(name, M::NAME);
        from_slice(&body.expect("no size limit")).expect("a valid message")
    }

    /// Retries the registration, as Mesos does, until it is confirmed.
    pub(super) async fn register(&mut self, registration: &ReregisterSlave) {
        let retries = async {
            loop {
                self.0.send(registration.clone()).await;
                let confirmation = self.expect::<SlaveReregistered>();
                if let Ok(confirmed) = timeout(Duration::from_millis(300), confirmation).await {
                    return confirmed;
                }
            }
        };
        let confirmed = timeout(DEADLINE, retries).await.expect("a confirmation");
        assert_eq!(Some(confirmed.agent_id), registration.info.id);
    }

    /// Retries until a second session starts, and checks that the first sent nothing but its probe.
    async fn expect_rejection(mut self, registration: &ReregisterSlave) {
        let mut observers = BTreeSet::new();
        let retries = async {
            while observers.len() < 2 {
                self.0.send(registration.clone()).await;
                if let Ok(ping) = timeout(Duration::from_millis(100), self.0.next()).await {
                    assert_eq!(ping.name, PingSlave::NAME);
                    observers.insert(ping.from.to_string());
                    self.0.send_to(&ping.from, PongSlave {}).await;
                }
            }
        };
        timeout(DEADLINE, retries).await.expect("the end of the first session");
    }

    async fn report(&mut self, task: &str, state: TaskState) {
        let status = TaskStatus { task_id: task.into(), state: state.into(), ..Default::default() };
        let framework_id = recorded().tasks[0].framework_id.clone();
        let update =
            Update { framework_id, status, uuid: Some(UUID.to_vec()), ..Default::default() };
        self.0.send(StatusUpdate { update }).await;
    }

    /// Checks that the session works and that no other directive is queued.
    async fn assert_idle(&mut self, scheduler: &Scheduler) {
        let kill = json!({"task_id": {"value": "member"}});
        scheduler.accepted(json!({"type": "KILL", "kill": kill})).await;
        assert_eq!(self.expect::<KillTask>().await.task_id.value, "member");
    }
}

pub(super) async fn adopt(address: &str) -> MesosAgent {
    let mut agent = MesosAgent::connect(address).await;
    agent.register(&recorded()).await;
    agent
}

#[tokio::test]
async fn an_agent_is_adopted_with_its_tasks_and_volumes() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    let [listed] = &agents(&address).await[..] else { panic!("expected one agent") };
    assert_eq!((&listed["id"], &listed["version"]), (&agent_id()["value"], &json!("1.11.0+mesos")));
    assert_eq!(listed["reserved_resources_full"]["db"][0]["disk"]["persistence"]["id"], "table");
    assert_eq!(listed["used_resources"]["mem"].as_f64(), Some(192.0), "two tasks and an executor");

    let mut scheduler = subscribe(&address).await;
    agent.report("writer", TaskState::TaskFinished).await;
    let status = scheduler.update().await;
    assert_eq!((&status["state"], &status["agent_id"]), (&json!("TASK_FINISHED"), &agent_id()));
    scheduler.acknowledge(&status).await;
    assert_eq!(agent.expect::<StatusUpdateAcknowledgement>().await.uuid, UUID);
    agent.assert_idle(&scheduler).await;
}

#[tokio::test]
async fn a_launch_that_may_have_been_received_is_reconciled_and_not_resent() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    let mut scheduler = subscribe(&address).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "new").await;
    assert_eq!(agent.expect::<RunTask>().await.task.task_id.value, "new");

    agent.0.reconnect().await;
    agent.register(&recorded()).await;
    let SlaveReregistered { reconciliations, .. } = agent.expect().await;
    assert_eq!(reconciliations[0].statuses[0].task_id.value, "new");
    agent.assert_idle(&scheduler).await;
}

#[tokio::test]
async fn a_launch_for_an_awaited_agent_is_delivered() {
    let (mut cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    cluster.restart(&[ACCEPT], |_| ()).await;
    cluster.leader().await;
    let mut scheduler = subscribe(&address).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "new").await;
    agent.0.reconnect().await;
    agent.register(&recorded()).await;
    assert_eq!(agent.expect::<RunTask>().await.task.task_id.value, "new");
}

/// After a return to Mesos, the journal is older than the agent.
#[tokio::test]
async fn a_volume_that_the_journal_lacks_is_adopted_and_can_be_destroyed() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = MesosAgent::connect(&address).await;
    let (mut without_volume, mut with_volume) = (recorded(), recorded());
    with_volume.tasks.retain(|task| task.name == "member");
    without_volume.tasks.clone_from(&with_volume.tasks);
    without_volume.checkpointed_resources.clear();
    agent.register(&without_volume).await;
    agent.0.reconnect().await;
    agent.register(&with_volume).await;

    let volumes = agents(&address).await[0]["reserved_resources_full"]["db"].take();
    let destroy = json!({"agent_id": agent_id(), "volumes": volumes});
    let call = json!({"type": "DESTROY_VOLUMES", "destroy_volumes": destroy});
    let (response, CheckpointResources { resources }) =
        tokio::join!(operator(&address, &call), agent.expect());
    assert_eq!(response.status, 202, "{}", response.text());
    let [reserved] = &resources[..] else { panic!("expected one reservation: {resources:?}") };
    assert_eq!((reserved.reservations[0].role(), &reserved.disk), ("db", &None));
}

#[tokio::test]
async fn a_new_agent_gets_an_id_and_is_shut_down_when_it_is_marked_gone() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = MesosAgent::connect(&address).await;
    let ReregisterSlave { info, version, .. } = recorded();
    let info = AgentInfo { id: None, ..info };
    agent.0.send(RegisterSlave { info, version, ..Default::default() }).await;
    let SlaveRegistered { agent_id, .. } = agent.expect().await;
    let gone = json!({"agent_id": {"value": agent_id.value}});
    operator(&address, &json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": gone})).await;
    agent.expect::<Shutdown>().await;
}

#[tokio::test]
async fn without_the_flag_an_agent_is_ignored() {
    let (_cluster, address) = start(&[]).await;
    let mut agent = MesosAgent::connect(&address).await;
    agent.0.send(recorded()).await;
    agent.0.finish().await;
    let metrics = get(&address, "/metrics/snapshot").await.json();
    assert_eq!(metrics["master/dropped_messages"].as_f64(), Some(1.0));
    assert!(agents(&address).await.is_empty());
}

#[tokio::test]
async fn a_registration_that_is_not_understood_causes_no_shutdown() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let changes: [fn(&mut ReregisterSlave); 5] = [
        |it| it.version = Some("1.4.0".to_owned()),
        |it| it.frameworks.clear(),
        |it| it.checkpointed_resources.clear(),
        |it| it.info.resources.clear(),
        |it| it.tasks[0].task_id = "a/b".into(),
    ];
    for change in changes {
        let mut registration = recorded();
        change(&mut registration);
        MesosAgent::connect(&address).await.expect_rejection(&registration).await;
    }
    assert!(agents(&address).await.is_empty());
}

#[tokio::test]
async fn claiming_an_id_a_task_or_an_address_grants_nothing() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    let scheduler = subscribe(&address).await;
    MesosAgent::connect(&address).await.expect_rejection(&recorded()).await;
    let mut same_tasks = recorded();
    same_tasks.info.id = Some("other-S1".into());
    MesosAgent::connect(&address).await.expect_rejection(&same_tasks).await;

    let mut other = MesosAgent::connect(&address).await;
    other.0.pid = agent.0.pid.clone();
    other.report("member", TaskState::TaskFailed).await;
    other.0.send(ReregisterSlave { tasks: Vec::new(), ..recorded() }).await;
    other.0.send_to(&Pid::new("agent-observer(1)", &address).expect("a pid"), PongSlave {}).await;
    other.0.finish().await;
    agent.assert_idle(&scheduler).await;
    assert_eq!(agents(&address).await.len(), 1);
}

#[tokio::test]
async fn an_agent_is_accepted_once_its_copy_of_a_task_has_ended() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    let scheduler = subscribe(&address).await;
    let mut ended = recorded();
    ended.info.id = Some("other-S1".into());
    for task in &mut ended.tasks {
        task.agent_id = "other-S1".into();
        task.set_state(TaskState::TaskFailed);
    }
    let mut other = MesosAgent::connect(&address).await;
    other.register(&ended).await;
    assert_eq!(agents(&address).await.len(), 2);
    agent.assert_idle(&scheduler).await;
}

#[tokio::test]
async fn authentication_is_enforced() {
    let file = NamedTempFile::new().expect("a file");
    let all = json!({"credentials": [{"principal": "agent", "secret": "s"}]});
    std::fs::write(&file, all.to_string()).expect("written");
    let credentials = format!("--credentials={}", file.path().display());
    let (_cluster, address) = start(&[ACCEPT, "--authenticate-agents", &credentials]).await;
    let mut agent = MesosAgent::connect(&address).await;
    agent.0.send(recorded()).await;
    let ping = agent.0.next().await;
    assert_eq!((ping.name.as_str(), ping.from.id()), (PingSlave::NAME, "master"), "not a probe");
    assert!(agent.0.authenticate(&agent.0.pid.clone(), "agent", "s").await);
    agent.register(&recorded()).await;
}

#[tokio::test]
async fn reconciliation_and_kills_wait_for_an_agent_that_has_not_arrived() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut scheduler = subscribe(&address).await;
    let task = |id: &str, agent_id: Value| json!({"task_id": {"value": id}, "agent_id": agent_id});
    scheduler.accepted(json!({"type": "KILL", "kill": task("member", agent_id())})).await;
    let tasks = [
        task("writer", agent_id()),
        task("ended", agent_id()),
        task("heartbeat", json!({"value": "invented"})),
    ];
    scheduler.accepted(json!({"type": "RECONCILE", "reconcile": {"tasks": tasks}})).await;
    assert_eq!(scheduler.update().await["task_id"]["value"], "heartbeat");

    let mut agent = adopt(&address).await;
    assert_eq!(agent.expect::<KillTask>().await.task_id.value, "member");
    loop {
        let status = scheduler.update().await;
        if status["task_id"]["value"] == "ended" {
            break assert_eq!(status["state"], "TASK_GONE");
        }
        assert_eq!(status["state"], "TASK_RUNNING", "{status}");
    }
}

#[tokio::test]
async fn the_grace_period_ends() {
    let (_cluster, address) = start(&[ACCEPT, "--agent-reregister-timeout=1secs"]).await;
    let mut scheduler = subscribe(&address).await;
    let tasks = json!([{"task_id": {"value": "writer"}}]);
    scheduler.accepted(json!({"type": "RECONCILE", "reconcile": {"tasks": tasks}})).await;
    assert_eq!(scheduler.update().await["state"], "TASK_UNKNOWN");
}

#[tokio::test]
async fn an_agent_whose_connection_closed_is_asked_to_register_again() {
    let (_cluster, address) = start(&[ACCEPT]).await;
    let mut agent = adopt(&address).await;
    agent.0.reconnect().await;
    loop {
        let Envelope { name, body, .. } = agent.0.next().await;
        if name == PingSlave::NAME
            && from_slice(&body.expect("a body")) == Ok(PingSlave { connected: false })
        {
            break;
        }
    }
    eventually("the disconnection", || async { agents(&address).await[0]["active"] == false })
        .await;
}
