//! The leader, the hosts and the network between them, one tick at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use controllers::failover::{Failover, Reports};
use controllers::{Driver, Input};
use platform_state::backups::{Backup, Command, Content, Details, Source, Transfer, Volume};
use platform_state::failover::{self, Trial};
use scheduler_core::services::backup_hold;
use scheduler_core::testing::Harness;
use scheduler_core::volumes::driver::{self, Agents, Progress, Work};
use scheduler_core::volumes::failover::next_backup;
use scheduler_core::volumes::units::units;
use scheduler_core::{Host as _, State, services};
use statemachine::AgentId;
use statemachine::agent::{Cause, Disconnect};
use statemachine::resources::Resource;
use task_lease::Report;

use super::host::{Fault, Host};
use super::ledger::{Ledger, RETAINED};
use super::network::Network;
use super::workload;
use crate::invariants::{Violation, require};
use crate::rng::Rng;

pub(super) const TICK_MS: u64 = 500;

/// What one leadership has in memory.
#[derive(Default)]
struct Leader {
    controller: Driver<Failover>,
    transfers: driver::Driver,
    uptime_ms: u64,
    reports: BTreeMap<AgentId, Report>,
}

pub(super) struct Site {
    pub(super) harness: Harness,
    /// `None` while the masters are down.
    leader: Option<Leader>,
    pub(super) hosts: Vec<Host>,
    pub(super) network: Network,
    pub(super) lease: String,
    pub(super) ledger: Ledger,
    pub(super) rng: Rng,
    ticks: u64,
    pub(super) are_backups_failing: bool,
}

/// Performs the orders of transfers at once, on the hosts that the leader reaches.
struct Disks<'a> {
    state: &'a State,
    hosts: Vec<&'a mut Host>,
    ledger: &'a mut Ledger,
    result: Result<(), Violation>,
}

fn is_reachable(host: &Host) -> bool {
    host.is_agent_running() && !host.has(&[Fault::CutFromMasters])
}

impl Agents for Disks<'_> {
    fn work(
        &mut self,
        target: AgentId,
        (number, transfer): (u64, &Transfer),
        work: Work,
    ) -> Progress {
        let Some(host) = self.hosts.iter_mut().find(|host| host.agent == Some(target)) else {
            return Progress::Unconfirmed;
        };
        if let (Work::Install, Source::Backup { snapshot, .. }) = (work, &transfer.source) {
            let record = self.state.platform.failover.failovers.get(&number).map(|own| &**own);
            match self.ledger.restore(host.number, snapshot, record) {
                Ok(content) => host.copy = content,
                Err(violation) => self.result = Err(violation),
            }
        }
        Progress::Done
    }

    fn retire(&mut self, agent: AgentId, _: &[Resource], may_be_newer: bool) -> Progress {
        let idle = self.hosts.iter_mut().find(|it| it.agent == Some(agent) && it.tasks.is_empty());
        let Some(host) = idle else { return Progress::Unconfirmed };
        let is_needed = self.ledger.diverged.contains(&host.number);
        if let Err(violation) = require(may_be_newer || !is_needed, RETAINED, String::new) {
            self.result = Err(violation);
        }
        self.ledger.diverged.retain(|number| *number != host.number);
        host.copy = None;
        Progress::Done
    }
}

impl Site {
    pub(super) fn new(seed: u64) -> Self {
        let (mut harness, mut rng) = (Harness::new(&[]), Rng::new(seed));
        let count = rng.between(3, 4) as usize;
        let mut hosts: Vec<_> = (0..count).map(|number| Host::new(number, &mut rng)).collect();
        for host in &mut hosts {
            host.register(&mut harness);
        }
        let lease = workload::deploy(&mut harness, rng.chance(500));
        Self {
            harness,
            leader: Some(Leader::default()),
            hosts,
            network: Network::default(),
            lease,
            ledger: Ledger::default(),
            rng,
            ticks: 0,
            are_backups_failing: false,
        }
    }

    pub(super) fn note(&mut self, text: std::fmt::Arguments<'_>) {
        self.ledger.trace.push(format!("{:?}: {text}", self.harness.host.world.now));
    }

    pub(super) fn stop_masters(&mut self) {
        self.note(format_args!("the leader is lost"));
        self.leader = None;
    }

    /// Elects a leader. With a backup, it starts from that.
    pub(super) fn start_masters(&mut self, backup: Option<&(statemachine::State, State)>) {
        self.note(format_args!("a leader is elected; restored: {}", backup.is_some()));
        if let Some(backup) = backup {
            let restore = self.harness.restore(backup, true);
            for host in &mut self.hosts {
                host.admission =
                    host.agent.map(|id| restore.hello(&mut self.harness.host.world, id));
            }
        } else {
            let term = self.harness.cluster().cluster.term + 1;
            self.harness.host.world.lead(term);
            self.harness.restart_scheduler();
        }
        self.hosts.iter_mut().for_each(|host| host.is_registered = false);
        self.leader = Some(Leader::default());
    }

    pub(super) fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    pub(super) fn pass(&mut self, seconds: u64) -> Result<(), Violation> {
        (0..seconds * 1000 / TICK_MS).try_for_each(|_| self.tick())
    }

    /// Returns the tick at which a message arrives.
    fn arrival(&mut self) -> u64 {
        self.network.arrival(self.ticks, &mut self.rng)
    }

