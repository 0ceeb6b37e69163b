//! Capacity that is kept for work which cannot start yet.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Role, Time};

use super::needs::Amounts;

/// What orders waiting work before turns do. The greater one is first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Urgency {
    pub priority: i32,
    /// Whether a service gets back an instance that it had.
    pub is_replacement: bool,
}

/// Capacity that work of at most the same urgency may use only if that cannot delay the holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityHold {
    pub urgency: Urgency,
    pub role: Role,
    /// The resources of one task.
    pub amounts: Amounts,
    /// The number of tasks, for which the quota limits of `role` are held too.
    pub tasks: u32,
    /// The number of tasks on each agent. It is empty while the holder waits for a quota limit.
    pub agents: BTreeMap<AgentId, u32>,
    /// When the capacity is free at the latest. `None` if it depends on a task without a time limit.
    pub start: Option<Time>,
    /// Whether the holder is a service in its launch delay, and not in the queue.
    pub is_restart: bool,
    pub since: Time,
    /// When `agents` were chosen.
    pub moved_at: Time,
}

impl CapacityHold {
    /// Returns whether one quota can limit both the holder and a role.
    pub fn shares_quota(&self, role: &Role) -> bool {
        self.role.split('/').next() == role.split('/').next()
    }
}
