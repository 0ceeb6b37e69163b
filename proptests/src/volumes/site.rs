//! The leader and the hosts, one tick at a time, with the checks of each volume's owner.

use std::collections::BTreeMap;

use platform_state::backups::{Command, Phase, Source, Transfer};
use scheduler_core::testing::Harness;
use scheduler_core::volumes::driver::{Agents, Driver, Progress, Work, after_rejection};
use scheduler_core::volumes::units::{Unit, units};
use scheduler_core::{Host as _, services};
use statemachine::AgentId;
use statemachine::resources::Resource;

use super::hosts::{Host, Order, ids};
use super::ledger::{EMPTY, Ledger, SETTLED, SPACE, UNREQUESTED, WRITER, name};
use super::workloads::{self, VOLUMES};
use crate::invariants::{Violation, require};
use crate::rng::Rng;

const TICK_MS: u64 = 4_000;
const SNAPSHOT_TICKS: u64 = 20;

pub(super) struct Site {
    pub(super) harness: Harness,
    pub(super) driver: Driver,
    pub(super) hosts: Vec<Host>,
    pub(super) ledger: Ledger,
    pub(super) rng: Rng,
    pub(super) ticks: u64,
    pub(super) completed: usize,
}

/// The orders of one round, by host.
struct Feed<'a> {
    hosts: &'a [Host],
    orders: BTreeMap<usize, Vec<Order>>,
}

pub(super) fn connected(hosts: &[Host], agent: AgentId) -> Option<&Host> {
    hosts.iter().find(|it| it.is_connected && it.agent == Some(agent))
}

impl Feed<'_> {
    fn order(&mut self, agent: AgentId, order: Order) -> Progress {
        let Some(host) = connected(self.hosts, agent) else { return Progress::Unconfirmed };
        let progress = host.orders.get(&order).cloned();
        self.orders.entry(host.number).or_default().push(order);
        progress.unwrap_or(Progress::Unconfirmed)
    }
}

impl Agents for Feed<'_> {
    fn work(
        &mut self,
        target: AgentId,
        (number, transfer): (u64, &Transfer),
        work: Work,
    ) -> Progress {
        match transfer.source {
            Source::Agent(source)
                if work != Work::Install && connected(self.hosts, source).is_none() =>
            {
                Progress::Unconfirmed
            }
            _ => self.order(target, Order::Transfer(number, work)),
        }
    }

    fn retire(&mut self, agent: AgentId, volumes: &[Resource], may_be_newer: bool) -> Progress {
        self.order(agent, Order::Retire(ids(volumes.iter()), may_be_newer))
    }
}

impl Site {
    pub(super) fn new(seed: u64) -> Self {
        let (mut harness, mut rng) = (Harness::new(&[]), Rng::new(seed));
        harness.host.world.settings.agent_reregister_timeout_ms = rng.between(3, 15) * TICK_MS;
        let mut hosts: Vec<_> = (0..rng.between(2, 4) as usize).map(Host::new).collect();
        for host in &mut hosts {
            host.connect(&mut harness);
        }
        workloads::deploy(&mut harness);
        Self {
            harness,
            driver: Driver::default(),
            hosts,
            ledger: Ledger::default(),
            rng,
            ticks: 0,
            completed: 0,
        }
    }

    pub(super) fn note(&mut self, text: std::fmt::Arguments<'_>) {
        self.ledger.trace.push(format!("tick {}: {text}", self.ticks));
    }

    pub(super) fn units(&self) -> Vec<Unit> {
        units(self.harness.state(), self.harness.cluster())
    }

    pub(super) fn request(&mut self, command: Command) -> Result<(), String> {
        let result = self.harness.request(&services::Command::Platform(command.into()));
        result.map(drop).map_err(|it| it.to_string())
    }

    pub(super) fn tick(&mut self) -> Result<(), Violation> {
        self.ticks += 1;
        self.harness.checks_snapshots = self.ticks.is_multiple_of(SNAPSHOT_TICKS);
        self.harness.pass_ms(TICK_MS);
        let mut feed = Feed { hosts: &self.hosts, orders: BTreeMap::new() };
        let all = self.units();
        let outcome =
            self.driver.advance((self.harness.state(), self.harness.host.view()), &all, &mut feed);
        let mut orders = feed.orders;
        // The hosts act between the leader's decisions and their commit.
        for number in 0..self.hosts.len() {
            let host = &mut self.hosts[number];
            host.write(&mut self.ledger);
            if host.is_connected {
                if self.rng.chance(800) {
                    host.follow(&mut self.harness, &mut self.ledger, &mut self.rng)?;
                }
                if self.rng.chance(800) {
                    host.receive(&orders.remove(&number).unwrap_or_default());
                }
            } else if host.returns_at <= self.ticks {
                host.connect(&mut self.harness);
                let agent = host.agent;
                self.note(format_args!("host {number} registers as {agent:?}"));
            }
            self.execute(number);
        }
        outcome.commands.iter().try_for_each(|it| self.commit(it))?;
        self.check_owners()?;
        self.ledger.acknowledged.check(&self.hosts)
    }

