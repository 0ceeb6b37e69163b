//! Cluster-wide events: elections, feature levels, epochs, weights, quotas and retention.

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use super::apply::Apply;
use crate::model::calls::{CALLS_MAX, CallRemembered};
use crate::model::cluster::{EPOCHS_MAX, EpochStarted};
use crate::model::effect::Effect;
use crate::model::quota::Quota;
use crate::model::settings::Retention;
use crate::model::state::State;
use crate::model::state::history::completion_time;
use crate::model::state::quota::change;
use crate::model::task::Task;
use crate::types::connection::Connection;
use crate::types::feature_level::FeatureLevel;
use crate::types::id::{FrameworkId, Role};
use crate::types::time::Time;

/// A master became leader. Frameworks and agents that were connected to the previous leader are awaited. All other
/// deadlines are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderElected {
    /// The leader's Raft term.
    #[serde(rename = "t")]
    pub term: u64,
    /// The leader's Raft node id.
    #[serde(rename = "l")]
    pub leader: u64,
    /// The cluster's id.
    #[serde(rename = "i")]
    pub cluster: Arc<str>,
    /// The deadline for frameworks to resubscribe.
    #[serde(rename = "f")]
    pub frameworks_until: Time,
    /// The deadline for agents to re-register.
    #[serde(rename = "a")]
    pub agents_until: Time,
    /// The retention of completed tasks and frameworks.
    #[serde(rename = "r")]
    pub retention: Retention,
    /// Initial role weights in thousandths, if none had been set.
    #[serde(rename = "w", default, skip_serializing_if = "Vec::is_empty")]
    pub weights: Vec<(Role, u64)>,
    /// The host:port that clients are redirected to, if it differs from the leader's quorum address.
    #[serde(rename = "h", default, skip_serializing_if = "Option::is_none")]
    pub public: Option<Arc<str>>,
}

impl Apply for LeaderElected {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        state.cluster.id = self.cluster.clone();
        state.cluster.term = self.term;
        state.cluster.leader = self.leader;
        state.cluster.public.clone_from(&self.public);
        state.cluster.elected_at = at;
        state.cluster.retention = self.retention;
        state.schedule_pruning(at);
        state.weights.extend(self.weights.iter().cloned());
        let frameworks: Vec<_> = state
            .frameworks
            .values()
            .filter(|framework| framework.connection.is_connected())
            .map(|framework| framework.id)
            .collect();
        for framework in frameworks {
            let until = self.frameworks_until;
            state.connect_framework(framework, Connection::Awaited { until });
        }
        let agents: Vec<_> = state
            .agents
            .values()
            .filter(|agent| agent.connection.is_connected())
            .map(|agent| agent.id)
            .collect();
        for agent in agents {
            let until = self.agents_until;
            state.connect_agent(agent, Connection::Awaited { until });
        }
    }
}

/// Role weights changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightsUpdated {
    /// Roles and their weights in thousandths.
    #[serde(rename = "w")]
    pub weights: Vec<(Role, u64)>,
}

impl Apply for WeightsUpdated {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.weights.extend(self.weights.iter().cloned());
        state.book.turns.clear();
    }
}

impl Apply for EpochStarted {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        let cluster = &mut state.cluster;
        cluster.events = cluster.events.max(self.first);
        cluster.offers = cluster.offers.max(self.first.0);
        cluster.epochs.push_back((at, *self));
        if cluster.epochs.len() > EPOCHS_MAX {
            cluster.epochs.pop_front();
        }
    }
}

/// The feature level was raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelRaised {
    /// The new level.
    #[serde(rename = "l")]
    pub level: FeatureLevel,
}

impl Apply for FeatureLevelRaised {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.cluster.feature_level = self.level;
    }
}

/// Tasks and frameworks that completed by the given times were pruned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryForgotten {
    /// The cutoff for completed tasks.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub tasks_before: Option<Time>,
    /// The cutoff for completed frameworks and their tasks. Their ids are still rejected.
    #[serde(rename = "f", default, skip_serializing_if = "Option::is_none")]
    pub frameworks_before: Option<Time>,
}

impl Apply for HistoryForgotten {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        if let Some(before) = self.tasks_before {
            let old: Vec<FrameworkId> = state
                .frameworks
                .values()
                .filter(|framework| is_old(&framework.completed, before))
                .map(|framework| framework.id)
                .collect();
            for id in old {
                let Some(framework) = state.framework_mut(id) else { continue };
                while is_old(&framework.completed, before) {
                    framework.completed.pop_front();
                }
            }
        }
        if let Some(before) = self.frameworks_before {
            let completed = &mut state.completed_frameworks;
            while completed.front().is_some_and(|it| it.ended_at <= before) {
                completed.pop_front();
            }
        }
        state.schedule_pruning(at);
    }
}

/// Returns whether the oldest of these tasks completed by `before`.
fn is_old(completed: &Vector<Arc<Task>>, before: Time) -> bool {
    completed.front().is_some_and(|task| completion_time(task) <= before)
}

impl Apply for CallRemembered {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.calls.push_back(self.clone());
        while state.calls.len() > CALLS_MAX {
            state.calls.pop_front();
        }
    }
}

/// Quotas changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotasUpdated {
    /// Roles and their quotas. An empty quota removes the role's quota.
    #[serde(rename = "q")]
    pub quotas: Vec<(Role, Quota)>,
}

impl Apply for QuotasUpdated {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        change(state, &self.quotas);
        state.book.turns.clear();
    }
}
