//! Handles a framework's response to inverse offers.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::offer::filter::refusal_ms;
use crate::events::agent::consent::{DrainConsentResolved, Resolution};
use crate::events::maintenance::InverseOffersAnswered;
use crate::types::id::{FrameworkId, OfferId};
use crate::types::rejection::Rejection;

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
        let keys = offers.iter().filter_map(|id| outstanding.get(id)).copied();
        let consented: Vec<_> = keys
            .filter(|key| self.accepts && state.maintenance.consents.contains_key(key))
            .collect();
        if !offers.is_empty() {
            let context = draft.context();
            let after = refusal_ms(self.refuse_seconds, context);
            let until = after.map(|after| context.now.after_ms(after));
            draft.record(InverseOffersAnswered { offers, accepts: self.accepts, until });
        }
        for (agent, framework) in consented {
            let resolution = Resolution::Accepted;
            draft.record(DrainConsentResolved { agent, framework, resolution });
        }
        Ok(Reply::Done)
    }
}
