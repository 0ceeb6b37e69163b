//! The replicated cluster state. Only applying an event changes it.

mod agents;
mod consents;
mod frameworks;
pub(crate) mod history;
mod ledger;
mod lingering;
mod maintenance;
mod operations;
pub(crate) mod quota;
pub(crate) mod shares;
mod tasks;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};

use super::agent::Agent;
use super::calls::CallRemembered;
use super::cluster::Cluster;
use super::framework::{CompletedFramework, Framework};
use super::maintenance::Maintenance;
use super::offer::Offer;
use super::operation::Followed;
use super::quota::Quota;
use super::task::{Executor, Task};
use crate::model::agent::counters::AgentCounts;
use crate::model::agent::lifecycle::GoneAgent;
use crate::model::allocation::state::AllocatorState;
use crate::types::deadline::Deadline;
use crate::types::id::{
    AgentId, ExecutorKey, FrameworkId, NamedAgent, OfferId, OperationKey, Role, TaskKey,
};
use crate::types::status::{Reason, Source, TaskState};
use crate::types::time::Time;

/// The whole replicated state. Clones share structure, so a view, snapshot or working copy costs only a few reference
/// counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The cluster's identity, leader and id counters.
    #[serde(rename = "c")]
    pub cluster: Cluster,
    /// Registered agents, unreachable ones included.
    #[serde(rename = "a")]
    pub agents: OrdMap<AgentId, Arc<Agent>>,
    /// An index of the agents by their [first process](Agent::first_process).
    #[serde(rename = "ap", default, skip_serializing_if = "OrdMap::is_empty")]
    pub agent_processes: OrdMap<Arc<str>, AgentId>,
    /// The wire ids that are not `<cluster>-S<number>`, including those of removed agents.
    #[serde(rename = "an", default, skip_serializing_if = "OrdMap::is_empty")]
    pub agent_names: OrdMap<AgentId, Arc<str>>,
    /// The reverse of `agent_names`.
    #[serde(rename = "ai", default, skip_serializing_if = "OrdMap::is_empty")]
    pub agent_ids: OrdMap<Arc<str>, AgentId>,
    /// Agents marked gone, until they are pruned.
    #[serde(rename = "ag", default, skip_serializing_if = "OrdMap::is_empty")]
    pub gone_agents: OrdMap<AgentId, GoneAgent>,
    /// Draining agents that have become empty. Non-empty only during a decision, which ends by marking them drained.
    #[serde(rename = "ae", default, skip_serializing_if = "OrdSet::is_empty")]
    pub emptied: OrdSet<AgentId>,
    /// The maintenance schedule and inverse offers.
    #[serde(rename = "ma", default, skip_serializing_if = "Maintenance::is_empty")]
    pub maintenance: Maintenance,
    /// Recent idempotent operator calls, oldest first.
    #[serde(rename = "k", default, skip_serializing_if = "Vector::is_empty")]
    pub calls: Vector<CallRemembered>,
    /// Frameworks that have not been removed.
    #[serde(rename = "f")]
    pub frameworks: OrdMap<FrameworkId, Arc<Framework>>,
    /// The wire ids of all frameworks, including removed ones.
    #[serde(rename = "w")]
    pub framework_ids: OrdMap<Arc<str>, FrameworkId>,
    /// Removed frameworks, oldest first, limited by the retention settings.
    #[serde(rename = "z")]
    pub completed_frameworks: Vector<Arc<CompletedFramework>>,
    /// Active tasks, and terminal tasks with an unacknowledged update.
    #[serde(rename = "t")]
    pub tasks: OrdMap<TaskKey, Arc<Task>>,
    /// Custom executors.
    #[serde(rename = "e")]
    pub executors: OrdMap<ExecutorKey, Arc<Executor>>,
    /// Operations with an id, until their terminal status is acknowledged.
    #[serde(rename = "p", default)]
    pub operations: OrdMap<OperationKey, Arc<Followed>>,
    /// Outstanding offers.
    #[serde(rename = "o")]
    pub offers: OrdMap<OfferId, Arc<Offer>>,
    /// Explicitly set role weights, in thousandths.
    #[serde(rename = "g")]
    pub weights: OrdMap<Role, u64>,
    /// The roles' quotas.
    #[serde(rename = "q", default, skip_serializing_if = "OrdMap::is_empty")]
    pub quotas: OrdMap<Role, Quota>,
    /// The allocator's state: allocations, sums and offer filters.
    #[serde(rename = "l")]
    pub book: AllocatorState,
    /// Pending timeouts in time order: an index of the deadlines of agents, frameworks and offers.
    #[serde(rename = "d")]
    pub deadlines: OrdSet<(Time, Deadline)>,
    /// The number of tasks by terminal state, source and reason, since the cluster was created.
    #[serde(rename = "n")]
    pub ended: OrdMap<(TaskState, Source, Option<Reason>), u64>,
    /// Agent lifecycle counters.
    #[serde(rename = "ac", default, skip_serializing_if = "AgentCounts::is_empty")]
    pub agent_counts: AgentCounts,
}

