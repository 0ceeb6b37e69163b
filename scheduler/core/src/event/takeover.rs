//! Applies the switches between Apache Mesos and these masters.

use statemachine::Time;

use crate::model::{ImportedAgents, State, Takeover};

impl State {
    pub(super) fn take_over(&mut self, at: Time, agents: &ImportedAgents) {
        self.takeover = Some(Takeover { is_handed_back: false, at, agents: agents.clone() });
    }

    /// Drops the imported marks, because Mesos may change them before the next switch.
    pub(super) fn hand_back(&mut self, at: Time) {
        let agents = ImportedAgents::default();
        self.takeover = Some(Takeover { is_handed_back: true, at, agents });
    }
}
