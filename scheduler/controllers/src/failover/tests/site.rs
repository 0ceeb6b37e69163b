//! A database on one of three hosts, with the controllers of failovers and backups, and each agent's keeper of leases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::failover::Lease;
use platform_state::{Sealed, backups};
use scheduler_core::Host as _;
use scheduler_core::model::{DiskType, Scale, Spec, Volume};
use scheduler_core::services::Command;
use scheduler_core::template::{self, Seconds};
use scheduler_core::testing::{Harness, spec};
use scheduler_core::volumes::failover::{Protection, protected, protection};
use scheduler_core::volumes::units::units;
use statemachine::agent::{Cause, Disconnect, TaskReport};
use statemachine::resources::Scalar;
use statemachine::{AgentId, TaskState};
use task_lease::{Duties, Keeper, Orders, Peer};
use task_preparation::replica::CAPABILITY;

use crate::backups::{self as saving, AgentOrder, AgentStatus, Backups, Snapshot};
use crate::failover::{Failover, Reports};
use crate::{Driver, Input};

pub(super) const DB: &str = "/shop/db";
const LEASE: &str = "/shop/db#0";
/// The capability bit of an agent that enforces leases. These agents prepare no tasks, so no deployment waits for that.
const LEASES: i32 = 18;
pub(super) const BACKUP_BYTES: u64 = 1000;

pub(super) struct Host {
    pub(super) keeper: Keeper,
    duties: Duties,
    is_off: bool,
    reaches_leader: bool,
    /// The hosts that it exchanges no packets with.
    pub(super) cut: BTreeSet<AgentId>,
    pub(super) free_bytes: u64,
    /// Returns the status of an order that does not succeed at once.
    pub(super) fault: fn(&AgentOrder) -> Option<AgentStatus>,
    statuses: BTreeMap<String, AgentStatus>,
}

pub(super) struct Site {
    pub(super) harness: Harness,
    pub(super) hosts: BTreeMap<AgentId, Host>,
    failover: Driver<Failover>,
    backups: Driver<Backups>,
    uptime_ms: u64,
    clock_ms: u64,
}

/// Returns a service with one persistent volume.
pub(super) fn stateful(fingerprint: u64, fails_over: bool) -> Spec {
    let mut service = spec(fingerprint);
    service.lifecycle.failover =
        fails_over.then_some(template::Failover { max_loss: Seconds { ms: 120_000 } });
    Arc::make_mut(&mut service.needs).volumes = vec![Volume {
        name: "data".into(),
        size: Scalar(10_000),
        max_size: None,
        disk: DiskType::Root,
        mount: "data".into(),
        roots: Vec::new(),
    }];
    service
}

impl Host {
    fn new(ticket: String) -> Self {
        let duties = Duties::new(ticket);
        Self {
            keeper: Keeper::new(duties.clone(), |_| 0, 0, 0),
            duties,
            is_off: false,
            reaches_leader: true,
            cut: BTreeSet::new(),
            free_bytes: u64::MAX,
            fault: |_| None,
            statuses: BTreeMap::new(),
        }
    }

    fn obey(&mut self, orders: &Orders, now_ms: u64) {
        self.keeper.follow(orders);
        if let Some(duties) = self.keeper.next_duties(orders) {
            self.duties = duties.clone();
            self.keeper.adopt(duties, now_ms);
        }
    }
}

impl Site {
    /// Returns a site whose database is protected.
    pub(super) fn new() -> Self {
        let (failover, backups) = Default::default();
        let (harness, hosts) = (Harness::new(&[]), BTreeMap::new());
        let mut site = Self { harness, hosts, failover, backups, uptime_ms: 0, clock_ms: 0 };
        site.harness.checks_snapshots = false;
        for number in 0..3 {
            site.register(AgentId(number));
            site.hosts.insert(AgentId(number), Host::new(format!("ticket{number}")));
        }
        let policy = Arc::new(backups::Policy {
            repository: "/backups".into(),
            secrets: Sealed { key: 1, bytes: vec![1].into() },
            interval_ms: 86_400_000,
            retention_ms: 86_400_000,
            is_paused: false,
            is_rehearsal: false,
            storage: backups::Storage::default(),
        });
        site.request(backups::Command::ConfigureBackups { policy, is_copy: false });
        site.harness.deploy(DB, stateful(1, true), Scale::Count(1));
        site.pass(20);
        assert_eq!(site.outlook(), Ok(site.roles()[1]));
        site
    }

