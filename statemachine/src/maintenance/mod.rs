//! Maintenance schedules, machine modes and inverse offers.
//!
//! A machine in no window is UP. A scheduled machine is DRAINING, and frameworks that use it receive inverse
//! offers. A DOWN machine has no agents.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::agent::Agent;
use crate::effect::{Effect, FrameworkMessage};
use crate::id::{AgentId, FrameworkId, OfferId};
use crate::state::State;
use crate::time::Time;

mod inverse;
mod modes;
mod respond;
mod schedule;
#[cfg(test)]
mod tests;

pub use inverse::InverseOffersMade;
pub use modes::{MachinesDowned, MachinesUpped, StartMaintenance, StopMaintenance};
pub use respond::{AnswerInverseOffers, InverseOffersAnswered};
pub use schedule::{MaintenanceScheduled, UpdateSchedule};

pub(crate) use inverse::make_inverse_offers;

/// A machine, identified by hostname and IPv4 address. One of them may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Machine {
    /// The hostname, in lower case.
    #[serde(rename = "h")]
    pub hostname: Arc<str>,
    /// The IPv4 address.
    #[serde(rename = "i")]
    pub ip: Arc<str>,
}

/// A maintenance period, in nanoseconds as in the v1 API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailability {
    /// The start, since the Unix epoch.
    #[serde(rename = "s")]
    pub start_ns: i64,
    /// The duration; indefinite if absent.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub duration_ns: Option<i64>,
}

/// A maintenance period for a set of machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The machines.
    #[serde(rename = "m")]
    pub machines: Vec<Machine>,
    /// The period.
    #[serde(rename = "u")]
    pub unavailability: Unavailability,
}

/// The mode of a scheduled machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The machine is scheduled for maintenance.
    #[serde(rename = "r")]
    Draining,
    /// The machine is down, and its agents have been shut down.
    #[serde(rename = "d")]
    Down,
}

/// The inverse offer state of one framework on one scheduled agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inverse {
    /// The outstanding inverse offer.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
    /// Whether the framework accepted the last inverse offer that it responded to, and when.
    #[serde(rename = "a", default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<(bool, Time)>,
    /// When the next inverse offer is made, with or without a response by then.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// An inverse offer, as sent to its framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InverseOffer {
    /// The number, from the same sequence as offers.
    pub id: OfferId,
    /// The framework that should release its resources.
    pub framework: FrameworkId,
    /// The agent.
    pub agent: AgentId,
    /// The machine's maintenance period.
    pub unavailability: Unavailability,
}

/// The maintenance state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The schedule.
    #[serde(rename = "w")]
    pub windows: Vec<Window>,
    /// The machines in the schedule.
    #[serde(rename = "m")]
    pub machines: OrdMap<Machine, (Mode, Unavailability)>,
    /// The agents on those machines.
    #[serde(rename = "a")]
    pub agents: OrdSet<AgentId>,
    /// The inverse offer state of each agent and framework.
    #[serde(rename = "i")]
    pub inverse: OrdMap<(AgentId, FrameworkId), Inverse>,
    /// The outstanding inverse offers.
    #[serde(rename = "o")]
    pub offers: OrdMap<OfferId, (AgentId, FrameworkId)>,
}

impl Machine {
    /// Creates a machine id, converting the hostname to lower case.
    pub fn new(hostname: &str, ip: &str) -> Self {
        Self { hostname: hostname.to_lowercase().into(), ip: ip.into() }
    }
}

impl Agent {
    /// Returns the agent's machine.
    pub fn machine(&self) -> Machine {
        self.description.machine()
    }
}

impl crate::agent::Description {
    /// Returns the agent's machine.
    pub fn machine(&self) -> Machine {
        let address = &*self.address;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Machine::new(&self.hostname, host)
    }
}

impl Maintenance {
    /// Returns whether there is no maintenance state.
    pub fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.machines.is_empty() && self.inverse.is_empty()
    }
}

impl State {
    /// Returns the maintenance period of an agent's machine, if it is scheduled.
    pub fn unavailability(&self, agent: AgentId) -> Option<Unavailability> {
        if !self.maintenance.agents.contains(&agent) {
            return None;
        }
        let machine = self.agents.get(&agent)?.machine();
        self.maintenance.machines.get(&machine).map(|(_, unavailability)| *unavailability)
    }

    /// Returns whether a machine is down.
    pub(crate) fn is_down(&self, machine: &Machine) -> bool {
        self.maintenance.machines.get(machine).is_some_and(|(mode, _)| *mode == Mode::Down)
    }

    /// Records whether an agent's machine is scheduled. If it no longer is, its inverse offers are rescinded.
    pub(crate) fn index_machine(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let machine = self.agents.get(&agent).map(|agent| agent.machine());
        let named = machine.is_some_and(|it| self.maintenance.machines.contains_key(&it));
        if named {
            self.maintenance.agents.insert(agent);
        } else if self.maintenance.agents.remove(&agent).is_some() {
            self.rescind_inverse_offers(agent, effects);
        }
    }

    /// Rescinds an agent's inverse offers and discards the responses.
    pub(crate) fn rescind_inverse_offers(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let first = (agent, FrameworkId(0));
        let entries: Vec<_> = self
            .maintenance
            .inverse
            .range(first..)
            .take_while(|(key, _)| key.0 == agent)
            .map(|(key, inverse)| (*key, inverse.offer))
            .collect();
        for (key, offer) in entries {
            self.maintenance.inverse.remove(&key);
            if let Some(offer) = offer {
                self.maintenance.offers.remove(&offer);
                self.tell(key.1, FrameworkMessage::InverseRescinded(offer), effects);
            }
        }
    }

    /// Removes the inverse offers of a disconnected or removed framework. Its responses remain visible to operators
    /// until it is removed.
    pub(crate) fn remove_inverse_offers(&mut self, framework: FrameworkId, is_removed: bool) {
        let inverse = &mut self.maintenance.inverse;
        let keys: Vec<_> = inverse.keys().filter(|key| key.1 == framework).copied().collect();
        for key in keys {
            let Some(entry) = inverse.get_mut(&key) else { continue };
            if let Some(offer) = entry.offer.take() {
                self.maintenance.offers.remove(&offer);
                entry.until = None;
            }
            if is_removed || entry.answer.is_none() {
                inverse.remove(&key);
            }
        }
    }

    /// Clears a framework's inverse offer filters.
    pub(crate) fn clear_inverse_filters(&mut self, framework: FrameworkId) {
        let keys: Vec<_> =
            self.maintenance.inverse.keys().filter(|key| key.1 == framework).copied().collect();
        for key in keys {
            let answered = self.maintenance.inverse.get_mut(&key).filter(|it| it.offer.is_none());
            if let Some(inverse) = answered {
                inverse.until = None;
            }
        }
    }

    /// Returns a framework's outstanding inverse offers.
    pub fn inverse_offers(&self, framework: FrameworkId) -> Vec<InverseOffer> {
        let offers = self.maintenance.offers.iter().filter(|(_, key)| key.1 == framework);
        offers
            .filter_map(|(id, (agent, framework))| {
                let unavailability = self.unavailability(*agent)?;
                let (id, agent, framework) = (*id, *agent, *framework);
                Some(InverseOffer { id, framework, agent, unavailability })
            })
            .collect()
    }
}
