//! Offers: resources of one agent, offered to one framework for one role.

use serde::{Deserialize, Serialize};

use crate::types::id::{AgentId, FrameworkId, OfferId, Role};
use crate::types::resources::Resources;
use crate::types::time::Time;

/// An outstanding offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The offer's number.
    #[serde(rename = "i")]
    pub id: OfferId,
    /// The recipient.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The offered resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// When the offer times out.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// An offer before it has an id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferSpec {
    /// The recipient.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The allocation role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The offered resources.
    #[serde(rename = "r")]
    pub resources: Resources,
}
