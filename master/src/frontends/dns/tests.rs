//! Tests of the names and of which tasks are published. The `dns` crate tests the protocol.

mod documents;

use std::sync::Arc;

use bytes::Bytes;
use dns::RecordKind::{self, A, Aaaa, Other, Srv};
use prost::Message;
use protocol::v1::{FrameworkInfo, TaskInfo, TaskStatus};
use serde_json::{Value, json};
use statemachine::agent::{Drain, DrainState};
use statemachine::task::{Executor, KillIntent, Task};
use statemachine::testing::{World, resources};
use statemachine::{
    AgentId, EventNumber, ExecutorKey, FrameworkId, State, Status, TaskKey, TaskState, Time,
};

use super::zone::Zone;
use crate::wire::convert;

const AGENT: &str = "10.0.0.1";
const NONE: [&str; 0] = [];

/// A state with one agent and the framework `marathon`, and a zone that follows it.
struct Cluster {
    state: State,
    zone: Zone,
    agent: AgentId,
    framework: FrameworkId,
}

fn parse<M: protocol::json::JsonMessage>(value: &Value) -> M {
    protocol::json::from_slice(value.to_string().as_bytes()).expect("a valid message")
}

fn status(fields: &Value) -> Arc<Status> {
    let required = json!({"task_id": {"value": "t"}, "state": "TASK_RUNNING"});
    let status = TaskStatus { uuid: Some(vec![0x40; 16]), ..parse(&merged(required, fields)) };
    Arc::new(convert::status::read(status).expect("a valid status"))
}

fn merged(mut base: Value, fields: &Value) -> Value {
    base.as_object_mut().expect("an object").extend(fields.as_object().expect("an object").clone());
    base
}

fn at(addresses: &[&str]) -> Value {
    let addresses: Vec<_> = addresses.iter().map(|it| json!({"ip_address": it})).collect();
    json!({"container_status": {"network_infos": [{"ip_addresses": addresses}]}})
}

fn discovery(ports: &Value) -> Value {
    json!({"discovery": {"visibility": "FRAMEWORK", "ports": {"ports": ports}}})
}

impl Cluster {
    fn new() -> Self {
        let mut world = World::new();
        let (agent, framework) = (world.agent("cpus:1"), world.framework(&["role"]));
        let mut cluster = Self { state: world.state, zone: Zone::default(), agent, framework };
        cluster.move_agent(AGENT);
        cluster.name_framework("marathon");
        cluster
    }

    fn move_agent(&mut self, host: &str) {
        let agent = Arc::make_mut(&mut self.state.agents[&self.agent]);
        Arc::make_mut(&mut agent.description).address = format!("{host}:5051").into();
    }

    fn name_framework(&mut self, name: &str) {
        let info = FrameworkInfo {
            name: name.to_owned(),
            hostname: Some("10.0.0.9".to_owned()),
            webui_url: Some("http://ui.example:8080/".to_owned()),
            ..FrameworkInfo::default()
        };
        let framework = Arc::make_mut(&mut self.state.frameworks[&self.framework]);
        Arc::make_mut(&mut framework.description).payload = info.encode_to_vec().into();
    }

    fn key(&self, id: &str) -> TaskKey {
        TaskKey { framework: self.framework, task: id.into() }
    }

    /// Adds a running task named `web` with two ports. The arguments add fields to its `TaskInfo` and its status.
    fn run(&mut self, id: &str, info: &Value, reported: &Value) {
        let required = json!({"name": "web", "task_id": {"value": id}, "agent_id": {"value": "a"}});
        let task = Task {
            key: self.key(id),
            agent: self.agent,
            executor: None,
            role: "role".into(),
            resources: resources("ports:[31000-31001]"),
            state: TaskState::Running,
            statuses: vec![status(reported)],
            pending: None,
            acknowledged: None,
            kill: None,
            launched: EventNumber(1),
            launched_at: Time(1),
            completed_at: None,
            grouped: false,
            offer: None,
            payload: parse::<TaskInfo>(&merged(required, info)).encode_to_vec().into(),
        };
        self.state.tasks.insert(self.key(id), Arc::new(task));
    }

