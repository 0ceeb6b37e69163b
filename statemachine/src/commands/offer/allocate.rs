//! Records the offers of an allocation cycle.

use crate::allocator::cycle;
use crate::allocator::cycle::Allocate;
use crate::allocator::proposal::ProposeOffers;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::maintenance::inverse::make_inverse_offers;
use crate::events::offer::OffersMade;
use crate::model::offer::OfferSpec;
use crate::types::id::OfferId;
use crate::types::rejection::Rejection;

impl Allocate {
    /// Records the offers and inverse offers of this cycle.
    fn record(&self, draft: &mut Draft<'_>, offers: Vec<OfferSpec>, is_cut_short: bool) -> Reply {
        let context = draft.context();
        if !offers.is_empty() {
            let until = context.settings.offer_timeout_ms.map(|after| context.now.after_ms(after));
            let first = Some(OfferId(draft.state().cluster.offers));
            draft.record(OffersMade { offers, until, first });
        }
        make_inverse_offers(draft, self.agents.as_deref());
        if is_cut_short { Reply::Unfinished } else { Reply::Done }
    }
}

impl Decide for Allocate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let context = draft.context();
        let (agents, busy) = (self.agents.as_deref(), &self.busy);
        let (offers, is_cut_short) = cycle::run(draft.state(), context, (agents, busy), &mut ());
        Ok(self.record(draft, offers, is_cut_short))
    }
}

impl Decide for ProposeOffers {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let (offers, is_cut_short) = self.validate(draft.state(), draft.context());
        Ok(self.cycle.record(draft, offers, is_cut_short))
    }
}
