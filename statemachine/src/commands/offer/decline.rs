//! DECLINE: returns offers to the allocator.

use super::filter::record_filter;
use crate::allocator::cycle::OFFER_BYTES_PER_CYCLE;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::offer::OffersDeclined;
use crate::types::id::{FrameworkId, OfferId};
use crate::types::rejection::Rejection;

/// DECLINE. Ids that are not offers of the framework are ignored.
#[derive(Clone, Debug, PartialEq)]
pub struct Decline {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The offers.
    pub offers: Vec<OfferId>,
    /// How long to filter the resources; none if the call has no filters.
    pub refuse_seconds: Option<f64>,
}

impl Decide for Decline {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if !state.frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let mut declined: Vec<_> = self
            .offers
            .iter()
            .filter_map(|offer| state.offers.get(offer))
            .filter(|offer| offer.framework == self.framework)
            .cloned()
            .collect();
        declined.sort_by_key(|offer| offer.id);
        declined.dedup_by_key(|offer| offer.id);
        if declined.is_empty() {
            return Ok(Reply::Done);
        }
        draft.record(OffersDeclined { offers: declined.iter().map(|offer| offer.id).collect() });
        // Each filter stores its resources. Declining the offers of many cycles at once could exceed the journal's
        // entry size, so the last ones get no filter.
        let mut budget = OFFER_BYTES_PER_CYCLE;
        for offer in declined {
            let Some(left) = budget.checked_sub(offer.resources.bytes()) else { break };
            budget = left;
            let target = (offer.role.clone(), offer.agent);
            record_filter(
                draft,
                self.framework,
                target,
                offer.resources.clone(),
                self.refuse_seconds,
            );
        }
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[test]
    fn unknown_and_foreign_offer_ids_are_ignored() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.allocate();
        let offer = world.offers(framework)[0];
        let other = world.framework(&["*"]);
        let before = world.state.clone();
        let decline = |framework, offers| Decline { framework, offers, refuse_seconds: None };
        world.must(decline(framework, vec![OfferId(99)]));
        world.must(decline(other, vec![offer]));
        assert_eq!(world.state, before);
        world.must(decline(framework, vec![OfferId(99), offer, offer]));
        assert!(world.offers(framework).is_empty(), "those that are known are declined");
        assert_eq!(world.state.book.filters.len(), 1);
    }
}
