//! What a run retains about all of its indexes: which have failed, and where each attempt ran.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::AgentId;
use task_slots::Usage;

use super::indexes::Indexes;
use super::usage::UsageTotals;
use crate::template::is_default;

/// The number of consecutive indexes whose agents are stored together.
const BLOCK: u32 = 64;
/// The maximum number of blocks for attempts after the first. A full retry of a million indexes takes a quarter.
const RETRY_BLOCKS_MAX: usize = 65_536;
/// The maximum number of blocks of measurements, which is enough for 10,000 indexes.
const MEASURED_BLOCKS_MAX: usize = 160;

/// The exit code and usage of an attempt.
type Measurement = (Option<u8>, Usage);
type Measurements = Arc<Vec<Option<Measurement>>>;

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
    /// By block and attempt.
    #[serde(skip_serializing_if = "is_default")]
    measurements: OrdMap<(u32, u32), Measurements>,
    #[serde(skip_serializing_if = "is_default")]
    pub usage: UsageTotals,
    /// The number of the failed indexes that were only queued in a lost task slot.
    #[serde(skip_serializing_if = "is_default")]
    pub in_doubt: u32,
}

impl Trail {
    /// Counts the usage of an attempt, and retains its numbers within the limit.
    pub(crate) fn measure(&mut self, index: u32, attempt: u32, measurement: Measurement) {
        self.usage.add(measurement.1);
        let (key, position) = ((index / BLOCK, attempt), (index % BLOCK) as usize);
        if self.measurements.len() < MEASURED_BLOCKS_MAX || self.measurements.contains_key(&key) {
            let block = Arc::make_mut(self.measurements.entry(key).or_default());
            block.resize(block.len().max(position + 1), None);
            block[position] = Some(measurement);
        }
    }

    /// Returns the exit code and usage of an attempt.
    pub fn measurement(&self, index: u32, attempt: u32) -> Option<(Option<u8>, Usage)> {
        *self.measurements.get(&(index / BLOCK, attempt))?.get((index % BLOCK) as usize)?
    }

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

    /// Iterates over the agent of each attempt.
    pub(crate) fn agents(&self) -> impl Iterator<Item = AgentId> {
        self.agents
            .values()
            .flat_map(|block| block.iter())
            .filter_map(|number| number.checked_sub(1))
            .map(AgentId)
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
