//! Capability sets as bit masks: bit n is the capability with v1 number n.

use serde::{Deserialize, Serialize};

/// The capabilities of a framework or agent. Numbers above 63 are dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(pub u64);

impl Capabilities {
    /// Returns the set with one more capability, given by its v1 number.
    #[must_use]
    pub fn with(self, number: i32) -> Self {
        match u32::try_from(number) {
            Ok(bit @ 0..64) => Self(self.0 | 1 << bit),
            _ => self,
        }
    }

    /// Returns whether the set contains the capability with this v1 number.
    pub fn has(self, number: i32) -> bool {
        u32::try_from(number).is_ok_and(|bit| bit < 64 && self.0 & (1 << bit) != 0)
    }
}

/// The v1 `AgentInfo.Capability.Type` numbers that the state machine uses.
pub mod agent {
    /// Supports reservations for hierarchical roles.
    pub const HIERARCHICAL_ROLE: i32 = 2;
    /// Supports refined reservations.
    pub const RESERVATION_REFINEMENT: i32 = 3;
    /// Supports growing and shrinking volumes.
    pub const RESIZE_VOLUME: i32 = 5;
    /// Confirms operations that have an id.
    pub const AGENT_OPERATION_FEEDBACK: i32 = 6;
    /// Supports draining.
    pub const AGENT_DRAINING: i32 = 7;
    /// Supports task resource limits above the request.
    pub const TASK_RESOURCE_LIMITS: i32 = 8;
    /// Keeps its id and tasks at another address. It has no v1 number: the master grants it to a node at its recorded address.
    pub const RELOCATES: i32 = 63;
}

/// The v1 `FrameworkInfo.Capability.Type` numbers that the state machine uses.
pub mod framework {
    /// Accepts revocable resources.
    pub const REVOCABLE_RESOURCES: i32 = 1;
    /// Handles `TASK_KILLING`.
    pub const TASK_KILLING_STATE: i32 = 2;
    /// Accepts offers of agents with GPUs.
    pub const GPU_RESOURCES: i32 = 3;
    /// Accepts shared volumes.
    pub const SHARED_RESOURCES: i32 = 4;
    /// Handles the specific task states that replace `TASK_LOST`.
    pub const PARTITION_AWARE: i32 = 5;
    /// Subscribes to a list of roles.
    pub const MULTI_ROLE: i32 = 6;
    /// Supports refined reservations.
    pub const RESERVATION_REFINEMENT: i32 = 7;
    /// Accepts offers from remote regions.
    pub const REGION_AWARE: i32 = 8;
    /// Stops its own tasks on a draining agent. It has no v1 number, and only the built-in scheduler has it.
    pub const EVACUATES_TASKS: i32 = 63;
}
