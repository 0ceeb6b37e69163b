//! The kinds of operations, each with its request and its stage.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::AgentId;

use super::removal::Removal;
use super::restore::{ProjectCopy, Restore};
use super::retirement::{Discarded, Retirement};
use crate::model::id::Path;
use crate::template::is_default;

/// What an operation does, and how far it has come. Each variant has one driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    Drain(Drain),
    Backup(Backup),
    Removal(Box<Removal>),
    Restore(Restore),
    Copy(Box<ProjectCopy>),
    Retirement(Retirement),
}

/// Moves the volumes of an agent away, one unit at a time, and then drains the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub agent: AgentId,
    pub options: DrainOptions,
    /// Whether the agent was deactivated before, so that it stays so after a cancellation.
    pub was_deactivated: bool,
    /// The users of its volumes that had all their instances at the start. Each move waits for them.
    pub serving: BTreeSet<Path>,
    pub stage: DrainStage,
    #[serde(default, skip_serializing_if = "is_default")]
    pub discarded: Discarded,
    /// The number of times that it has requested the inspection of the agent's containers before its next step.
    #[serde(default, skip_serializing_if = "is_default")]
    pub inspections: u32,
}

/// What an operator can choose for a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainOptions {
    /// Whether volumes stay, and the services that cannot run elsewhere are stopped.
    pub stops_services: bool,
    /// Whether the volume of another framework, which cannot move, rejects the drain.
    pub leaves_no_volume: bool,
    /// The limit of the wait for replacements and jobs, and of each task's grace period.
    pub max_grace_ns: Option<u64>,
    pub mark_gone: bool,
}

/// How far a drain has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainStage {
    Starting,
    /// The transfer with this number moves one unit.
    Moving(u64),
    /// The services of the unit that has moved are starting.
    Recovering,
    /// The agent is draining.
    Draining,
}

/// Backs up the volumes under a path. The empty path includes the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub path: Arc<str>,
    pub is_requested: bool,
}

impl Drain {
    /// Returns a drain in its first stage.
    pub fn new(agent: AgentId, options: DrainOptions) -> Self {
        let (serving, stage) = (BTreeSet::new(), DrainStage::Starting);
        let discarded = Discarded::default();
        Self { agent, options, was_deactivated: false, serving, stage, discarded, inspections: 0 }
    }
}

impl Backup {
    /// Returns a backup in its first stage.
    pub fn new(path: Arc<str>) -> Self {
        Self { path, is_requested: false }
    }
}
