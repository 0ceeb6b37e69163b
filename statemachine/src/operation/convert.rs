//! Applies a resource conversion to the caller's remaining resources and to the agent's total.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{AvailableResources, ConversionError, Followed, Plan, destroy};
use crate::draft::Draft;
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::{AgentId, OfferId, OperationKey};
use crate::resources::{Resource, Resources};
use crate::state::State;
use crate::status::UpdateId;
use crate::time::Time;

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

/// The kind of a resource conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conversion {
    /// RESERVE.
    #[serde(rename = "r")]
    Reserve,
    /// UNRESERVE.
    #[serde(rename = "u")]
    Unreserve,
    /// CREATE.
    #[serde(rename = "c")]
    Create,
    /// DESTROY.
    #[serde(rename = "d")]
    Destroy,
    /// `GROW_VOLUME`.
    #[serde(rename = "g")]
    Grow,
    /// `SHRINK_VOLUME`.
    #[serde(rename = "s")]
    Shrink,
}

impl Conversion {
    /// Returns whether later operations of the same call can use the result.
    pub(super) fn is_speculative(self) -> bool {
        !matches!(self, Self::Grow | Self::Shrink)
    }
}

/// Applies a plan if the resources that it consumes are available.
pub(crate) fn convert(
    draft: &mut Draft<'_>,
    available: &mut AvailableResources,
    plan: Plan,
    label: Option<Label>,
) -> Result<(), ConversionError> {
    if !available.rest.contains(&plan.consumed) {
        return Err(ConversionError::NotOffered(plan.consumed));
    }
    if plan.kind == Conversion::Destroy {
        destroy::withdraw(draft, available, &plan.consumed);
    }
    available.rest.remove_all(&plan.consumed);
    available.converted.remove_all(&plan.consumed);
    if plan.kind.is_speculative() {
        available.rest.add_all(&plan.converted);
        available.converted.add_all(&plan.converted);
    }
    draft.record(ResourcesConverted {
        agent: available.agent,
        kind: plan.kind,
        consumed: plan.consumed,
        converted: plan.converted,
        label,
    });
    Ok(())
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
