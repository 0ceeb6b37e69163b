//! Rescinds offers.

use serde::{Deserialize, Serialize};

use crate::effect::{Effect, FrameworkMessage};
use crate::event::Apply;
use crate::id::{AgentId, OfferId};
use crate::state::State;
use crate::time::Time;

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

impl State {
    /// Removes an offer and notifies its framework.
    pub(crate) fn rescind(&mut self, offer: OfferId, effects: &mut Vec<Effect>) {
        if let Some(offer) = self.remove_offer(offer) {
            self.count_of(offer.framework, |counts| counts.offers_rescinded += 1);
            self.tell(offer.framework, FrameworkMessage::Rescinded(offer.id), effects);
        }
    }

    /// Rescinds all offers of an agent.
    pub(crate) fn rescind_agent(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let offers = self.agents.get(&agent).map(|agent| agent.offers.clone());
        for offer in offers.into_iter().flatten() {
            self.rescind(offer, effects);
        }
    }

    /// Sends `message` to every connected framework.
    pub(crate) fn broadcast(&self, message: &FrameworkMessage, effects: &mut Vec<Effect>) {
        for framework in self.frameworks.keys() {
            self.tell(*framework, message.clone(), effects);
        }
    }
}