impl State {
    /// Returns an agent's wire id.
    pub fn agent_text(&self, agent: AgentId) -> String {
        match self.agent_names.get(&agent) {
            Some(name) => name.to_string(),
            None => format!("{}-S{}", self.cluster.id, agent.0),
        }
    }

    /// Parses an agent's wire id. The agent need not exist. Returns none if this cluster cannot have assigned the id.
    pub fn parse_agent(&self, text: &str) -> Option<AgentId> {
        if let Some(agent) = self.agent_ids.get(text) {
            return Some(*agent);
        }
        let agent = AgentId(self.number(text, "-S")?.parse().ok()?);
        (!self.agent_names.contains_key(&agent)).then_some(agent)
    }

    /// Finds an agent by its wire id, or by a suffix such as `S3` that only one agent has.
    pub fn find_agent(&self, text: &str) -> Option<AgentId> {
        self.parse_agent(text).or_else(|| {
            let suffix = format!("-{text}");
            let named = self.agent_names.iter().filter(|(_, name)| name.ends_with(&suffix));
            let unnamed = self.parse_agent(&format!("{}{suffix}", self.cluster.id));
            let mut found: Vec<_> = named.map(|(id, _)| *id).chain(unnamed).collect();
            if found.len() > 1 {
                found.dedup();
                found.retain(|id| self.agents.contains_key(id));
            }
            found.pop().filter(|_| found.is_empty())
        })
    }

    /// Parses an agent id given by a framework.
    pub fn named_agent(&self, text: &str) -> NamedAgent {
        match self.parse_agent(text) {
            Some(agent) => NamedAgent::Ours(agent),
            None => NamedAgent::Stranger(text.into()),
        }
    }

    /// Returns an offer's wire id.
    pub fn offer_text(&self, offer: OfferId) -> String {
        format!("{}-O{}", self.cluster.id, offer.0)
    }

    /// Parses an offer's wire id. The offer need not exist.
    pub fn parse_offer(&self, text: &str) -> Option<OfferId> {
        self.number(text, "-O")?.parse().ok().map(OfferId)
    }

    fn number<'a>(&self, text: &'a str, separator: &str) -> Option<&'a str> {
        let number = text.strip_prefix(&*self.cluster.id)?.strip_prefix(separator)?;
        number.bytes().all(|byte| byte.is_ascii_digit()).then_some(number)
    }

    /// Rebuilds the derived indexes that snapshots omit.
    pub(crate) fn complete(&mut self) {
        self.book.roster = self.frameworks.values().map(|framework| &**framework).collect();
        for agent in self.agents.values().filter(|agent| agent.counts()) {
            self.book.mark(agent.id, &agent.total);
        }
    }
}
