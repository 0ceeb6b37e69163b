//! Capacity that is kept for work which cannot start yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::allocator::Exclusions;
use statemachine::resources::{Name, Scalar};
use statemachine::{AgentId, FrameworkId, Role, Time};

use super::needs::Amounts;
use crate::template::is_default;

/// What orders a role's waiting work before the resources in use do. The greater one is first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Urgency {
    pub priority: i32,
    /// Whether a service gets back an instance that it had.
    pub is_replacement: bool,
}

/// Capacity that the work which it binds may use only if that cannot delay the holder.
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
    /// The roles that have had a larger share than `role`. It binds their services, jobs and frameworks, and includes
    /// `role` if it binds that role's other frameworks. With `None`, as for a restart, it binds
    /// the services and jobs of all roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound: Option<Arc<BTreeSet<Role>>>,
    /// The number of host ports of one task. An offer would otherwise contain all that an agent has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ports: u32,
}

impl CapacityHold {
    /// Adds the capacity to the allocator's input.
    pub(super) fn withhold(&self, framework: FrameworkId, exclusions: &mut Exclusions) {
        let Some(bound) = &self.bound else { return };
        for (agent, tasks) in &self.agents {
            let ports = Scalar(i64::from(tasks.saturating_mul(self.ports)) * 1000);
            let amounts = Amounts::default().plus((*tasks).into(), self.amounts).named();
            let amounts = amounts.chain([(Name::Ports, ports)]).collect();
            exclusions.hold(*agent, (framework, self.role.clone()), amounts, bound.clone());
        }
    }

    /// Returns whether one quota can limit both the holder and a role.
    pub fn shares_quota(&self, role: &Role) -> bool {
        self.role.split('/').next() == role.split('/').next()
    }
}
