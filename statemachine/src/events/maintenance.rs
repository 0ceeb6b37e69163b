//! Events of maintenance schedules, machine modes and inverse offers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::apply::Apply;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::maintenance::{Inverse, InverseOffer, Machine, Mode, Window};
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, OfferId};
use crate::types::time::Time;

/// The schedule was replaced. Added machines are DRAINING, and removed machines are UP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceScheduled {
    /// The new windows.
    #[serde(rename = "w")]
    pub windows: Vec<Window>,
}

impl Apply for MaintenanceScheduled {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.reschedule(self.windows.clone(), effects);
    }
}

/// Machines went down for maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachinesDowned {
    /// The machines.
    #[serde(rename = "m")]
    pub machines: Vec<Machine>,
}

/// Machines came back up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachinesUpped {
    /// The machines.
    #[serde(rename = "m")]
    pub machines: Vec<Machine>,
}

impl Apply for MachinesDowned {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        for machine in &self.machines {
            if let Some((mode, _)) = state.maintenance.machines.get_mut(machine) {
                *mode = Mode::Down;
            }
        }
    }
}

impl Apply for MachinesUpped {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let left = |window: &Window| Window {
            machines: window
                .machines
                .iter()
                .filter(|machine| !self.machines.contains(machine))
                .cloned()
                .collect(),
            unavailability: window.unavailability,
        };
        let windows = state.maintenance.windows.iter().map(left);
        let windows = windows.filter(|window| !window.machines.is_empty()).collect();
        state.reschedule(windows, effects);
    }
}

/// The inverse offers of one allocation cycle. They take the next offer ids, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOffersMade {
    /// The framework and agent of each.
    #[serde(rename = "o")]
    pub offers: Vec<(FrameworkId, AgentId)>,
    /// The id of the first, as in [`OffersMade`](crate::offer::OffersMade); none in old events.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub first: Option<OfferId>,
    /// When unanswered inverse offers are rescinded and made again; never if absent.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

impl Apply for InverseOffersMade {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let mut by_framework: BTreeMap<FrameworkId, Vec<InverseOffer>> = BTreeMap::new();
        for (framework, agent) in &self.offers {
            let id = OfferId(state.cluster.offers);
            state.cluster.offers += 1;
            let key = (*agent, *framework);
            let before = state.maintenance.inverse.get(&key).copied().unwrap_or_default();
            if let Some(expired) = before.offer {
                state.maintenance.offers.remove(&expired);
                state.send(*framework, FrameworkMessage::InverseRescinded(expired), effects);
            }
            let inverse = Inverse { offer: Some(id), until: self.until, ..before };
            state.maintenance.inverse.insert(key, inverse);
            state.maintenance.offers.insert(id, key);
            let Some(unavailability) = state.announced_period(key) else { continue };
            let offer = InverseOffer { id, framework: *framework, agent: *agent, unavailability };
            by_framework.entry(*framework).or_default().push(offer);
        }
        for (framework, offers) in by_framework {
            state.send(framework, FrameworkMessage::InverseOffers(offers), effects);
        }
    }
}

/// A framework accepted or declined inverse offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOffersAnswered {
    /// The inverse offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferId>,
    /// Whether they were accepted.
    #[serde(rename = "a")]
    pub accepts: bool,
    /// When the next inverse offer may be made; immediately if absent.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

impl Apply for InverseOffersAnswered {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        for offer in &self.offers {
            let Some(key) = state.maintenance.offers.remove(offer) else { continue };
            if let Some(inverse) = state.maintenance.inverse.get_mut(&key) {
                inverse.offer = None;
                inverse.answer = Some((self.accepts, at));
                inverse.until = self.until;
            }
            if !self.accepts
                && let Some(consent) = state.maintenance.consents.get_mut(&key)
            {
                consent.refused_at.get_or_insert(at);
            }
        }
    }
}
