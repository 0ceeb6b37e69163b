//! Offers: resources of one agent, offered to one framework for one role.

use serde::{Deserialize, Serialize};

use crate::id::{AgentId, FrameworkId, OfferId, Role};
use crate::resources::Resources;
use crate::time::Time;

mod accept;
mod constraints;
mod decline;
mod filter;
mod launch;
mod launch_group;
mod make;
mod rescind;

pub use accept::{Accept, OfferReference, OffersAccepted, Operation};
pub use constraints::{
    Constraint, Group, OfferConstraints, PATTERN_BYTES_MAX, PATTERNS_MAX, Pattern, PatternError,
    Predicate, Selector,
};
pub use decline::{Decline, OffersDeclined};
pub(crate) use filter::record_filter;
pub use filter::{OffersFiltered, REFUSE_DEFAULT_MS, REFUSE_MAX_MS, refusal_ms};
pub use make::{OfferSpec, OffersMade};
pub use rescind::OffersRescinded;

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
