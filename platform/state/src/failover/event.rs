//! The events about leases and failovers, and how they change the state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::{Absence, Failover, Lease, Phase, Preparation, State, Trial};
use crate::Facts;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        LeaseAssigned { name: Arc<str>, lease: Arc<Lease> },
        LeaseAdvanced { name: Arc<str>, phase: Phase },
        LeaseDeleted { name: Arc<str> },
        SuccessorPrepared { name: Arc<str>, preparation: Preparation },
        SuccessorTested { name: Arc<str>, trial: Trial },
        HolderObserved { name: Arc<str>, absence: Option<Absence> },
        FailoverStarted { transfer: u64, failover: Arc<Failover> },
        FailoverCompleted { transfer: u64, failover: Arc<Failover> },
    }
}

impl State {
    pub(crate) fn apply(&mut self, _: Time, event: &Event) {
        match event {
            Event::LeaseAssigned { name, lease } => {
                self.leases.insert(name.clone(), lease.clone());
            }
            Event::LeaseAdvanced { name, phase } => {
                if let Some(lease) = self.leases.get_mut(name) {
                    Arc::make_mut(lease).phase = *phase;
                }
            }
            Event::LeaseDeleted { name } => {
                self.leases.remove(name);
            }
            Event::SuccessorPrepared { name, preparation } => {
                if let Some(lease) = self.leases.get_mut(name) {
                    Arc::make_mut(lease).preparation = Some(preparation.clone());
                }
            }
            Event::SuccessorTested { name, trial } => {
                if let Some(lease) = self.leases.get_mut(name) {
                    Arc::make_mut(lease).trial = Some(trial.clone());
                }
            }
            Event::HolderObserved { name, absence } => {
                if let Some(lease) = self.leases.get_mut(name) {
                    Arc::make_mut(lease).absence = *absence;
                }
            }
            Event::FailoverStarted { transfer, failover }
            | Event::FailoverCompleted { transfer, failover } => {
                // A record protects the former host's copy, so only a later one of the same host and volumes replaces it.
                let others = self.failovers.iter().filter(|(_, known)| {
                    known.former_host != failover.former_host
                        || known.reservations.iter().any(|own| !failover.reservations.contains(own))
                });
                let others = others.map(|(number, known)| (*number, known.clone()));
                self.failovers = others.chain([(*transfer, failover.clone())]).collect();
            }
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::LeaseAssigned { name, lease } => {
                let mut facts = vec![
                    ("lease", name.to_string()),
                    ("epoch", lease.epoch.to_string()),
                    ("agent_number", lease.holder.0.to_string()),
                ];
                facts.extend(lease.successor.map(|id| ("successor_number", id.0.to_string())));
                facts.extend(lease.absence.map(|absence| ("absence", absence.name().to_owned())));
                facts
            }
            Self::LeaseAdvanced { name, phase } => {
                vec![("lease", name.to_string()), ("phase", phase.name().to_owned())]
            }
            Self::LeaseDeleted { name } => vec![("lease", name.to_string())],
            Self::SuccessorPrepared { name, preparation: Preparation { error, .. } }
            | Self::SuccessorTested { name, trial: Trial { error } } => {
                let mut facts = vec![("lease", name.to_string())];
                facts.extend(error.as_ref().map(|error| ("failure", error.to_string())));
                facts
            }
            Self::HolderObserved { name, absence } => {
                let mut facts = vec![("lease", name.to_string())];
                facts.extend(absence.map(|absence| ("absence", absence.name().to_owned())));
                facts
            }
            Self::FailoverStarted { transfer, failover }
            | Self::FailoverCompleted { transfer, failover } => vec![
                ("transfer", transfer.to_string()),
                ("services", failover.services.join(",")),
                ("former_host", failover.former_host.to_string()),
                ("target_host", failover.target_host.to_string()),
                ("saved_at_ms", failover.saved_at.0.to_string()),
                ("stopped_at_ms", failover.stopped_at.0.to_string()),
            ],
        }
    }
}
