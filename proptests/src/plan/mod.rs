//! The plan of one run: a seed, the cluster's size and a list of actions.

mod action;
mod draw;
mod file;

use serde::{Deserialize, Serialize};

pub use action::Action;
pub use file::{PlanError, STEPS_MAX};

/// One run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Seed of everything that the plan does not say: delays, habits, losses.
    pub seed: u64,
    /// How many of each.
    pub shape: Shape,
    /// What is done to them.
    pub steps: Vec<Step>,
}

/// How big the cluster is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// Masters: 1, 3 or 5.
    pub masters: u8,
    /// Agents.
    pub agents: u8,
    /// Schedulers, of habits in turn.
    pub schedulers: u8,
    /// Tasks that each scheduler must complete.
    pub tasks: u32,
}

/// One action, some time after the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// How long after.
    pub after_ms: u64,
    /// What.
    pub action: Action,
}

impl Plan {
    /// What of it is done by then.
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