    fn task(&mut self, id: &str) -> &mut Task {
        let key = self.key(id);
        Arc::make_mut(&mut self.state.tasks[&key])
    }

    fn update(&mut self) {
        let masters = [(1, "10.0.1.1:5050"), (2, "10.0.1.2:5050"), (3, "[fd00::3]:5055")];
        let masters = masters.map(|(node, it)| (node, it.to_owned())).into();
        self.zone.update(self.state.clone(), scheduler_core::State::default(), masters);
    }

    /// Returns the sorted records of a name. An SRV record is shown as the first address of its target and its port.
    fn lookup(&mut self, name: &str, kind: RecordKind) -> Option<Vec<String>> {
        self.update();
        let answer = self.zone.lookup(name, kind, 1000)?;
        let mut records: Vec<_> = answer.addresses.iter().map(ToString::to_string).collect();
        for service in answer.services {
            let target = self.zone.lookup(&service.target, A, 1000).expect("the target exists");
            let address = target.addresses.into_iter().min().expect("the target has an address");
            assert!(service.addresses.is_empty() || service.addresses.contains(&address));
            records.push(format!("{address}:{}", service.port));
        }
        records.sort();
        Some(records)
    }

    #[track_caller]
    fn expect<const N: usize>(&mut self, name: &str, kind: RecordKind, expected: [&str; N]) {
        assert_eq!(self.lookup(name, kind), Some(expected.map(String::from).into()), "{name}");
    }

    #[track_caller]
    fn expect_missing(&mut self, name: &str) {
        assert_eq!(self.lookup(name, A), None, "{name}");
    }
}

#[test]
fn a_task_resolves_to_its_container_or_else_its_agent() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({}), &json!({}));
    cluster.run("2", &json!({}), &at(&["172.16.0.2", "fd00::2", "0.0.0.0", "junk"]));
    cluster.run("3", &json!({}), &at(&[AGENT]));
    cluster.expect("web.marathon", A, [AGENT, "172.16.0.2"]);
    cluster.expect("web.marathon", Aaaa, ["fd00::2"]);
    cluster.expect("web.marathon.slave", A, [AGENT]);
    cluster.move_agent("fd00::1");
    cluster.expect("web.marathon.slave", Aaaa, ["fd00::1"]);
}

#[test]
fn a_task_on_the_host_network_follows_its_node() {
    let mut cluster = Cluster::new();
    let agent = Arc::make_mut(&mut cluster.state.agents[&cluster.agent]);
    let description = Arc::make_mut(&mut agent.description);
    description.capabilities =
        description.capabilities.with(statemachine::agent_capability::RELOCATES);
    let own = json!({"name": "overlay", "ip_addresses": [{"ip_address": "172.16.0.2"}]});
    cluster.run("1", &json!({}), &at(&[AGENT]));
    cluster.run("2", &json!({}), &json!({"container_status": {"network_infos": [own]}}));
    cluster.expect("web.marathon", A, [AGENT, "172.16.0.2"]);
    cluster.move_agent("10.0.0.2");
    cluster.expect("web.marathon", A, ["10.0.0.2", "172.16.0.2"]);
}

#[test]
fn the_discovery_name_replaces_the_task_name() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({"name": "API.prod"}), &json!({}));
    cluster.run(
        "2",
        &json!({"discovery": {"visibility": "CLUSTER", "name": "db.prod"}}),
        &json!({}),
    );
    cluster.run("by_id", &json!({"name": "!"}), &json!({}));
    for name in ["api-prod", "db-prod", "db.prod", "by-id"] {
        cluster.expect(&format!("{name}.marathon"), A, [AGENT]);
    }
    cluster.expect_missing("web.marathon");
}

