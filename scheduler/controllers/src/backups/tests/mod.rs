//! The cluster that the tests of backups share.

mod expiry;
mod orders;
mod restored;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{
    self, Command, DELETION, Deletion, Listing, Phase, Policy, REPOSITORY, Source, Storage, Stored,
    Transfer,
};
use platform_state::{Sealed, nodes};
use scheduler_core::testing::{Harness, spec};
use scheduler_core::volumes::units::units;
use scheduler_core::{Host, model, services};
use statemachine::agent::{Cause, Disconnect};
use statemachine::operation::{Operate, Request};
use statemachine::resources::Scalar;
use statemachine::testing::{reserved, resources, volume};
use statemachine::{AgentId, TaskState, Time};

use super::context::HOUR_MS;
use super::{
    AgentStatus, Assignments, Backups, Done, Order, Reports, Snapshot, Task, maintenance, volumes,
};
use crate::conditions::{ClusterReports, Findings, Survey};
use crate::testing::Rig;

const MINUTE_MS: u64 = 60_000;
const AGENT: AgentId = AgentId(0);

fn policy(repository: &str) -> Arc<Policy> {
    Arc::new(Policy {
        repository: repository.into(),
        secrets: Sealed { key: 1, bytes: vec![1].into() },
        interval_ms: MINUTE_MS,
        retention_ms: MINUTE_MS,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    })
}

/// A cluster with one volume, whose backups expire after a minute.
struct Site {
    rig: Rig<Backups>,
    statuses: BTreeMap<String, AgentStatus>,
    is_recovering: bool,
    snapshots: u64,
    /// The epoch of the repository's owner.
    owner: Time,
}

impl Site {
    fn new() -> Self {
        let mut harness = Harness::new(&["cpus:1;mem:64;disk:64"]);
        let disk = reserved(&resources("disk:8"), "other");
        for request in [Request::Reserve(Ok(disk)), Request::Create(Ok(volume("data", "other", 8)))]
        {
            harness.call(Operate { agent: Some(AGENT), request });
        }
        Self::of(harness)
    }

    fn of(harness: Harness) -> Self {
        let mut rig = Rig::new(harness);
        rig.pass_ms(MINUTE_MS);
        rig.request(Command::ConfigureBackups { policy: policy("/a"), is_copy: false });
        Self { rig, statuses: BTreeMap::new(), is_recovering: false, snapshots: 0, owner: Time(0) }
    }

    /// Returns a site whose first backups have expired, and are being deleted.
    fn deleting() -> Self {
        let mut site = Self::new();
        for _ in 0..2 {
            site.rig.pass_ms(MINUTE_MS);
            site.work(is_deletion);
        }
        site
    }

    fn state(&self) -> &backups::State {
        &self.rig.harness.state().platform.backups
    }

    fn settle(&mut self) -> Assignments {
        let reports = Reports {
            units: units(self.rig.harness.state(), self.rig.harness.cluster()).into(),
            agents: [(AGENT, self.statuses.clone())].into(),
            free_bytes: BTreeMap::new(),
            access: Ok(self.state().policy.as_ref().expect("a policy").repository.to_string()),
            is_recovering: self.is_recovering,
        };
        self.rig.settle(&reports).unwrap_or_default()
    }

    fn agent_order(&mut self) -> Option<String> {
        self.settle().orders.remove(&AGENT)?.into_keys().next()
    }

    fn snapshot(&mut self) -> Snapshot {
        self.snapshots += 1;
        Snapshot {
            id: format!("{:04}", self.snapshots).into(),
            allocated_bytes: Some(1),
            ..Snapshot::default()
        }
    }

    /// Lets all orders succeed, except those that stall.
    fn work(&mut self, stalls: fn(&Order) -> bool) {
        loop {
            self.rig.pass_ms(1);
            if let Some(name) = self.agent_order() {
                self.statuses = [(name, AgentStatus::Done(Some(self.snapshot())))].into();
                continue;
            }
            let done = match self.rig.orders.values().find(|order| !stalls(order)) {
                None => return,
                Some(Order::Repository(_, Task::StoreJournal)) => {
                    Done::Journal { keys: self.snapshot(), journal: self.snapshot() }
                }
                Some(Order::Repository(_, Task::Open)) => Done::Opened { owner: self.owner },
                Some(Order::Repository(_, Task::List | Task::Verify { .. })) => {
                    listed(1..=self.snapshots, self.owner)
                }
                Some(_) => Done::Nothing,
            };
            self.rig.complete(|order| !stalls(order), Ok(done));
        }
    }
}

/// Returns a listing with the full ids of some snapshots.
fn listed(numbers: impl Iterator<Item = u64>, owner: Time) -> Done {
    let stored = |number| Stored { id: format!("{number:04}abc").into(), ..Stored::default() };
    Done::Listed(Arc::new(Listing { snapshots: numbers.map(stored).collect(), owner }))
}

fn is_deletion(order: &Order) -> bool {
    matches!(order, Order::Repository(_, Task::Delete(_)))
}

fn is_verification(order: &Order) -> bool {
    matches!(order, Order::Repository(_, Task::Verify { .. }))
}

/// Returns the command that restores the first of some backups.
fn restore<'a>(mut all: impl Iterator<Item = &'a Arc<backups::Backup>>) -> Command {
    let backup = all.next().expect("a backup");
    let source = Source::Backup { snapshot: backup.snapshot.clone(), at: backup.at, bytes: 0 };
    let volumes = vec![(backup.volumes()[0].clone(), "data".into())];
    let transfers = vec![Transfer { at: backup.at, source, volumes, phase: Phase::Copying(AGENT) }];
    Command::StartTransfers { transfers }
}

impl Site {
    /// Returns a site with one backup, and no further work within a week.
    fn saved() -> Self {
        let mut site = Self::new();
        let (interval_ms, retention_ms) = (u64::MAX / 4, u64::MAX / 4);
        let policy = Arc::new(Policy { interval_ms, retention_ms, ..Policy::clone(&policy("/a")) });
        site.rig.request(Command::ConfigureBackups { policy, is_copy: false });
        site.work(|_| false);
        site
    }

    fn drill(&mut self) -> Option<String> {
        let orders = self.settle().orders.remove(&AGENT)?;
        orders.into_iter().find(|it| matches!(it.1, super::AgentOrder::Drill { .. })).map(|it| it.0)
    }

    /// Ends the running drill, and returns whether its recorded result is a failure.
    fn end_drill(&mut self, status: AgentStatus) -> bool {
        self.statuses = [(self.drill().expect("a drill"), status)].into();
        assert_eq!(self.drill(), None);
        let drills = &self.rig.harness.state().platform.restores.drills;
        drills.values().next().expect("a result").failure.is_some()
    }
}
