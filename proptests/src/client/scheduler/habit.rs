//! Scheduler behavior profiles and their framework descriptions.

use protocol::v1::FrameworkInfo;
use protocol::v1::framework_info::Capability;
use statemachine::framework::Description;
use statemachine::framework_capability;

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
    let mut capabilities = vec![framework_capability::MULTI_ROLE];
    if nature.dice.chance(700) {
        capabilities.push(framework_capability::PARTITION_AWARE);
    }
    if nature.dice.chance(500) {
        capabilities.push(framework_capability::REVOCABLE_RESOURCES);
    }
    master::testing::wire::framework(&FrameworkInfo {
        user: "nobody".into(),
        roles: roles.iter().map(ToString::to_string).collect(),
        capabilities: capabilities.into_iter().map(|it| Capability { r#type: Some(it) }).collect(),
        checkpoint: Some(true),
        failover_timeout: nature.dice.pick(&[0.0, 4.0, 60.0, 3_600.0]).copied(),
        ..FrameworkInfo::default()
    })
}