    pub(super) fn request(&mut self, command: impl Into<platform_state::Command>) {
        self.harness.request(&Command::Platform(command.into())).expect("it is accepted");
    }

    /// Connects an agent, whose tasks have all ended.
    fn register(&mut self, agent: AgentId) {
        let known = self.hosts.contains_key(&agent).then_some(agent);
        let mut hello = self.harness.host.world.hello(known, "cpus:4;mem:4096;disk:1000");
        hello.description.hostname = format!("host{}", agent.0).into();
        hello.description.address = format!("127.0.1.{}:5051", agent.0).into();
        hello.description.capabilities =
            hello.description.capabilities.with(CAPABILITY).with(LEASES);
        let cluster = self.harness.cluster();
        for task in cluster.tasks.values().filter(|task| task.agent == agent) {
            hello.last_launch = hello.last_launch.max(task.launched);
            hello.tasks.push(TaskReport {
                framework: cluster.frameworks[&task.key.framework].wire_id.clone(),
                task: task.key.task.clone(),
                state: TaskState::Failed,
            });
        }
        self.harness.call(hello);
    }

    pub(super) fn host(&mut self, agent: AgentId) -> &mut Host {
        self.hosts.get_mut(&agent).expect("a host")
    }

    pub(super) fn cut_from_leader(&mut self, agent: AgentId) {
        self.host(agent).reaches_leader = false;
        if let Some(session) = self.harness.cluster().agents[&agent].session() {
            self.harness.call(Disconnect { agent, session, cause: Cause::Closed });
        }
    }

    pub(super) fn power_off(&mut self, agent: AgentId) {
        self.host(agent).is_off = true;
        self.cut_from_leader(agent);
    }

    pub(super) fn power_on(&mut self, agent: AgentId) {
        self.register(agent);
        let now_ms = self.clock_ms;
        let host = self.host(agent);
        host.keeper = Keeper::new(host.duties.clone(), |_| 0, now_ms, now_ms);
        (host.is_off, host.reaches_leader) = (false, true);
    }

    /// Continues with controllers that have nothing in memory.
    pub(super) fn change_leader(&mut self) {
        (self.failover, self.backups, self.uptime_ms) = Default::default();
    }

    pub(super) fn lease(&self) -> &Lease {
        &self.harness.state().platform.failover.leases[LEASE]
    }

    /// Returns the holder, its successor and the third host.
    pub(super) fn roles(&self) -> [AgentId; 3] {
        let (holder, successor) =
            (self.lease().holder, self.lease().successor.expect("a successor"));
        [holder, successor, AgentId(3 - holder.0 - successor.0)]
    }

    pub(super) fn may_write(&self, agent: AgentId) -> bool {
        let deadline = self.hosts[&agent].keeper.deadlines().get(LEASE);
        deadline.is_some_and(|end_ms| self.clock_ms < *end_ms)
    }

    pub(super) fn has_failed_over(&self) -> bool {
        !self.harness.state().platform.failover.failovers.is_empty()
    }

