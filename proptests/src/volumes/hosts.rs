//! A model of a host: its copies of volumes, the tasks that write to them, and its part of moves and restores.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Source, Transfer};
use scheduler_core::testing::Harness;
use scheduler_core::volumes::driver::{Progress, Work};
use scheduler_core::volumes::units::{Part, units};
use statemachine::adoption::AdmitAgent;
use statemachine::agent::{Cause, Disconnect, TaskReport};
use statemachine::resources::{Disk, DiskKind, DiskSource, Resource};
use statemachine::task::Task;
use statemachine::testing::resources;
use statemachine::{AgentId, EventNumber, TaskId, TaskState};
use task_preparation::replica::CAPABILITY;

use super::ledger::{CONTENT, Contents, EMPTY, Ledger, RETAINED, owner, title};
use super::workloads::STATELESS;
use super::writes::KeptCopy;
use crate::invariants::{Violation, require};
use crate::rng::Rng;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    /// A step of the transfer with this number.
    Transfer(u64, Work),
    /// Sets these volumes aside, with whether they are reported as a conflict.
    Retire(Vec<String>, bool),
}

#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) number: usize,
    pub(super) agent: Option<AgentId>,
    pub(super) is_connected: bool,
    /// The tick at which it registers again.
    pub(super) returns_at: u64,
    /// Its next registration, if the masters were restored.
    pub(super) admission: Option<AdmitAgent>,
    pub(super) volumes: Contents,
    pub(super) kept: Vec<KeptCopy>,
    /// The running tasks, with the ids of their volumes.
    pub(super) tasks: BTreeMap<TaskId, Vec<String>>,
    pub(super) orders: BTreeMap<Order, Progress>,
    /// The data that waits for its installation, by transfer.
    arrivals: BTreeMap<u64, Contents>,
    /// The tasks that a reboot has ended, until that is reported.
    ended: Vec<TaskId>,
    /// The last event whose directives it has received.
    position: u64,
}

pub(super) fn ids<'a>(resources: impl Iterator<Item = &'a Resource>) -> Vec<String> {
    resources.filter_map(|it| Some(it.volume_id()?.1.to_string())).collect()
}

impl Host {
    pub(super) fn new(number: usize) -> Self {
        Self { number, ..Self::default() }
    }

    /// Registers, with a PATH disk whose root no other host has.
    pub(super) fn connect(&mut self, harness: &mut Harness) {
        if let Some(admission) = self.admission.take() {
            let id = admission.wire_id.clone();
            harness.call(admission);
            (self.agent, self.is_connected) = (harness.cluster().parse_agent(&id), true);
            return;
        }
        let mut hello = harness.host.world.hello(self.agent, "cpus:16;mem:4096;disk:1000");
        let source =
            DiskSource { kind: DiskKind::Path, payload: format!("/disk{}", self.number).into() };
        let disk = Some(Arc::new(Disk { source: Some(source), ..Disk::default() }));
        for space in &resources("disk:1000") {
            hello.description.resources.add(&Resource { disk: disk.clone(), ..space.clone() });
        }
        hello.description.hostname = format!("host{}", self.number).into();
        hello.description.address = format!("127.0.1.{}:5051", self.number).into();
        hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
        hello.last_launch = EventNumber(self.position);
        if let Some(framework) = harness.cluster().frameworks.values().next() {
            let running = self.tasks.keys().map(|it| (it, TaskState::Running));
            for (task, state) in running.chain(self.ended.iter().map(|it| (it, TaskState::Failed)))
            {
                hello.tasks.push(TaskReport {
                    framework: framework.wire_id.clone(),
                    task: task.clone(),
                    state,
                });
            }
        }
        self.agent.get_or_insert(AgentId(harness.cluster().cluster.agents));
        self.is_connected = true;
        harness.call(hello);
    }

    pub(super) fn disconnect(&mut self, harness: &mut Harness) {
        self.is_connected = false;
        let session = self.agent.and_then(|it| harness.cluster().agents.get(&it)?.session());
        if let Some((agent, session)) = self.agent.zip(session) {
            harness.call(Disconnect { agent, session, cause: Cause::Closed });
        }
    }

    pub(super) fn reboot(&mut self, ledger: &mut Ledger) {
        self.orders.clear();
        for task in std::mem::take(&mut self.tasks).into_keys() {
            ledger.unmount(&task);
            self.ended.push(task);
        }
    }

    /// Fails the launches that it has not received yet.
    pub(super) fn skip_launches(&mut self, harness: &Harness) {
        self.position = harness.cluster().cluster.events.0;
    }

    pub(super) fn write(&mut self, ledger: &mut Ledger) {
        for (task, volumes) in &self.tasks {
            for id in volumes {
                let content = self.volumes.entry(id.clone()).or_insert(EMPTY);
                *content = ledger.write(id, task, *content);
            }
        }
    }

