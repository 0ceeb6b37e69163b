//! What a run retains about all of its indexes: which have failed, and where each attempt ran.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::AgentId;

use super::indexes::Indexes;
use crate::template::is_default;

/// The number of consecutive indexes whose agents are stored together.
const BLOCK: u32 = 64;
/// The maximum number of blocks for attempts after the first. A full retry of a million indexes takes a quarter.
const RETRY_BLOCKS_MAX: usize = 65_536;

/// The results and agents of a run's indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trail {
    /// The indexes that failed and are not retried.
    #[serde(skip_serializing_if = "is_default")]
    pub failed: Indexes,
    /// The indexes that were to be launched again when the run ended.
    #[serde(skip_serializing_if = "is_default")]
    pub abandoned: Indexes,
    /// By block and attempt. A value is the number of an agent plus one, or zero for no such attempt.
    #[serde(skip_serializing_if = "is_default")]
    agents: OrdMap<(u32, u32), Arc<Vec<u32>>>,
}

impl Trail {
    /// Records the agent of an attempt.
    pub fn place(&mut self, index: u32, attempt: u32, agent: AgentId) {
        let (key, position) = ((index / BLOCK, attempt), (index % BLOCK) as usize);
        if attempt > 0 && self.agents.len() >= RETRY_BLOCKS_MAX && !self.agents.contains_key(&key) {
            return;
        }
        let block = Arc::make_mut(self.agents.entry(key).or_default());
        if block.len() <= position {
            block.resize(position + 1, 0);
        }
        block[position] = agent.0.saturating_add(1);
    }

    /// Iterates over the attempts of an index, with their agents.
    pub fn attempts_of(&self, index: u32) -> impl Iterator<Item = (u32, AgentId)> {
        let blocks = self.agents.range((index / BLOCK, 0)..=(index / BLOCK, u32::MAX));
        blocks.filter_map(move |((_, attempt), block)| {
            let agent = block.get((index % BLOCK) as usize)?.checked_sub(1)?;
            Some((*attempt, AgentId(agent)))
        })
    }
}
