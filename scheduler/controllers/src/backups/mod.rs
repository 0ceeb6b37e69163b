//! Decides which backups are due, takes moves and restores through their phases, and maintains the repository.

mod cluster;
mod comparisons;
mod context;
mod description;
mod discards;
mod drills;
mod maintenance;
mod orders;
mod ownership;
mod recovery;
mod successors;
#[cfg(test)]
mod tests;
mod transfers;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{self, Phase};
use scheduler_core::services::{Command, Rejection};
use scheduler_core::volumes::units::Unit;
use scheduler_core::volumes::{driver, failover};

use self::context::Context;
pub use self::orders::{
    AgentOrder, AgentStatus, Assignments, Description, Done, Order, Outcome, Peer, Reports,
    Snapshot, Task,
};
use crate::{Controller, Round};

/// The controller of backups, moves and restores.
#[derive(Debug, Default)]
pub struct Backups {
    recovery: recovery::Recovery,
    comparisons: comparisons::Comparisons,
    transfers: driver::Driver,
    volumes: volumes::Attempts,
    successors: successors::Trials,
    cluster: cluster::ClusterBackup,
    drills: drills::Drills,
    maintenance: maintenance::Maintenance,
}

impl Controller for Backups {
    type Reports = Reports;
    type Order = Order;
    type Outcome = Outcome;
    /// `None` while the state describes the former hosts of a restored cluster.
    type Output = Option<Assignments>;

    const NAME: &str = "backups";
    /// A service is down for several rounds of a transfer.
    const PAUSE_MS: u64 = 40;

    fn step(&mut self, round: &mut Round<'_, Order, Outcome>, reports: &Reports) -> Self::Output {
        if self.recovery.advance(round, reports.is_recovering) {
            return None;
        }
        let mut context = Context::new(round, reports);
        let awaits_claim = ownership::advance(&mut context);
        let is_unlocked = !self.maintenance.locks_repository();
        let awaits_comparison = self.comparisons.advance(&mut context, is_unlocked);
        transfers::advance(&mut context, &mut self.transfers);
        let may_start = is_unlocked && !awaits_claim && !awaits_comparison;
        self.volumes.advance(&mut context, may_start, self.cluster.journal_at());
        self.successors.advance(&mut context, is_unlocked);
        self.cluster.advance(&mut context, may_start, self.volumes.is_idle());
        discards::advance(&mut context);
        // A drill takes no lock, so no deletion may start during one.
        self.drills.advance(&mut context, may_start);
        let is_idle = self.volumes.is_idle() && self.cluster.is_idle() && self.drills.is_idle();
        self.maintenance.advance(&mut context, is_idle);
        if let Some(next) = context.state.next_due(context.now) {
            context.round.is_due(next);
        }
        for unit in reports.units.iter() {
            if let Some(next) = failover::next_backup(context.round.state, unit) {
                context.round.is_due(next);
            }
        }
        context.assignments.host_paths = host_paths(context.state, reports);
        Some(context.assignments)
    }

    fn rejected(&mut self, command: &Command, rejection: &Rejection) -> Option<Command> {
        self.recovery.restart();
        let Command::Platform(platform_state::Command::Backups(command)) = command else {
            return None;
        };
        let next = match (command, rejection) {
            // The target of a move cannot start a service, which therefore keeps running.
            (
                backups::Command::AdvanceTransfer { number, phase: Phase::Stopping(_) },
                Rejection::Invalid { cause, .. },
            ) => Some(backups::Command::AdvanceTransfer {
                number: *number,
                phase: Phase::Failed(cause.as_str().into()),
            }),
            _ => driver::after_rejection(command, &rejection.to_string()),
        };
        next.map(|next| Command::Platform(next.into()))
    }
}

/// Finds the volumes that stand for host paths. Only a transfer has the id of one that no agent has.
fn host_paths(state: &backups::State, reports: &Reports) -> BTreeMap<String, Arc<str>> {
    let mut paths = BTreeMap::new();
    for (part, path) in reports.units.iter().flat_map(Unit::host_paths) {
        let transferred = state.active().flat_map(|(_, it)| &it.volumes).map(|it| it.0.clone());
        let volumes = part.volumes().chain(transferred.filter(|it| it.labels() == part.labels));
        paths.extend(volumes.map(|it| (it.id().to_owned(), path.clone())));
    }
    paths
}
