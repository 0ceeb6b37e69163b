//! Handles a framework's response to inverse offers.

use serde::{Deserialize, Serialize};

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::{FrameworkId, OfferId};
use crate::offer::refusal_ms;
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// `ACCEPT_INVERSE_OFFERS` or `DECLINE_INVERSE_OFFERS`. Ids that are not inverse offers of the framework are ignored.
#[derive(Clone, Debug, PartialEq)]
pub struct AnswerInverseOffers {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The inverse offers.
    pub offers: Vec<OfferId>,
    /// Whether the framework will release the resources in time.
    pub accepts: bool,
    /// How long to withhold further inverse offers; none if the call has no filters.
    pub refuse_seconds: Option<f64>,
}

/// A framework accepted or declined inverse offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOffersAnswered {
    /// The inverse offers.
    #[serde(rename = "o")]
    pub offers: Vec<OfferId>,
    /// Whether they were accepted.
    #[serde(rename = "a")]
    pub accepts: bool,
    /// When the next inverse offer may be made; immediately if absent.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

impl Decide for AnswerInverseOffers {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if !state.frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let outstanding = &state.maintenance.offers;
        let is_own =
            |id: &&OfferId| outstanding.get(*id).is_some_and(|key| key.1 == self.framework);
        let mut offers: Vec<_> = self.offers.iter().filter(is_own).copied().collect();
        offers.sort_unstable();
        offers.dedup();
        if !offers.is_empty() {
            let context = draft.context();
            let after = refusal_ms(self.refuse_seconds, context);
            let until = after.map(|after| context.now.after_ms(after));
            draft.record(InverseOffersAnswered { offers, accepts: self.accepts, until });
        }
        Ok(Reply::Done)
    }
}

impl Apply for InverseOffersAnswered {
    fn apply(&self, state: &mut State, at: Time, _effects: &mut Vec<Effect>) {
        for offer in &self.offers {
            let Some(key) = state.maintenance.offers.remove(offer) else { continue };
            if let Some(inverse) = state.maintenance.inverse.get_mut(&key) {
                inverse.offer = None;
                inverse.answer = Some((self.accepts, at));
                inverse.until = self.until;
            }
        }
    }
}
