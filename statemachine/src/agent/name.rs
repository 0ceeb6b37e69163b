//! Agent ids that cannot be derived from the agent's number: ids with an epoch tag, and adopted ids.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::event::Apply;
use crate::id::AgentId;
use crate::state::State;
use crate::time::Time;

/// The agent that registers next has a wire id other than `<cluster>-S<number>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentNamed {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The agent's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
}

impl Apply for AgentNamed {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.agent_names.insert(self.id, self.wire_id.clone());
        state.agent_ids.insert(self.wire_id.clone(), self.id);
    }
}
