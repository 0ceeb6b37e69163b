//! One evaluation of the state and the agents' reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use backup::orders::{self, Order, Orders, Report, Status, TOPIC};
use platform_state::backups::{Command, Failure, State};
use scheduler_core::volumes::driver::UNCONFIRMED;
use scheduler_core::volumes::units::Unit;
use statemachine::agent::Agent;
use statemachine::resources::Resource;
use statemachine::{AgentId, Time};

use crate::service::builtin::{Snapshot, volume_units};
use crate::service::master::Master;

pub(super) struct Round<'a> {
    pub(super) master: &'a Arc<Master>,
    pub(super) snapshot: &'a Snapshot,
    pub(super) state: &'a State,
    pub(super) units: Arc<[Unit]>,
    pub(super) now: Time,
    pub(super) orders: BTreeMap<AgentId, Orders>,
    /// By the subject of a backup, or the number of a transfer.
    pub(super) progress: BTreeMap<String, String>,
    pub(super) commands: Vec<Command>,
}

impl<'a> Round<'a> {
    pub(super) fn new(master: &'a Arc<Master>, snapshot: &'a Snapshot) -> Self {
        let (scheduler, view) = (&snapshot.machines.scheduler, snapshot.view());
        let (orders, progress, commands) = Default::default();
        let (state, units) =
            (&scheduler.platform.backups, volume_units(master, scheduler, view.cluster));
        Self { master, snapshot, state, units, now: view.now, orders, progress, commands }
    }

    pub(super) fn connected(&self, agent: AgentId) -> Option<&'a Agent> {
        self.snapshot
            .machines
            .cluster
            .state
            .agents
            .get(&agent)
            .filter(|it| it.connection.is_connected())
            .map(AsRef::as_ref)
    }

    /// Gives an order, and returns how far the agent is with it.
    pub(super) fn order(&mut self, agent: AgentId, name: String, order: Order) -> Status {
        let status =
            self.master.feed.report::<Report>(agent, TOPIC).and_then(|mut it| it.remove(&name));
        self.orders.entry(agent).or_default().insert(name, order);
        status.unwrap_or_else(|| Status::Running(UNCONFIRMED.into()))
    }

    pub(super) fn fail(&mut self, subjects: Vec<Arc<str>>, at: Time, cause: &str) {
        self.commands.push(Command::RecordBackupFailure {
            subjects,
            failure: Failure { at, cause: cause.into() },
        });
    }
}

pub(super) fn volume_of(resource: &Resource) -> Option<orders::Volume> {
    resource
        .volume_id()
        .map(|(role, id)| orders::Volume { role: role.to_string(), id: id.to_string() })
}
