//! A model of a host: its clock, its agent's keeper of leases, and a shim that enforces the deadline.

use std::collections::VecDeque;

use scheduler_core::testing::{Harness, fail_tasks};
use statemachine::adoption::AdmitAgent;
use statemachine::agent::TaskReport;
use statemachine::{AgentId, EventNumber, TaskId, TaskState, Time};
use task_lease::{Duties, Keeper, Orders, Report};
use task_preparation::Policy;
use task_preparation::replica::CAPABILITY;

use super::ledger::{Content, Ledger};
use super::network::Request;
use crate::invariants::Violation;
use crate::rng::Rng;

/// What is wrong with a host. Any of these can be combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Off,
    /// Nothing runs, but its clock does.
    Suspended,
    AgentKilled,
    /// The agent keeps its memory, and receives its messages later.
    AgentStopped,
    CutFromMasters,
    CutFromAgents,
}

#[derive(Debug)]
pub(super) struct Host {
    pub(super) number: usize,
    pub(super) agent: Option<AgentId>,
    pub(super) faults: Vec<Fault>,
    /// Whether its agent has a session with the current leader.
    pub(super) is_registered: bool,
    /// Its next registration, if the masters were restored.
    pub(super) admission: Option<AdmitAgent>,
    pub(super) keeper: Option<Keeper>,
    pub(super) clock_ms: u64,
    /// The speed of its clock, in thousandths.
    rate: u64,
    duties: Duties,
    /// The content of the lease's file.
    deadline_ms: u64,
    /// Each with whether its container runs, or still waits for the lease.
    pub(super) tasks: Vec<(TaskId, bool)>,
    pub(super) copy: Content,
    /// The messages of its feed, each with the tick of its arrival.
    pub(super) orders: VecDeque<(u64, Orders)>,
    pub(super) reports: VecDeque<(u64, Report)>,
    /// The last event whose directives it has received.
    position: u64,
}

fn store_duties(keeper: &mut Keeper, orders: &Orders, stored: &mut Duties, now_ms: u64) {
    if let Some(duties) = keeper.next_duties(orders) {
        stored.clone_from(&duties);
        keeper.adopt(duties, now_ms);
    }
}

impl Host {
    pub(super) fn new(number: usize, rng: &mut Rng) -> Self {
        Self {
            number,
            agent: None,
            faults: Vec::new(),
            is_registered: false,
            admission: None,
            keeper: None,
            clock_ms: rng.below(1_000_000),
            rate: rng.between(980, 1020),
            duties: Duties::new(format!("ticket{number}")),
            deadline_ms: 0,
            tasks: Vec::new(),
            copy: None,
            orders: VecDeque::new(),
            reports: VecDeque::new(),
            position: 0,
        }
    }

    pub(super) fn has(&self, faults: &[Fault]) -> bool {
        self.faults.iter().any(|fault| faults.contains(fault))
    }

    pub(super) fn is_agent_running(&self) -> bool {
        !self.has(&[Fault::Off, Fault::Suspended, Fault::AgentKilled, Fault::AgentStopped])
    }

    pub(super) fn is_writing(&self) -> bool {
        self.tasks.iter().any(|(_, runs)| *runs)
    }

    /// Lets time pass for its clock and its shims.
    pub(super) fn run_shims(
        &mut self,
        (now, passed_ms): (Time, u64),
        ledger: &mut Ledger,
    ) -> Result<(), Violation> {
        self.clock_ms += passed_ms * self.rate / 1000;
        if self.has(&[Fault::Off]) {
            (self.clock_ms, self.deadline_ms, self.tasks) = (0, 0, Vec::new());
        }
        if self.has(&[Fault::Off, Fault::AgentKilled]) {
            (self.keeper, self.is_registered) = (None, false);
            self.orders.clear();
            self.tasks.retain(|(_, runs)| *runs);
        }
        if self.has(&[Fault::Suspended]) {
            return Ok(());
        }
        if self.clock_ms >= self.deadline_ms && self.is_writing() {
            ledger.trace.push(format!("{now:?}: the lease of host {} ends", self.number));
            self.tasks.retain(|(_, runs)| !runs);
        }
        if self.is_writing() {
            ledger.write(self.number, &mut self.copy, now)?;
        }
        Ok(())
    }