    /// Lets a host continue some of its orders, also while it is cut off.
    fn execute(&mut self, host: usize) {
        let transfers = &self.harness.state().platform.backups.transfers;
        for (order, progress) in self.hosts[host].orders.clone() {
            if !matches!(progress, Progress::Running(_)) || self.rng.chance(250) {
                continue;
            }
            let progress = match &order {
                Order::Retire(volumes, is_conflict) => {
                    self.hosts[host].retire(volumes, *is_conflict)
                }
                Order::Transfer(number, Work::Install) => self.hosts[host].install(*number),
                Order::Transfer(..) if self.rng.chance(50) => {
                    Progress::Failed("the program was killed".into())
                }
                Order::Transfer(number, _) => {
                    let Some(transfer) = transfers.get(number) else { continue };
                    let disk = match transfer.source {
                        Source::Agent(source) => {
                            connected(&self.hosts, source).map(|it| it.volumes.clone())
                        }
                        Source::Backup { .. } | Source::Kept { .. } => None,
                    };
                    self.hosts[host].copy((*number, &**transfer), disk.as_ref(), &self.ledger)
                }
            };
            self.hosts[host].orders.insert(order, progress);
        }
    }

    fn commit(&mut self, command: &Command) -> Result<(), Violation> {
        let quotas = self.harness.cluster().quotas.clone();
        let result = self.request(command.clone());
        self.note(format_args!("{command:?}: {result:?}"));
        require(
            quotas == self.harness.cluster().quotas,
            "a transfer changes no quota",
            String::new,
        )?;
        match (result, command) {
            (Err(cause), _) => {
                require(!cause.contains("cannot reserve"), SPACE, || cause.clone())?;
                after_rejection(command, &cause).map_or(Ok(()), |it| self.commit(&it))?;
            }
            (Ok(()), Command::AdvanceTransfer { number, phase: Phase::Installing(_) }) => {
                self.hand_over(*number)?;
            }
            (Ok(()), Command::AdvanceTransfer { phase: Phase::Done(_), .. }) => self.completed += 1,
            (Ok(()), _) => {}
        }
        Ok(())
    }

    /// Checks that the former writer has stopped. Only a restore may leave one behind, on a host that is cut off.
    fn hand_over(&mut self, number: u64) -> Result<(), Violation> {
        let transfer = self.harness.state().platform.backups.transfers[&number].clone();
        require(self.harness.state().restored_at.is_none(), UNREQUESTED, || {
            format!("transfer {number}")
        })?;
        for (volume, saved) in &transfer.volumes {
            let mut writer = self.ledger.writer(volume.id()).cloned();
            if let Source::Backup { snapshot, .. } = &transfer.source {
                writer = writer.filter(|task| {
                    self.hosts.iter().any(|it| it.is_connected && it.tasks.contains_key(task))
                });
                let content = self.ledger.snapshots[snapshot][&**saved];
                self.ledger.restore(volume.id(), content);
            }
            require(writer.is_none(), WRITER, || {
                format!("{writer:?} still runs when transfer {number} changes the owner")
            })?;
        }
        Ok(())
    }

    /// Checks the copy that a task would get now.
    fn check_owners(&self) -> Result<(), Violation> {
        let (all, backups) = (self.units(), &self.harness.state().platform.backups);
        for part in all.iter().flat_map(|it| &it.parts).filter(|it| !backups.holds(&it.labels)) {
            let Some(host) =
                self.hosts.iter().find(|it| it.agent.is_some() && it.agent == part.agent)
            else {
                continue;
            };
            for id in ids(part.resources.iter())
                .into_iter()
                .filter(|it| !self.ledger.reverted.contains(it))
            {
                let found = host.volumes.get(&id).copied().unwrap_or(EMPTY);
                self.ledger.check(&id, found, &format!("the owner, host {},", host.number))?;
            }
        }
        Ok(())
    }

    fn holders(&self, volume: &str) -> Vec<usize> {
        let holders =
            self.hosts.iter().filter(|host| host.volumes.keys().any(|id| name(id) == volume));
        holders.map(|it| it.number).collect()
    }

    pub(super) fn check_spread(&self) -> Result<(), Violation> {
        let shared =
            VOLUMES.iter().find(|[first, second]| self.holders(first) == self.holders(second));
        require(shared.is_none(), "the members of a database start on different hosts", || {
            format!("{shared:?}")
        })
    }

    pub(super) fn check_settled(&self) -> Result<(), Violation> {
        let mounted = || self.hosts.iter().flat_map(|it| it.tasks.values().flatten());
        let open = VOLUMES.into_iter().flatten().find(|volume| {
            let writers: Vec<_> = mounted().filter(|id| name(id) == *volume).collect();
            self.holders(volume).len() != 1
                || !matches!(writers[..], [id] if self.ledger.writer(id).is_some())
        });
        let state = self.harness.state();
        let active: Vec<_> =
            state.platform.backups.active().map(|(number, it)| (number, &it.phase)).collect();
        let is_settled =
            open.is_none() && active.is_empty() && self.hosts.iter().all(|it| it.is_connected);
        require(is_settled, SETTLED, || {
            let instances: Vec<_> =
                state.services.values().flat_map(|it| it.instances.values()).collect();
            format!("{open:?}, with the transfers {active:?}\n{:?}\n{instances:?}", self.hosts)
        })
    }
}
