//! The plan of one run: a seed, the cluster's size and a list of actions.

mod action;
mod backups;
mod definition;
mod file;
mod generate;
mod platform;
mod project;
mod services;
mod sharing;

use serde::{Deserialize, Serialize};

pub use action::{Action, Flag, JobChange, ProjectChange, ServiceChange};
pub use backups::BackupChange;
pub use definition::{Definition, Kind, Release, Revision};
pub use file::{PlanError, STEPS_MAX};
pub use platform::Subject;

/// One run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The seed of everything that the plan leaves open: delays, scheduler behaviour and message loss.
    pub seed: u64,
    /// The size of the cluster.
    pub shape: Shape,
    /// The faults and operator actions.
    pub steps: Vec<Step>,
}

/// The size of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// Masters: 1, 3 or 5.
    pub masters: u8,
    /// Agents.
    pub agents: u8,
    /// Schedulers, with behaviour profiles assigned round-robin.
    pub schedulers: u8,
    /// Tasks that each scheduler must complete.
    pub tasks: u32,
}

/// One action, with its delay after the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The delay.
    pub after_ms: u64,
    /// The action.
    pub action: Action,
}

impl Plan {
    /// Returns the plan without the steps after `end_ms`.
    #[must_use]
    pub fn until(&self, end_ms: u64) -> Self {
        let mut at_ms = 0;
        let is_done = |step: &&Step| {
            at_ms += step.after_ms;
            at_ms <= end_ms
        };
        let steps = self.steps.iter().take_while(is_done).copied().collect();
        Self { steps, ..self.clone() }
    }
}