    /// Runs the agent's loop for leases. Returns its requests to other agents, and its report.
    pub(super) fn run_agent(
        &mut self,
        (name, tick): (&str, u64),
        ledger: &mut Ledger,
        rng: &mut Rng,
    ) -> (Vec<Request>, Report) {
        let (now_ms, is_writing) = (self.clock_ms, self.is_writing());
        let keeper = self.keeper.get_or_insert_with(|| {
            Keeper::new(self.duties.clone(), |_| self.deadline_ms, rng.next_u64(), now_ms)
        });
        while self.orders.front().is_some_and(|(due, _)| *due <= tick) {
            let orders = self.orders.pop_front().map_or_default(|(_, orders)| orders);
            keeper.follow(&orders);
            store_duties(keeper, &orders, &mut self.duties, now_ms);
        }
        // A departure changes the duties without an order.
        store_duties(keeper, &Orders::default(), &mut self.duties, now_ms);
        let mut requests: Vec<_> = keeper.renew(now_ms).into_iter().map(Request::Renewal).collect();
        requests.extend(keeper.relay(now_ms).into_iter().map(Request::Relay));
        self.deadline_ms = keeper.deadlines().get(name).copied().unwrap_or(0);
        let report = keeper.report(now_ms, |_| is_writing);
        for (_, runs) in self.tasks.iter_mut().filter(|(_, runs)| !runs) {
            *runs = now_ms < self.deadline_ms;
            ledger.starts += usize::from(*runs);
        }
        (requests, report)
    }

    pub(super) fn register(&mut self, harness: &mut Harness) {
        self.is_registered = true;
        if let Some(mut admission) = self.admission.take() {
            let has_ended = |task: &TaskId| self.tasks.iter().all(|(id, _)| id != task);
            fail_tasks(&mut admission, harness.host.world.now, has_ended);
            admission.position = EventNumber(self.position);
            harness.call(admission);
            if let Some(agent) = self.agent {
                harness.report_ended_tasks(agent);
            }
            return;
        }
        let mut hello = harness.host.world.hello(self.agent, "cpus:4;mem:4096;disk:1000");
        hello.description.hostname = format!("host{}", self.number).into();
        hello.description.address = format!("127.0.1.{}:5051", self.number).into();
        hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
        hello.description.capabilities.0 |= Policy::denying([]).0;
        hello.last_launch = EventNumber(self.position);
        let cluster = harness.cluster();
        let known = self.agent.and_then(|id| cluster.agents.get(&id)).into_iter();
        let known = known.flat_map(|agent| &agent.tasks).filter_map(|key| cluster.tasks.get(key));
        for task in known.filter(|task| task.launched.0 <= self.position) {
            let runs = self.tasks.iter().any(|(id, _)| *id == task.key.task);
            hello.tasks.push(TaskReport {
                framework: cluster.frameworks[&task.key.framework].wire_id.clone(),
                task: task.key.task.clone(),
                state: if runs { TaskState::Running } else { TaskState::Failed },
            });
        }
        self.agent.get_or_insert(AgentId(cluster.cluster.agents));
        harness.call(hello);
    }

    /// Starts and kills tasks as the masters have directed, and reports their states.
    pub(super) fn follow(&mut self, harness: &mut Harness) {
        let cluster = harness.cluster().clone();
        let Some(agent) = self.agent.and_then(|id| cluster.agents.get(&id)) else { return };
        let tasks = agent.tasks.iter().filter_map(|key| cluster.tasks.get(key));
        let tasks: Vec<_> = tasks.filter(|task| !task.state.is_terminal()).collect();
        self.tasks.retain(|(id, _)| tasks.iter().any(|task| task.key.task == *id));
        for task in tasks {
            let own = self.tasks.iter().position(|(id, _)| *id == task.key.task);
            let state = match own {
                Some(position) if task.kill.is_some() => {
                    self.tasks.remove(position);
                    TaskState::Killed
                }
                Some(position) if self.tasks[position].1 && task.state != TaskState::Running => {
                    TaskState::Running
                }
                Some(_) => continue,
                None if task.launched.0 > self.position && task.kill.is_none() => {
                    self.tasks.push((task.key.task.clone(), false));
                    continue;
                }
                None => TaskState::Failed,
            };
            harness.report_task(task, state, None);
        }
        self.position = cluster.cluster.events.0;
    }
}
