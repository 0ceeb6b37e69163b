//! The event that records the offers of one allocation cycle.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Offer;
use crate::effect::{Effect, FrameworkMessage};
use crate::event::Apply;
use crate::id::{AgentId, FrameworkId, OfferId, Role};
use crate::resources::Resources;
use crate::state::State;
use crate::time::Time;

/// The offers of one allocation cycle. They take the next offer ids, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffersMade {
    /// The offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferSpec>,
    /// When the offers time out.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
    /// The id of the first offer. It is redundant for `apply`, but lets a reader of this event alone know the ids. None
    /// in old events.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub first: Option<OfferId>,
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

impl Apply for OffersMade {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        state.book.filters.expire(at);
        let mut by_framework: BTreeMap<FrameworkId, Vec<Arc<Offer>>> = BTreeMap::new();
        for spec in &self.offers {
            let offer = Arc::new(Offer {
                id: OfferId(state.cluster.offers),
                framework: spec.framework,
                role: spec.role.clone(),
                agent: spec.agent,
                resources: spec.resources.clone(),
                until: self.until,
            });
            state.cluster.offers += 1;
            state.add_offer(offer.clone());
            by_framework.entry(spec.framework).or_default().push(offer);
        }
        for (framework, offers) in by_framework {
            state.tell(framework, FrameworkMessage::Offers(offers), effects);
        }
    }
}
