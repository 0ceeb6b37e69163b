//! What the journal records about the choice of agents.

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

use super::id::Uuid;

/// A reason for which an agent was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Criterion {
    Data,
    Required,
    Move,
    Failures,
    Links,
    Memory,
    Preference,
    Spread,
    Maintenance,
    Prepared,
    Gang,
    Gpus,
    Fit,
    Load,
    Tie,
    Only,
}

impl Criterion {
    /// Completes the sentence "The host was chosen because".
    pub fn describe(self) -> &'static str {
        match self {
            Self::Data => "it has the volumes or the stopped container",
            Self::Required => "the service needs an instance on this very host",
            Self::Move => "a replica moved there to restore the spread",
            Self::Failures => "the workload had recently failed on another host",
            Self::Links => "another host had broken network links",
            Self::Memory => "another host was short of memory",
            Self::Preference => "its group under the spread preference had fewer replicas",
            Self::Spread => "it had fewer replicas than another host",
            Self::Maintenance => "another host had a maintenance window ahead",
            Self::Prepared => "it had already pulled the image",
            Self::Gang => "it could take more of the gang",
            Self::Gpus => "it left fewer GPUs unused",
            Self::Fit => "it was a tighter fit, which keeps other hosts free for large tasks",
            Self::Load => "it was less busy than an otherwise equal host",
            Self::Tie => "no other host on offer was better",
            Self::Only => "it was the only suitable host on offer",
        }
    }
}

/// The replacement of a stateless instance on an agent that improves the spread of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The instance that stops once its successor is healthy.
    pub instance: Uuid,
    pub to: AgentId,
    pub since: Time,
}
