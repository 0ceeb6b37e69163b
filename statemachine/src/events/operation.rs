//! Events of resource operations.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::Apply;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::framework::outcome::{Fate, OperationRefused};
use crate::model::operation::{Conversion, Followed};
use crate::model::state::State;
use crate::types::id::{AgentId, EventNumber, OfferId, OperationKey};
use crate::types::resources::{Resource, Resources};
use crate::types::status::UpdateId;
use crate::types::time::Time;

/// An operation converted some of an agent's resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourcesConverted {
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The kind of operation.
    #[serde(rename = "k")]
    pub kind: Conversion,
    /// The resources before the conversion.
    #[serde(rename = "c")]
    pub consumed: Resources,
    /// The resources after the conversion.
    #[serde(rename = "n")]
    pub converted: Resources,
    /// Set if the framework requested operation feedback.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub label: Option<Label>,
}

/// Identifies an operation with feedback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The operation.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// The UUID of its terminal status update.
    #[serde(rename = "u")]
    pub update: UpdateId,
    /// One of the offers of the ACCEPT call; none in old events.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

impl Apply for ResourcesConverted {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let number = state.cluster.events;
        let destroyed = self.consumed.iter().filter(|_| self.kind == Conversion::Destroy);
        state.alter_agent(self.agent, |agent| {
            agent.total.remove_all(&self.consumed);
            agent.total.add_all(&self.converted);
            for (role, id) in destroyed.filter_map(Resource::volume_id) {
                agent.destroyed.insert((role.clone(), id.clone()), number);
            }
        });
        if let Some(label) = &self.label {
            state.track_operation(Arc::new(Followed {
                key: label.key.clone(),
                agent: self.agent,
                kind: self.kind,
                consumed: self.consumed.clone(),
                converted: self.converted.clone(),
                directive: number,
                update: label.update,
                asked_at: at,
                finished_at: None,
                offer: label.offer,
            }));
        }
        if let Some(agent) = state.agents.get(&self.agent) {
            state.direct(self.agent, agent.resources_directive(number), effects);
        }
    }
}

impl Apply for OperationRefused {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        state.note_outcome(self.key.framework, Fate::OperationRefused(self.clone()));
        state.send(self.key.framework, self.message(), effects);
    }
}

/// An agent confirmed these operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationsFinished {
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The finished operations.
    #[serde(rename = "k")]
    pub keys: Vec<OperationKey>,
    /// Set if the agent has removed volumes: those destroyed up to this event number.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub destroyed: Option<EventNumber>,
}

impl Apply for OperationsFinished {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        if let (Some(last), Some(agent)) = (self.destroyed, state.agent_mut(self.agent)) {
            let destroyed = std::mem::take(&mut agent.destroyed).into_iter();
            agent.destroyed = destroyed.filter(|(_, number)| *number > last).collect();
        }
        for key in &self.keys {
            if let Some(agent) = state.agent_mut(self.agent) {
                agent.operations.remove(key);
            }
            state.note_emptied(self.agent);
            let Some(tracked) = state.operations.get_mut(key) else { continue };
            Arc::make_mut(tracked).finished_at = Some(at);
            let status = tracked.status();
            state.send(key.framework, FrameworkMessage::OperationUpdated(status), effects);
        }
    }
}

/// A framework acknowledged an operation's terminal status, which ends its tracking.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationAcknowledged {
    /// The operation.
    #[serde(rename = "k")]
    pub key: OperationKey,
}

impl Apply for OperationAcknowledged {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        let finished = state.operations.get(&self.key).cloned();
        state.untrack_operation(&self.key);
        if let Some(finished) = finished {
            state.note_outcome(self.key.framework, Fate::OperationFinished(finished));
        }
    }
}