    /// Returns the host that would take over, or the cause of `failover-blocked`.
    pub(super) fn outlook(&self) -> Result<AgentId, String> {
        let (state, view) = (self.harness.state(), self.harness.host.view());
        let units = units(state, view.cluster);
        let all = protected(state, &units);
        match protection((state, view), (&units, &all), &all[0]) {
            Protection::Ready(ready) => Ok(ready.target),
            Protection::Blocked(cause) => Err(cause),
            other => Err(format!("{other:?}")),
        }
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.run(1, |_| ());
            (self.uptime_ms, self.clock_ms) = (self.uptime_ms + 1000, self.clock_ms + 1000);
            let running = self.hosts.iter().filter(|(_, host)| !host.is_off);
            for agent in running.map(|(agent, _)| *agent).collect::<Vec<_>>() {
                self.exchange(agent);
            }
            self.control();
        }
    }

    /// Returns the host at an address, if another reaches it.
    fn reach(&mut self, from: AgentId, peer: &Peer) -> Option<&mut Host> {
        let to = *self.hosts.keys().find(|it| peer.hostname == format!("host{}", it.0))?;
        let is_cut = self.hosts[&from].cut.contains(&to) || self.hosts[&to].cut.contains(&from);
        self.hosts.get_mut(&to).filter(|host| !host.is_off && !is_cut)
    }

    /// Delivers an agent's requests to other agents.
    fn exchange(&mut self, agent: AgentId) {
        let now_ms = self.clock_ms;
        for renewal in self.host(agent).keeper.renew(now_ms) {
            let Some(other) = self.reach(agent, &renewal.successor) else { continue };
            if other.keeper.grant(&renewal.name, renewal.epoch, &renewal.ticket, now_ms) {
                other.keeper.note_departure(&renewal.name, renewal.epoch, renewal.is_leaving);
                self.host(agent).keeper.accept(&renewal);
            }
        }
        for relay in self.host(agent).keeper.relay(now_ms) {
            let Some(other) = self.reach(agent, &relay.holder) else { continue };
            let lease = (relay.name.as_str(), relay.epoch, relay.ticket.as_str());
            if let Some(response) = other.keeper.accept_relay(lease, relay.granted) {
                self.host(agent).keeper.note_relayed(&relay, response);
            }
        }
    }

    /// Runs a round of each controller, and performs their orders.
    fn control(&mut self) {
        let (state, view, now_ms) = (self.harness.state(), self.harness.host.view(), self.clock_ms);
        let input = Input { state, view, calendar: view.now, uptime_ms: self.uptime_ms };
        let hosts = || self.hosts.iter().filter(|(_, host)| host.reaches_leader);
        let agents = hosts().map(|(id, host)| (*id, host.keeper.report(now_ms, |_| false)));
        let reports =
            Reports { units: units(state, view.cluster).into(), agents: agents.collect() };
        let volumes = saving::Reports {
            units: reports.units.clone(),
            agents: hosts().map(|(id, host)| (*id, host.statuses.clone())).collect(),
            free_bytes: hosts().map(|(id, host)| (*id, host.free_bytes)).collect(),
            access: Ok("/backups".into()),
            is_recovering: false,
        };
        let (leases, work) =
            (self.failover.step(input, &reports), self.backups.step(input, &volumes));
        for group in leases.commands.iter().chain(&work.commands) {
            let _ = group.iter().all(|command| self.harness.request(command).is_ok());
        }
        let (mut leases, mut work) = (leases.output, work.output.unwrap_or_default().orders);
        for (agent, host) in self.hosts.iter_mut().filter(|(_, host)| host.reaches_leader) {
            host.obey(&leases.remove(agent).unwrap_or_default(), now_ms);
            let fault = host.fault;
            let statuses =
                work.remove(agent).unwrap_or_default().into_iter().map(|(name, order)| {
                    let status = fault(&order).unwrap_or_else(|| success(&name, &order));
                    (name, status)
                });
            host.statuses = statuses.collect();
        }
    }
}

fn success(name: &str, order: &AgentOrder) -> AgentStatus {
    AgentStatus::Done(matches!(order, AgentOrder::Backup { .. }).then(|| Snapshot {
        id: name.into(),
        allocated_bytes: Some(BACKUP_BYTES),
        ..Snapshot::default()
    }))
}
