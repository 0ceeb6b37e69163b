//! Offers that the built-in scheduler makes and rescinds outside an allocation cycle.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::offer::{OffersMade, OffersRescinded};
use crate::model::offer::OfferSpec;
use crate::types::id::OfferId;
use crate::types::rejection::Rejection;

/// Offers resources that the scheduler has found free, and that it accepts at once for borrowers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LendResources {
    /// The offer, which gets the next offer id.
    pub offer: OfferSpec,
}

impl Decide for LendResources {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let first = Some(OfferId(draft.state().cluster.offers));
        draft.record(OffersMade { offers: vec![self.offer.clone()], until: None, first });
        Ok(Reply::Done)
    }
}

/// Rescinds offers whose resources the scheduler needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreemptOffers {
    /// The outstanding offers.
    pub offers: Vec<OfferId>,
}

impl Decide for PreemptOffers {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        draft.record(OffersRescinded { offers: self.offers.clone() });
        Ok(Reply::Done)
    }
}