#[test]
fn srv_records_list_the_allocated_ports_by_default() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({}), &at(&[AGENT]));
    for name in ["_web._tcp.marathon", "_web._udp.marathon", "_web._tcp.marathon.slave"] {
        cluster.expect(name, Srv, ["10.0.0.1:31000", "10.0.0.1:31001"]);
    }
    cluster.task("1").resources = resources("ports:[1-4000000000]");
    assert_eq!(cluster.lookup("_web._tcp.marathon", Srv).expect("records").len(), 100);
}

#[test]
fn srv_records_follow_the_names_and_protocols_of_discovery_ports() {
    let mut cluster = Cluster::new();
    let ports = json!([
        {"number": 31000, "name": "HTTP", "protocol": "tcp"},
        {"number": 31001, "name": "stats", "protocol": "udp"},
        {"number": 70000, "name": "invalid"},
    ]);
    cluster.run("1", &discovery(&ports), &json!({}));
    cluster.expect("_web._tcp.marathon", Srv, ["10.0.0.1:31000"]);
    cluster.expect("_http._web._tcp.marathon", Srv, ["10.0.0.1:31000"]);
    cluster.expect("_stats._web._udp.marathon", Srv, ["10.0.0.1:31001"]);
    cluster.expect_missing("_stats._web._tcp.marathon");
    cluster.expect_missing("_invalid._web._tcp.marathon");
}

#[test]
fn each_port_is_paired_with_the_address_where_it_listens() {
    let mut cluster = Cluster::new();
    let ports = json!([{"number": 80, "name": "http"}, {"number": 31001, "name": "admin"}]);
    let network = json!({"port_mappings": [{"host_port": 31000, "container_port": 80}]});
    let container = json!({"container": {"type": "MESOS", "network_infos": [network]}});
    cluster.run("1", &merged(discovery(&ports), &container), &at(&["172.16.0.2"]));
    cluster.expect("_web._tcp.marathon", Srv, ["10.0.0.1:31001", "172.16.0.2:80"]);
    cluster.expect("_http._web._tcp.marathon.slave", Srv, ["10.0.0.1:31000"]);
    cluster.expect("_web._tcp.marathon.slave", Srv, ["10.0.0.1:31000", "10.0.0.1:31001"]);
}

#[test]
fn a_task_with_a_health_check_is_published_only_while_it_passes() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({"health_check": {"type": "TCP", "tcp": {"port": 80}}}), &json!({}));
    cluster.expect_missing("web.marathon");
    cluster.task("1").statuses = vec![status(&json!({"healthy": true}))];
    cluster.expect("web.marathon", A, [AGENT]);
    cluster.task("1").statuses = vec![status(&json!({"healthy": false}))];
    cluster.expect_missing("web.marathon");
    cluster.expect_missing("_web._tcp.marathon");
}

#[test]
fn tasks_that_are_not_running_or_are_being_stopped_are_left_out() {
    let changes: [fn(&mut Cluster); 8] = [
        |it| it.task("1").state = TaskState::Starting,
        |it| it.task("1").state = TaskState::Killing,
        |it| it.task("1").state = TaskState::Unreachable,
        |it| it.task("1").statuses = vec![status(&json!({"healthy": false}))],
        |it| it.task("1").kill = Some(KillIntent { at: Time(2), policy: Bytes::new() }),
        |it| it.state.tasks.clear(),
        |it| {
            let drain = Drain {
                state: DrainState::Draining,
                max_grace_ns: None,
                mark_gone: false,
                started_at: Time(2),
            };
            Arc::make_mut(&mut it.state.agents[&it.agent]).drain = Some(drain);
        },
        |it| {
            let key =
                ExecutorKey { agent: it.agent, framework: it.framework, executor: "e".into() };
            it.task("1").executor = Some(key.executor.clone());
            let executor = Executor {
                key: key.clone(),
                role: "role".into(),
                resources: resources("cpus:1"),
                shutdown: Some(EventNumber(2)),
                launched: EventNumber(1),
                holds: true,
                payload: Bytes::new(),
            };
            it.state.executors.insert(key, Arc::new(executor));
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut cluster = Cluster::new();
        cluster.run("1", &json!({}), &json!({}));
        cluster.expect("web.marathon", A, [AGENT]);
        change(&mut cluster);
        assert_eq!(cluster.lookup("web.marathon", A), None, "change {number}");
    }
}

#[test]
fn tasks_follow_the_name_of_their_framework() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({}), &json!({}));
    cluster.expect("web.marathon", A, [AGENT]);
    cluster.name_framework("Team_A.example");
    cluster.expect_missing("web.marathon");
    cluster.expect("_web._tcp.team-a.example", Srv, ["10.0.0.1:31000", "10.0.0.1:31001"]);
    cluster.state.frameworks.clear();
    cluster.state.tasks.clear();
    cluster.expect_missing("team-a.example");
}

