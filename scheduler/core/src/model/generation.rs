//! What the agents have reported about the copies of a volume.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

/// The [generations](task_preparation::volume) of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generations {
    /// The highest that an agent has reported, or that an accepted copy is about to get.
    pub newest: u64,
    /// When an agent first reported it.
    pub at: Time,
    /// The latest report of each agent that has had a copy.
    pub copies: BTreeMap<AgentId, u64>,
    /// Whether a transfer or an operator has chosen the owner's copy, which has not reported `newest` yet.
    pub is_accepted: bool,
}

impl Generations {
    /// Returns the generation that the owner's copy must have.
    pub fn required(&self) -> u64 {
        if self.is_accepted { 0 } else { self.newest }
    }

    /// Returns the generation that the owner's copy gets next.
    pub fn next(&self) -> u64 {
        self.newest.saturating_add((!self.is_accepted).into())
    }

    /// Returns the generation of an agent's copy, if that is too old to be the owner's.
    pub fn outdated_on(&self, agent: AgentId) -> Option<u64> {
        self.copies.get(&agent).copied().filter(|generation| *generation < self.required())
    }

    pub(crate) fn report(&mut self, agent: AgentId, generation: u64, at: Time) {
        self.copies.insert(agent, generation);
        if generation >= self.next() {
            (self.newest, self.at, self.is_accepted) = (generation, at, false);
        }
    }

    /// Skips one generation, which a host that is cut off may have written without reporting it.
    pub(crate) fn accept(&mut self) {
        (self.newest, self.is_accepted) = (self.newest.saturating_add(2), true);
    }
}
