//! Scheduler behavior profiles and their framework descriptions.

use std::collections::BTreeMap;

use bytes::Bytes;
use statemachine::framework::Description;
use statemachine::{Capabilities, Role, framework_capability};

use crate::nature::Nature;

/// What kind of scheduler it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    /// Takes every offer whole.
    Greedy,
    /// Declines half of the offers, with filters.
    Picky,
    /// Leaves offers and updates unanswered half of the time.
    Silent,
    /// Its process dies every few seconds.
    Crashing,
    /// Sends every call twice.
    Duplicating,
    /// Reserves what its tasks need, puts a volume on it, and gives both back in the end.
    Keeping,
    /// Launches tasks that do not end by themselves, and kills them.
    Serving,
}

impl Habit {
    /// Habits in turn.
    pub fn of(number: u8) -> Self {
        match number % 7 {
            0 => Self::Greedy,
            1 => Self::Picky,
            2 => Self::Duplicating,
            3 => Self::Crashing,
            4 => Self::Silent,
            5 => Self::Keeping,
            _ => Self::Serving,
        }
    }
}

/// What a scheduler says of itself.
pub(super) fn description(number: u8, nature: &mut Nature) -> Description {
    let roles: &[&str] = match (Habit::of(number), number % 3) {
        (Habit::Keeping, _) => &[super::keep::ROLE],
        (_, 0) => &["*"],
        (_, 1) => &["eng/web", "eng/batch"],
        _ => &["ops"],
    };
    let mut capabilities = Capabilities::default().with(framework_capability::MULTI_ROLE);
    if nature.dice.chance(700) {
        capabilities = capabilities.with(framework_capability::PARTITION_AWARE);
    }
    if nature.dice.chance(500) {
        capabilities = capabilities.with(framework_capability::REVOCABLE_RESOURCES);
    }
    let timeouts_ms = [0, 4_000, 60_000, 3_600_000];
    Description {
        principal: None,
        user: "nobody".into(),
        roles: roles.iter().map(|role| Role::from(*role)).collect(),
        capabilities,
        checkpoint: true,
        minimums: BTreeMap::new(),
        failover_timeout_ms: nature.dice.pick(&timeouts_ms).copied().unwrap_or_default(),
        payload: Bytes::new(),
    }
}