    /// Creates and deletes volumes, and starts and kills tasks, as the masters have directed.
    pub(super) fn follow(
        &mut self,
        harness: &mut Harness,
        ledger: &mut Ledger,
        rng: &mut Rng,
    ) -> Result<(), Violation> {
        let cluster = harness.cluster().clone();
        let Some(agent) = self.agent.and_then(|it| cluster.agents.get(&it)) else { return Ok(()) };
        let mut former = std::mem::take(&mut self.volumes);
        for id in ids(agent.total.iter()) {
            self.volumes.insert(id.clone(), former.remove(&id).unwrap_or(EMPTY));
        }
        former.retain(|id, _| !ledger.acknowledged.delete(id));
        require(former.values().all(|it| *it == EMPTY), RETAINED, || {
            format!("host {} deletes {former:?}", self.number)
        })?;
        let tasks = agent.tasks.iter().filter_map(|key| cluster.tasks.get(key));
        for task in tasks.filter(|it| !it.state.is_terminal()) {
            let (id, is_new) = (&task.key.task, task.launched.0 > self.position);
            let state = match (self.tasks.contains_key(id), task.kill.is_some()) {
                (true, true) if rng.chance(500) => {
                    self.tasks.remove(id);
                    ledger.unmount(id);
                    TaskState::Killed
                }
                (true, _) => continue,
                (false, false) if is_new => {
                    self.start(harness, task, ledger).map(|()| TaskState::Running)?
                }
                (false, _) => TaskState::Failed,
            };
            ledger.trace.push(format!("host {}: {id} is {state:?}", self.number));
            harness.report_task(task, state, None);
        }
        self.ended.clear();
        self.position = cluster.cluster.events.0;
        Ok(())
    }

    fn start(
        &mut self,
        harness: &Harness,
        task: &Task,
        ledger: &mut Ledger,
    ) -> Result<(), Violation> {
        let (id, mut volumes) = (&task.key.task, ids(task.resources.iter()));
        let service = owner(id);
        let mut shared: Vec<&String> =
            self.volumes.keys().filter(|it| title(it) == service).collect();
        // A launch names the volume of its record. The former copy of a destroyed namesake may not be set aside yet.
        if shared.len() > 1 {
            let all = units(harness.state(), harness.cluster());
            let known = || all.iter().flat_map(|unit| &unit.parts).flat_map(Part::volumes);
            shared.retain(|id| known().any(|volume| volume.id() == *id));
        }
        volumes.extend(shared.into_iter().cloned());
        require(!volumes.is_empty() || service.ends_with(STATELESS), CONTENT, || {
            format!("{id} starts without its volume")
        })?;
        for volume in &volumes {
            ledger.mount(volume, id, self.volumes.get(volume).copied().unwrap_or(EMPTY))?;
        }
        self.tasks.insert(id.clone(), volumes);
        self.write(ledger);
        Ok(())
    }

    /// Replaces its orders, and deletes the arrivals that none of them names.
    pub(super) fn receive(&mut self, orders: &[Order]) {
        self.orders.retain(|it, _| orders.contains(it));
        self.arrivals.retain(|own, _| {
            orders.iter().any(|it| matches!(it, Order::Transfer(number, _) if number == own))
        });
        for order in orders {
            self.orders.entry(order.clone()).or_insert(Progress::Running(String::new()));
        }
    }

    /// Copies the volumes of a transfer from a backup or from the source's disk, which is `None` while it is cut off.
    pub(super) fn copy(
        &mut self,
        (number, transfer): (u64, &Transfer),
        disk: Option<&Contents>,
        ledger: &Ledger,
    ) -> Progress {
        let source = match &transfer.source {
            Source::Agent(_) => disk,
            Source::Kept { .. } => None,
            Source::Backup { snapshot, .. } => ledger.snapshots.get(snapshot),
        };
        let read = transfer
            .volumes
            .iter()
            .map(|(it, id)| Some((it.id().to_owned(), *source?.get(&**id)?)));
        let Some(contents) = read.collect::<Option<Contents>>() else {
            return Progress::Failed("cannot read the source".into());
        };
        self.arrivals.insert(number, contents);
        Progress::Done
    }

    /// Installs one volume at a time, so that a fault can come between two.
    pub(super) fn install(&mut self, number: u64) -> Progress {
        let Some(mut rest) = self.arrivals.remove(&number) else {
            return Progress::Failed("the copied data has disappeared".into());
        };
        if rest.keys().all(|id| self.is_idle(id))
            && let Some((id, content)) = rest.pop_first()
        {
            self.replace(id, content, false);
        }
        let progress =
            if rest.is_empty() { Progress::Done } else { Progress::Running(String::new()) };
        self.arrivals.insert(number, rest);
        progress
    }

    pub(super) fn retire(&mut self, volumes: &[String], is_conflict: bool) -> Progress {
        if !volumes.iter().all(|id| self.is_idle(id)) {
            return Progress::Running(String::new());
        }
        for id in volumes {
            self.replace(id.clone(), EMPTY, is_conflict);
        }
        Progress::Done
    }

    /// Gives a volume other data, and keeps what it had.
    fn replace(&mut self, id: String, content: u64, is_conflict: bool) {
        let former = self.volumes.insert(id.clone(), content);
        self.kept.extend(former.map(|content| KeptCopy { id, content, is_conflict }));
    }

    fn is_idle(&self, id: &str) -> bool {
        self.volumes.contains_key(id) && self.tasks.values().flatten().all(|it| it != id)
    }
}
