//! Events that disconnect an agent, mark it unreachable or remove it.

use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::model::agent::lifecycle::{GoneAgent, Spared};
use crate::model::effect::{Directive, Effect, FrameworkMessage, OperatorMessage};
use crate::model::state::State;
use crate::types::connection::Connection;
use crate::types::deadline::Deadline;
use crate::types::feature_level::FeatureLevel;
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;
use crate::types::time::Time;

/// An agent disconnected. Its offers are rescinded and its tasks keep running. It becomes unreachable at `until` unless
/// it re-registers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentDisconnected {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// When the agent becomes unreachable.
    #[serde(rename = "u")]
    pub until: Time,
}

impl Apply for AgentDisconnected {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.agent_counts.scheduled += 1;
        state.connect_agent(self.id, Connection::Disconnected { until: self.until });
        state.rescind_agent(self.id, effects);
    }
}

/// An agent became unreachable. Separate events update its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentUnreachable {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// When the agent is pruned; never if absent.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// How many removal times to retain, including this one: the count of the rate limit, if there is one.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub counted: Option<u32>,
}

impl Apply for AgentUnreachable {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let until = self.until.unwrap_or(Time(u64::MAX));
        state.count_loss(self.id);
        if let Some(counted) = self.counted {
            state.note_removal(at, counted);
        }
        state.rescind_agent(self.id, effects);
        state.rescind_inverse_offers(self.id, effects);
        state.connect_agent(self.id, Connection::Disconnected { until });
        state.suspend_executors(self.id);
        state.suspend_lingering(self.id);
        state.alter_agent(self.id, |agent| agent.unreachable_since = Some(at));
        state.book.filters.clear_agent(self.id);
        state.suspend_operations(self.id, effects);
        state.broadcast(&FrameworkMessage::Failed { agent: self.id, executor: None }, effects);
    }
}

/// An agent left the cluster. Its id is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentUnregistered {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// Whether a new agent replaced it.
    #[serde(rename = "r", default, skip_serializing_if = "std::ops::Not::not")]
    pub replaced: bool,
}

impl Apply for AgentUnregistered {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        if self.replaced {
            state.agent_counts.replaced += 1;
        } else {
            state.agent_counts.unregistered += 1;
        }
        state.dismiss(self.id, effects);
        effects.push(Effect::Operators(OperatorMessage::AgentRemoved(self.id)));
    }
}

/// An unreachable or gone agent was pruned. Its id is never reused, so it is still rejected if it re-registers.
/// Reconciliation of its tasks returns `TASK_UNKNOWN`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentForgotten {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
}

impl Apply for AgentForgotten {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        if let Some(gone) = state.gone_agents.remove(&self.id) {
            state.deadlines.remove(&(gone.until, Deadline::AgentForgotten(self.id)));
            return;
        }
        let tasks = state.agents.get(&self.id).map(|agent| agent.tasks.clone());
        for key in tasks.into_iter().flatten() {
            let is_terminal = state.tasks.get(&key).is_none_or(|task| task.state.is_terminal());
            // A terminal task is retained until its update is acknowledged; an unreachable task is completed now.
            if !is_terminal {
                state.complete_task(&key);
            }
        }
        let executors: Vec<_> = state.executors_on(self.id).map(|it| it.key.clone()).collect();
        for key in executors {
            state.end_executor(&key);
        }
        state.drop_lingering(self.id);
        // Stored events of a lower level keep the operations, and must replay to the stored snapshots.
        if state.cluster.feature_level >= FeatureLevel::TYPED_LAUNCH {
            state.lose_operations(self.id, effects);
        }
        // Its offers, filters and connection were removed when it became unreachable.
        state.remove_agent_record(self.id);
    }
}

/// An agent was marked gone. Its reservations and volumes are removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentGone {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// When the record is pruned.
    #[serde(rename = "u")]
    pub until: Time,
}

impl Apply for AgentGone {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let hostname = state.agents.get(&self.id).map(|agent| agent.description.hostname.clone());
        let reason = Rejection::AgentGone(state.agent_text(self.id).into());
        state.direct(self.id, Directive::Leave { reason }, effects);
        state.agent_counts.gone += 1;
        state.dismiss(self.id, effects);
        let gone = GoneAgent { at, until: self.until, hostname: hostname.unwrap_or_default() };
        state.gone_agents.insert(self.id, gone);
        state.deadlines.insert((self.until, Deadline::AgentForgotten(self.id)));
    }
}

/// Marking these timed-out agents unreachable is deferred until `until`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentsSpared {
    /// The deferred agents.
    #[serde(rename = "a")]
    pub agents: Vec<AgentId>,
    /// When the limit is checked again.
    #[serde(rename = "u")]
    pub until: Time,
    /// The limit that applied.
    #[serde(rename = "w")]
    pub why: Spared,
}

impl Apply for AgentsSpared {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        for id in &self.agents {
            let known = state.agents.get(id).map(|agent| agent.connection);
            if matches!(known, Some(Connection::Awaited { .. })) {
                state.agent_counts.scheduled += 1;
            }
            state.rescind_agent(*id, effects);
            state.connect_agent(*id, Connection::Disconnected { until: self.until });
            if let Some(agent) = state.agent_mut(*id) {
                agent.spared = Some(self.why);
            }
        }
    }
}
