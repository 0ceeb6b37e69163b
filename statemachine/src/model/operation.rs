//! Operations with an id, which are tracked until the framework acknowledges their terminal status.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::id::{AgentId, EventNumber, OfferId, OperationId, OperationKey};
use crate::types::resources::Resources;
use crate::types::status::UpdateId;
use crate::types::time::Time;

/// A tracked operation: one that its framework gave an id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followed {
    /// The operation's framework and id.
    #[serde(rename = "k")]
    pub key: OperationKey,
    /// The agent whose resources it converted.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The kind of operation.
    #[serde(rename = "o")]
    pub kind: Conversion,
    /// The resources before the conversion.
    #[serde(rename = "c")]
    pub consumed: Resources,
    /// The resources after the conversion.
    #[serde(rename = "n")]
    pub converted: Resources,
    /// The number of the directive sent to the agent. The operation finishes when the agent confirms it.
    #[serde(rename = "d")]
    pub directive: EventNumber,
    /// The UUID of the terminal status update.
    #[serde(rename = "u")]
    pub update: UpdateId,
    /// When the operation was accepted.
    #[serde(rename = "t")]
    pub asked_at: Time,
    /// When the agent confirmed it.
    #[serde(rename = "f", default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
    /// See [`crate::operation::Label::offer`].
    #[serde(rename = "w", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
}

/// State of an operation, with its number on the v1 wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the v1 ones")]
pub enum OperationState {
    Pending = 1,
    Finished = 2,
    Error = 4,
    Unreachable = 6,
    GoneByOperator = 7,
    Unknown = 9,
}

/// An operation status update for a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationUpdate {
    /// The operation id.
    pub operation: OperationId,
    /// The operation's state.
    pub state: OperationState,
    /// A human-readable message.
    pub message: Option<Arc<str>>,
    /// The operation's agent.
    pub agent: Option<AgentId>,
    /// The resulting resources of a finished non-speculative operation. The result of a speculative one is known in
    /// advance.
    pub converted: Resources,
    /// Set if the update must be acknowledged.
    pub update: Option<UpdateId>,
}

impl OperationUpdate {
    /// Returns a status with only a state.
    pub(crate) fn plain(operation: OperationId, state: OperationState) -> Self {
        let (message, agent, converted, update) = (None, None, Resources::default(), None);
        Self { operation, state, message, agent, converted, update }
    }
}

impl Followed {
    /// Returns the operation's state, ignoring whether its agent is reachable.
    pub fn state(&self) -> OperationState {
        match self.finished_at {
            Some(_) => OperationState::Finished,
            None => OperationState::Pending,
        }
    }

    /// Returns the status to report while the agent is unreachable.
    pub(crate) fn unreachable(&self) -> OperationUpdate {
        self.on_agent(OperationState::Unreachable)
    }

    /// Returns the status to report if the agent was removed while the operation was pending.
    pub(crate) fn gone(&self) -> OperationUpdate {
        self.on_agent(OperationState::GoneByOperator)
    }

    fn on_agent(&self, state: OperationState) -> OperationUpdate {
        let agent = Some(self.agent);
        OperationUpdate { agent, ..OperationUpdate::plain(self.key.operation.clone(), state) }
    }

    /// Returns the latest status.
    pub(crate) fn status(&self) -> OperationUpdate {
        let finished = self.finished_at.is_some();
        let has_result = finished && !self.kind.is_speculative();
        OperationUpdate {
            agent: Some(self.agent),
            converted: if has_result { self.converted.clone() } else { Resources::default() },
            update: finished.then_some(self.update),
            ..OperationUpdate::plain(self.key.operation.clone(), self.state())
        }
    }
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
    pub(crate) fn is_speculative(self) -> bool {
        !matches!(self, Self::Grow | Self::Shrink)
    }
}
