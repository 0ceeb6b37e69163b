//! Scheduler behavior profiles and their framework descriptions.

use protocol::v1::FrameworkInfo;
use protocol::v1::framework_info::Capability;
use statemachine::framework::Description;
use statemachine::framework_capability;

use crate::environment::Environment;

/// A scheduler's behaviour profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    /// Uses as much of every offer as it can.
    Greedy,
    /// Declines half of the offers, with filters.
    Picky,
    /// Ignores half of the offers and updates.
    Silent,
    /// Its process dies every few seconds.
    Crashing,
    /// Sends every call twice.
    Duplicating,
    /// Reserves resources for its tasks, creates a volume on them, and finally releases both.
    Stateful,
    /// Launches long-running tasks, and kills them.
    Serving,
}

impl Behavior {
    /// Assigns profiles round-robin.
    pub fn of(number: u8) -> Self {
        match number % 7 {
            0 => Self::Greedy,
            1 => Self::Picky,
            2 => Self::Duplicating,
            3 => Self::Crashing,
            4 => Self::Silent,
            5 => Self::Stateful,
            _ => Self::Serving,
        }
    }
}

/// Builds a scheduler's framework description.
pub(super) fn description(number: u8, env: &mut Environment) -> Description {
    let roles: &[&str] = match (Behavior::of(number), number % 3) {
        (Behavior::Stateful, _) => &[super::stateful::ROLE],
        (_, 0) => &["*"],
        (_, 1) => &["eng/web", "eng/batch"],
        _ => &["ops"],
    };
    let mut capabilities = vec![framework_capability::MULTI_ROLE];
    if env.rng.chance(700) {
        capabilities.push(framework_capability::PARTITION_AWARE);
    }
    if env.rng.chance(500) {
        capabilities.push(framework_capability::REVOCABLE_RESOURCES);
    }
    master::testing::wire::framework(&FrameworkInfo {
        user: "nobody".into(),
        roles: roles.iter().map(ToString::to_string).collect(),
        capabilities: capabilities.into_iter().map(|it| Capability { r#type: Some(it) }).collect(),
        checkpoint: Some(true),
        failover_timeout: env.rng.pick(&[0.0, 4.0, 60.0, 3_600.0]).copied(),
        ..FrameworkInfo::default()
    })
}
