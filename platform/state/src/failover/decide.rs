//! The commands about leases and failovers, and the order that they must keep.

use std::sync::Arc;

use statemachine::Time;

use super::{Absence, Event, Failover, Lease, Phase, State, Trial};
use crate::{Rejection, backups};

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Starts an epoch. A lease gets another holder only once it has expired.
        AssignLease { name: Arc<str>, lease: Lease },
        AdvanceLease { name: Arc<str>, epoch: u64, phase: Phase },
        DeleteLease { name: Arc<str> },
        /// Requires feature level 8, like [`Self::RecordTrial`].
        RecordAbsence { name: Arc<str>, epoch: u64, absence: Option<Absence> },
        RecordTrial { name: Arc<str>, epoch: u64, trial: Trial },
        /// Marks the transfer that has just started as a failover. The named leases must have expired.
        StartFailover { leases: Vec<Arc<str>>, failover: Arc<Failover> },
        CompleteFailover { transfer: u64 },
    }
}

pub(crate) fn decide(
    all: &(impl AsRef<State> + AsRef<backups::State>),
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let (state, backups): (&State, &backups::State) = (all.as_ref(), all.as_ref());
    let conflict = |name: &str| Rejection::Conflict(format!("the lease of {name} has changed"));
    let is_expired = |lease: &Lease| matches!(lease.phase, Phase::Expired { .. });
    let current = |name: &str, epoch: u64| {
        state.leases.get(name).filter(|known| known.epoch == epoch).ok_or_else(|| conflict(name))
    };
    let event = match command {
        Command::AssignLease { name, lease } => {
            let follows = state.leases.get(name).is_none_or(|known| {
                known.epoch < lease.epoch && (known.holder == lease.holder || is_expired(known))
            });
            if !follows {
                return Err(conflict(name));
            }
            let lease = Arc::new(Lease { at: now, phase: Phase::Offered, ..lease.clone() });
            Event::LeaseAssigned { name: name.clone(), lease }
        }
        Command::AdvanceLease { name, epoch, phase } => {
            match (current(name, *epoch)?.phase, phase) {
                (Phase::Offered, Phase::Held | Phase::Revoked { was_held: false })
                | (Phase::Held, Phase::Revoked { was_held: true })
                | (Phase::Revoked { .. }, Phase::Expired { .. }) => {
                    Event::LeaseAdvanced { name: name.clone(), phase: *phase }
                }
                _ => return Err(conflict(name)),
            }
        }
        Command::DeleteLease { name } => Event::LeaseDeleted { name: name.clone() },
        Command::RecordAbsence { name, epoch, absence } => {
            current(name, *epoch)?;
            Event::HolderObserved { name: name.clone(), absence: *absence }
        }
        Command::RecordTrial { name, epoch, trial } => {
            current(name, *epoch)?;
            Event::SuccessorTested { name: name.clone(), trial: trial.clone() }
        }
        Command::StartFailover { leases, failover } => {
            let is_fenced = |name: &&Arc<str>| {
                let lease = state.leases.get(*name);
                lease.is_some_and(|lease| lease.holder == failover.former && is_expired(lease))
            };
            if let Some(name) = leases.iter().find(|name| !is_fenced(name)) {
                return Err(conflict(name));
            }
            let latest = backups.active().last();
            let (transfer, _) = latest.ok_or_else(|| Rejection::NotFound("the restore".into()))?;
            Event::FailoverStarted { transfer, failover: failover.clone() }
        }
        Command::CompleteFailover { transfer } => {
            let known = state.failovers.get(transfer);
            let known = known.ok_or_else(|| Rejection::NotFound(format!("failover {transfer}")))?;
            let failover = Arc::new(Failover { completed_at: Some(now), ..Failover::clone(known) });
            Event::FailoverCompleted { transfer: *transfer, failover }
        }
    };
    Ok(vec![event])
}
