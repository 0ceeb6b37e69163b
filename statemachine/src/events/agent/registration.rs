//! Events that add an agent or change its resources.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::events::outstanding;
use crate::model::agent::{Agent, Description};
use crate::model::effect::{Effect, OperatorMessage};
use crate::model::state::State;
use crate::types::connection::Connection;
use crate::types::id::{AgentId, EventNumber, Session};
use crate::types::resources::Resources;
use crate::types::time::Time;

/// The agent that registers next has a wire id other than `<cluster>-S<number>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentNamed {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The agent's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
}

impl Apply for AgentNamed {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.agent_names.insert(self.id, self.wire_id.clone());
        state.agent_ids.insert(self.wire_id.clone(), self.id);
    }
}

/// An agent registered for the first time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRegistered {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The agent's description.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The agent's session.
    #[serde(rename = "c")]
    pub session: Session,
    /// The total resources, if operations under a previous agent id have changed them.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub total: Option<Resources>,
    /// See [`Register::process`](crate::agent::Register::process).
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub process: Option<Arc<str>>,
}

/// An agent re-registered on a new session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentReregistered {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The agent's current description.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The new session.
    #[serde(rename = "c")]
    pub session: Session,
    /// The total non-revocable resources.
    #[serde(rename = "t")]
    pub total: Resources,
    /// The latest launch that the agent received. Later launches are resent.
    #[serde(rename = "l")]
    pub last_launch: EventNumber,
}

impl Apply for AgentRegistered {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        // A removed agent that is adopted again may have left tasks with unacknowledged updates.
        let tasks = if self.id.0 < state.cluster.agents {
            let left = state.tasks.values().filter(|it| it.agent == self.id);
            left.map(|it| it.key.clone()).collect()
        } else {
            OrdSet::new()
        };
        state.cluster.agents = state.cluster.agents.max(self.id.0 + 1);
        state.agent_counts.registered += 1;
        let agent = Agent {
            id: self.id,
            description: self.description.clone(),
            connection: Connection::Connected(self.session),
            unreachable_since: None,
            spared: None,
            deactivated: false,
            drain: None,
            registered_at: at,
            reregistered_at: None,
            total: self.total.as_ref().unwrap_or(&self.description.resources).clone(),
            estimate: Resources::default(),
            used: Resources::default(),
            offered: Resources::default(),
            tasks,
            operations: OrdSet::new(),
            offers: OrdSet::new(),
            lingering: OrdMap::new(),
            destroyed: OrdMap::new(),
            first_process: self.process.clone(),
            adoption: None,
        };
        state.agent_processes.extend(self.process.clone().map(|process| (process, self.id)));
        state.admit(agent);
        state.index_machine(self.id, effects);
        effects.push(Effect::Operators(OperatorMessage::AgentAdded(self.id)));
        if let Some(agent) = state.agents.get(&self.id).filter(|_| self.total.is_some()) {
            state.direct(self.id, agent.resources_directive(state.cluster.events), effects);
        }
    }
}

impl Apply for AgentReregistered {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        state.count_return(self.id);
        let known = state.agents.get(&self.id);
        let was_inactive = known.is_some_and(|agent| {
            agent.unreachable_since.is_some()
                || matches!(agent.connection, Connection::Awaited { .. })
        });
        state.connect_agent(self.id, Connection::Connected(self.session));
        let Some(agent) = state.agents.get(&self.id) else {
            return;
        };
        let was_unreachable = agent.unreachable_since.is_some();
        let (before, after) = (&agent.description, &self.description);
        let has_changed =
            (&before.attributes, &before.domain) != (&after.attributes, &after.domain);
        if has_changed {
            // Existing offer filters were set for the old attributes and domain.
            state.book.filters.clear_agent(self.id);
        }
        if agent.firm() != self.total {
            state.rescind_agent(self.id, effects);
        }
        state.alter_agent(self.id, |agent| {
            agent.unreachable_since = None;
            agent.description = self.description.clone();
            agent.total = self.total.clone();
            agent.fit_revocable();
            agent.reregistered_at = Some(at);
        });
        state.index_machine(self.id, effects);
        if was_unreachable {
            state.restore_executors(self.id);
            state.restore_lingering(self.id);
        }
        if was_inactive {
            effects.push(Effect::Operators(OperatorMessage::AgentAdded(self.id)));
        }
        outstanding::for_agent(state, self.id, self.last_launch, effects);
    }
}

/// An agent's oversubscription estimate changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentOversubscribed {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// Total revocable resources.
    #[serde(rename = "r")]
    pub estimate: Resources,
}

impl Apply for AgentOversubscribed {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let known = state.agents.get(&self.id);
        if known.is_some_and(|agent| !self.estimate.contains(&agent.estimate)) {
            state.rescind_revocable(self.id, effects);
        }
        state.recount(self.id, |agent| {
            agent.estimate = self.estimate.clone();
            agent.fit_revocable();
        });
    }
}

impl State {
    /// Rescinds an agent's offers of revocable resources.
    fn rescind_revocable(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.agents.get(&agent) else { return };
        let is_revocable = |offer: &&_| {
            let offer = self.offers.get(*offer);
            offer.is_some_and(|offer| offer.resources.iter().any(|resource| resource.revocable))
        };
        let offers: Vec<_> = agent.offers.iter().filter(is_revocable).copied().collect();
        for offer in offers {
            self.rescind(offer, effects);
        }
    }
}
