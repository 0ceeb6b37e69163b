//! Records a leader election.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{FeatureLevel, start_epoch};
use crate::command::Decide;
use crate::connection::Connection;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::Role;
use crate::rejection::Rejection;
use crate::settings::Retention;
use crate::state::State;
use crate::time::Time;

/// The first command of every leader.
#[derive(Clone, Debug, PartialEq)]
pub struct Lead {
    /// The leader's Raft term.
    pub term: u64,
    /// The leader's Raft node id.
    pub leader: u64,
    /// The cluster id, generated when the quorum was formed.
    pub cluster: Arc<str>,
    /// The host:port that clients are redirected to, if it differs from the leader's quorum address.
    pub public: Option<Arc<str>>,
}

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

impl Decide for Lead {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let known = &draft.state().cluster;
        if !known.id.is_empty() && known.id != self.cluster {
            return Err(Rejection::Invalid(
                format!("the journal belongs to cluster {}, not {}", known.id, self.cluster).into(),
            ));
        }
        let (level, term_start) = (known.feature_level, known.events);
        let context = draft.context();
        let are_first = draft.state().weights.is_empty();
        let weights = if are_first { context.settings.weights.clone() } else { Vec::new() };
        draft.record(LeaderElected {
            term: self.term,
            leader: self.leader,
            cluster: self.cluster.clone(),
            frameworks_until: context.now.after_ms(context.settings.framework_reconnect_timeout_ms),
            agents_until: context.now.after_ms(context.settings.agent_reregister_timeout_ms),
            retention: context.settings.retention,
            weights,
            public: self.public.clone(),
        });
        if level >= FeatureLevel::ADOPTION {
            start_epoch(draft, term_start, 0);
        }
        Ok(Reply::Done)
    }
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

#[cfg(test)]
mod tests {
    use crate::id::Role;
    use crate::testing::World;

    #[test]
    fn the_weights_flag_applies_only_if_no_weights_are_set() {
        let mut world = World::new();
        world.settings.weights = vec![("a".into(), 2000)];
        world.lead(2);
        assert_eq!(world.state.weights.get(&Role::from("a")), Some(&2000));
        world.settings.weights = vec![("a".into(), 500), ("b".into(), 500)];
        world.lead(3);
        assert_eq!(world.state.weights.len(), 1);
        assert_eq!(world.state.weights.get(&Role::from("a")), Some(&2000));
    }
}
