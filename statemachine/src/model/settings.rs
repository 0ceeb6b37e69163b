//! The master flags that affect decisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::agent::Agent;
use super::quota::Amounts;
use crate::types::id::Role;
use crate::types::resources::{Name, Scalar};
use crate::types::time::Time;

/// The leader's flags that decisions depend on. Events store their results (such as a deadline) instead of the flags,
/// so masters may have different values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderSettings {
    /// How long an agent has to re-register after a leader change before it is marked unreachable. It also bounds the
    /// time after a disconnection; see [`Self::agent_ping_timeout_ms`].
    pub agent_reregister_timeout_ms: u64,
    /// After a leader change, a framework that has not resubscribed within this time loses its offers. Mesos drops all
    /// offers in a failover.
    pub framework_reconnect_timeout_ms: u64,
    /// The minimum time that a framework has to resubscribe after a leader change, regardless of its failover timeout.
    /// Mesos never removes such a framework.
    pub framework_failover_minimum_ms: u64,
    /// How long until an offer is rescinded; none disables the timeout.
    pub offer_timeout_ms: Option<u64>,
    /// The allocation interval, which is also the minimum duration of an offer filter.
    pub allocation_interval_ms: u64,
    /// Whether frameworks may subscribe with the user `root`.
    pub root_submissions: bool,
    /// The roles besides `*` that frameworks may subscribe to. `None` allows every role.
    pub roles: Option<BTreeSet<Role>>,
    /// The lowercase hostnames of the agents that may be offered. `None` allows every agent.
    pub whitelist: Option<Arc<BTreeSet<String>>>,
    /// The minimum allocatable resources. An offer must meet any one alternative; an empty list allows any offer.
    pub offer_minimums: Vec<Amounts>,
    /// The order of roles.
    pub role_sorter: Sorter,
    /// The order of frameworks within a role.
    pub framework_sorter: Sorter,
    /// Whether agents with GPUs are offered only to frameworks with `GPU_RESOURCES`.
    pub filter_gpu_resources: bool,
    /// Resources excluded from fair sharing.
    pub unshared: Vec<Name>,
    /// The masters' region. Agents in other regions are offered only to `REGION_AWARE` frameworks.
    pub region: Option<Arc<str>>,
    /// Initial role weights in thousandths, used if the cluster has none.
    pub weights: Vec<(Role, u64)>,
    /// How long an unreachable or gone agent is retained.
    pub agent_memory_ms: u64,
    /// The maximum number of retained unreachable agents, and separately of gone agents.
    pub agents_remembered: u32,
    /// The rate limit for marking agents unreachable; none for no limit.
    pub removal_limit: Option<RemovalLimit>,
    /// The share of agents, in thousandths, that may be marked unreachable for not re-registering after a leader
    /// change. If more are missing, none is marked.
    pub recovery_removal_permille: u32,
    /// How much history the state retains.
    pub retention: Retention,
    /// The total of an agent's ping timeouts. An agent whose stream closes is marked unreachable after this time, or
    /// after the re-registration timeout if that is shorter. With `None`, only the latter applies.
    pub agent_ping_timeout_ms: Option<u64>,
    /// The latest time at which Apache Mesos agents and frameworks could not discover this leader. The timeouts of those
    /// that were disconnected then count from that time.
    pub undiscoverable_at: Option<Time>,
    /// When the journal last resumed from a backup. An agent that has been absent since then may have volumes that the
    /// journal lacks, so it is not pruned by age.
    pub restored_at: Option<Time>,
}

/// An allocation order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sorter {
    /// The smallest weighted dominant share comes first (DRF).
    #[default]
    Drf,
    /// Random order, with probability proportional to weight.
    Random,
}

impl LeaderSettings {
    /// Returns whether `--whitelist` allows offers of this agent.
    pub fn is_whitelisted(&self, agent: &Agent) -> bool {
        self.whitelist
            .as_ref()
            .is_none_or(|hosts| hosts.contains(&agent.description.hostname.to_ascii_lowercase()))
    }

    /// Returns whether either sorter is random.
    pub fn draws(&self) -> bool {
        [self.role_sorter, self.framework_sorter].contains(&Sorter::Random)
    }
}

/// A rate limit for marking agents unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalLimit {
    /// The number of agents per period, at least one.
    pub count: u32,
    /// The period.
    pub per_ms: u64,
}

/// How many completed tasks and frameworks the state retains; the journal has all of them. It is recorded at each
/// leader change, so that all replicas prune identically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The maximum number of completed frameworks.
    #[serde(rename = "f")]
    pub completed_frameworks: u32,
    /// The maximum number of completed tasks per framework.
    #[serde(rename = "t")]
    pub completed_tasks_per_framework: u32,
    /// The maximum age of a completed task; unlimited if absent.
    #[serde(rename = "a", default, skip_serializing_if = "Option::is_none")]
    pub completed_task_age_ms: Option<u64>,
    /// The maximum age of a completed framework; unlimited if absent.
    #[serde(rename = "g", default, skip_serializing_if = "Option::is_none")]
    pub completed_framework_age_ms: Option<u64>,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            completed_frameworks: 50,
            completed_tasks_per_framework: 1000,
            completed_task_age_ms: None,
            completed_framework_age_ms: None,
        }
    }
}

impl Default for LeaderSettings {
    fn default() -> Self {
        Self {
            agent_reregister_timeout_ms: 600_000,
            framework_reconnect_timeout_ms: 30_000,
            framework_failover_minimum_ms: 600_000,
            offer_timeout_ms: None,
            allocation_interval_ms: 1000,
            root_submissions: true,
            roles: None,
            whitelist: None,
            offer_minimums: vec![
                [(Name::Cpus, Scalar(10))].into(),
                [(Name::Mem, Scalar(32_000))].into(),
            ],
            role_sorter: Sorter::Drf,
            framework_sorter: Sorter::Drf,
            filter_gpu_resources: true,
            unshared: Vec::new(),
            region: None,
            weights: Vec::new(),
            agent_memory_ms: 14 * 24 * 3_600_000,
            agents_remembered: 102_400,
            removal_limit: None,
            recovery_removal_permille: 1000,
            retention: Retention::default(),
            agent_ping_timeout_ms: None,
            undiscoverable_at: None,
            restored_at: None,
        }
    }
}