#[test]
fn masters_agents_and_schedulers_have_names() {
    let mut cluster = Cluster::new();
    cluster.expect("master", A, ["10.0.1.1", "10.0.1.2"]);
    cluster.expect("master2", Aaaa, ["fd00::3"]);
    cluster.expect("_leader._tcp", Srv, ["10.0.1.1:5050"]);
    cluster.expect("_slave._tcp", Srv, ["10.0.0.1:5051"]);
    cluster.expect("_framework._tcp.marathon", Srv, ["10.0.0.9:8080"]);
    cluster.state.cluster.leader = 2;
    cluster.name_framework("leader");
    cluster.expect("leader", A, ["10.0.1.2"]);
}

#[test]
fn names_with_other_records_or_names_below_them_exist() {
    let mut cluster = Cluster::new();
    cluster.run("1", &json!({}), &json!({}));
    for name in
        ["", "_tcp", "_udp.marathon", "marathon.slave", "web.marathon", "_web._tcp.marathon"]
    {
        cluster.expect(name, Other, NONE);
    }
    cluster.expect("web.marathon", Aaaa, NONE);
    for name in ["web", "mara", "we.marathon", "x.web.marathon", "_web._sctp.marathon", "_._tcp."] {
        cluster.expect_missing(name);
    }
}

#[test]
fn host_names_are_resolved_once_and_kept_after_a_failure() {
    let mut cluster = Cluster::new();
    cluster.move_agent("node.example");
    cluster.expect("slave", A, NONE);
    assert_eq!(cluster.zone.hosts_to_resolve(), ["node.example"]);
    for found in [Some(vec![[10, 0, 0, 7].into()]), None] {
        cluster.zone.add_hosts(vec![("node.example".to_owned(), found)]);
        cluster.expect("slave", A, ["10.0.0.7"]);
        assert_eq!(cluster.zone.hosts_to_resolve(), NONE);
    }
}

#[test]
fn answers_from_50000_tasks_are_random_samples() {
    let mut cluster = Cluster::new();
    for number in 0..50_000_u32 {
        let address = std::net::Ipv4Addr::from_bits(0xac10_0000 + number).to_string();
        cluster.run(&number.to_string(), &json!({}), &at(&[&address]));
    }
    cluster.update();
    let mut seen = std::collections::BTreeSet::new();
    // If each lookup scanned the tasks, this would take many minutes.
    for number in 0..5000 {
        let mut lookup = |name: &str, kind| cluster.zone.lookup(name, kind, 10);
        seen.extend(lookup("web.marathon", A).expect("records").addresses);
        assert_eq!(lookup("_web._tcp.marathon", Srv).expect("records").services.len(), 10);
        assert_eq!(lookup(&format!("_p{number}._web._tcp.marathon"), Srv), None);
    }
    assert!(seen.len() > 25_000, "{}", seen.len());
}
