//! Events that make, accept, decline, filter and rescind offers.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::Apply;
use crate::model::allocation::filters::OfferFilter;
use crate::model::effect::{Effect, FrameworkMessage};
use crate::model::offer::{Offer, OfferSpec};
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, OfferId, Role};
use crate::types::resources::Resources;
use crate::types::time::Time;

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
            if state.tenant_of(spec.framework).is_some() {
                state.book.hoarding.begin(offer.id, at);
            }
            by_framework.entry(spec.framework).or_default().push(offer);
        }
        for (framework, offers) in by_framework {
            state.send(framework, FrameworkMessage::Offers(offers), effects);
        }
    }
}

/// The master rescinded offers and notified their frameworks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffersRescinded {
    /// The rescinded offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferId>,
}

impl Apply for OffersRescinded {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        for offer in &self.offers {
            state.rescind(*offer, effects);
        }
    }
}

/// A framework accepted offers. The events of its operations follow, and unused resources are freed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffersAccepted {
    /// The accepted offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferId>,
}

impl Apply for OffersAccepted {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        for offer in &self.offers {
            if let Some(offer) = state.remove_offer(*offer) {
                state.count_of(offer.framework, |counts| counts.offers_accepted += 1);
                state.note_answer(&offer);
            }
        }
    }
}

/// A framework declined offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffersDeclined {
    /// The declined offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferId>,
}

impl Apply for OffersDeclined {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        for offer in &self.offers {
            if let Some(offer) = state.remove_offer(*offer) {
                state.count_of(offer.framework, |counts| counts.offers_declined += 1);
                state.note_answer(&offer);
            }
        }
    }
}

/// An offer filter was set: these resources, and any subset, are withheld from the framework in this role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffersFiltered {
    /// The declining framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The offer's role.
    #[serde(rename = "l")]
    pub role: Role,
    /// The offer's agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The declined resources.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// When the filter expires.
    #[serde(rename = "u")]
    pub until: Time,
}

impl Apply for OffersFiltered {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        state.book.filters.expire(at);
        let filter = OfferFilter { resources: self.resources.clone(), until: self.until };
        state.book.filters.add(self.agent, self.framework, &self.role, filter);
    }
}