    pub(super) fn tick(&mut self) -> Result<(), Violation> {
        self.ticks += 1;
        self.harness.checks_snapshots = self.ticks.is_multiple_of(100);
        if let Some(leader) = &mut self.leader {
            leader.uptime_ms += TICK_MS;
            self.harness.pass_ms(TICK_MS);
        } else {
            self.harness.host.world.now = self.harness.host.world.now.after_ms(TICK_MS);
        }
        for number in 0..self.hosts.len() {
            let now = self.harness.host.world.now;
            self.hosts[number].run_shims((now, TICK_MS), &mut self.ledger)?;
            self.run_session(number);
            if self.hosts[number].is_agent_running() {
                self.run_agent(number);
            }
        }
        self.network.deliver(&mut self.hosts, self.ticks, &mut self.rng);
        self.back_up()?;
        self.test_successor();
        self.transfer()?;
        self.control();
        Ok(())
    }

    /// Connects or disconnects an agent. The leader may notice a silent one only much later.
    fn run_session(&mut self, number: usize) {
        let (Some(leader), host) = (&mut self.leader, &mut self.hosts[number]) else { return };
        let Some(agent) = host.agent else { return };
        if is_reachable(host) {
            if !host.is_registered {
                leader.reports.remove(&agent);
                host.reports.clear();
                host.register(&mut self.harness);
            }
            while host.reports.front().is_some_and(|(due, _)| *due <= self.ticks) {
                leader.reports.extend(host.reports.pop_front().map(|(_, report)| (agent, report)));
            }
            return host.follow(&mut self.harness);
        }
        let session = self.harness.cluster().agents.get(&agent).and_then(|agent| agent.session());
        if let Some(session) =
            session.filter(|_| host.has(&[Fault::AgentKilled]) || self.rng.chance(15))
        {
            host.is_registered = false;
            leader.reports.remove(&agent);
            self.harness.call(Disconnect { agent, session, cause: Cause::Closed });
        }
    }

    fn run_agent(&mut self, number: usize) {
        let host = &mut self.hosts[number];
        let (requests, report) =
            host.run_agent((&self.lease, self.ticks), &mut self.ledger, &mut self.rng);
        if is_reachable(host) && self.leader.is_some() {
            let due = self.arrival();
            self.hosts[number].reports.push_back((due, report));
        }
        for request in requests {
            let due = self.arrival();
            self.network.send(number, request, due);
        }
    }

    pub(super) fn request(&mut self, command: &services::Command) -> bool {
        let result = self.harness.request(command).map(drop);
        self.note(format_args!("{:.300}: {result:?}", format!("{command:?}")));
        result.is_ok()
    }

    /// Returns the host whose backup is due, and its volumes.
    fn due(&self) -> Option<(usize, Vec<Volume>)> {
        let (state, view) = (self.harness.state(), self.harness.host.view());
        let is_idle = state.platform.backups.active().next().is_none();
        (self.leader.is_some() && !self.are_backups_failing && is_idle).then_some(())?;
        let unit = units(state, view.cluster).pop()?;
        next_backup(state, &unit).filter(|due| *due <= view.now)?;
        let agent = unit.agent().filter(|it| backup_hold(state, view, &unit, *it).is_none())?;
        let is_owner = |host: &Host| host.agent == Some(agent) && is_reachable(host);
        Some((self.hosts.iter().position(is_owner)?, unit.protected(agent)))
    }

    fn back_up(&mut self) -> Result<(), Violation> {
        let Some((host, volumes)) = self.due() else { return Ok(()) };
        let (at, content) = (self.harness.host.world.now, Content::Volumes(volumes));
        let snapshot = self.ledger.save(host, self.hosts[host].copy, at)?;
        let backup =
            Arc::new(Backup { at, snapshot, bytes: 1, content, details: Details::default() });
        self.request(&services::Command::Platform(Command::RecordBackup { backup }.into()));
        Ok(())
    }

    /// Lets a successor that the leader reaches pass its trial.
    fn test_successor(&mut self) -> Option<()> {
        let lease = self.harness.state().platform.failover.leases.get(self.lease.as_str())?;
        let host = self.hosts.iter().find(|host| host.agent == lease.successor)?;
        (self.leader.is_some() && lease.trial.is_none() && is_reachable(host)).then_some(())?;
        let (name, epoch) = (self.lease.as_str().into(), lease.epoch);
        let command = failover::Command::RecordTrial { name, epoch, trial: Trial::default() };
        self.request(&services::Command::Platform(command.into())).then_some(())
    }

    fn transfer(&mut self) -> Result<(), Violation> {
        let Some(leader) = &mut self.leader else { return Ok(()) };
        let (state, view) = (self.harness.state(), self.harness.host.view());
        let hosts = self.hosts.iter_mut().filter(|host| is_reachable(host)).collect();
        let mut disks = Disks { state, hosts, ledger: &mut self.ledger, result: Ok(()) };
        let outcome =
            leader.transfers.advance((state, view), &units(state, view.cluster), &mut disks);
        disks.result?;
        for command in outcome.commands {
            if !self.request(&services::Command::Platform(command.clone().into()))
                && let Some(next) = driver::after_rejection(&command, "it was rejected")
            {
                self.request(&services::Command::Platform(next.into()));
            }
        }
        Ok(())
    }

    fn control(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        let (state, view) = (self.harness.state(), self.harness.host.view());
        let input = Input { state, view, calendar: view.now, uptime_ms: leader.uptime_ms };
        let reports =
            Reports { units: units(state, view.cluster).into(), agents: leader.reports.clone() };
        let mut plan = leader.controller.step(input, &reports);
        for group in &plan.commands {
            let _ = group.iter().all(|command| self.request(command));
        }
        for number in 0..self.hosts.len() {
            let (due, host) = (self.arrival(), &mut self.hosts[number]);
            let orders = host.agent.and_then(|agent| plan.output.remove(&agent));
            if host.is_registered && !host.has(&[Fault::CutFromMasters]) {
                host.orders.push_back((due, orders.unwrap_or_default()));
            }
        }
    }
}
