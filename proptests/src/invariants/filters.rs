//! Declined resources are not offered again before the filter expires, as observed by schedulers.

use std::collections::BTreeMap;

use statemachine::offer::Offer;
use statemachine::resources::Resources;
use statemachine::{AgentId, Event, FrameworkId, OfferId, Role, Time};

use super::{Transition, Violation, require};

/// The framework, role and agent of an offer filter.
type FilterKey = (FrameworkId, Role, AgentId);

fn filter_key(offer: &Offer) -> FilterKey {
    (offer.framework, offer.role.clone(), offer.agent)
}

/// The active offer filters.
#[derive(Debug, Default)]
pub struct Filters {
    /// Declined offers whose filter no event has cleared since.
    declined: BTreeMap<OfferId, FilterKey>,
    refused: BTreeMap<FilterKey, (Resources, Time)>,
}

impl Filters {
    /// Records a DECLINE that received 202, whose filter ends at `until`. Declining an offer that was no longer
    /// outstanding creates no filter.
    pub fn refused(&mut self, offer: &Offer, until: Time) {
        let Some(filter_key) = self.declined.remove(&offer.id) else { return };
        self.refused.insert(filter_key, (offer.resources.clone(), until));
    }

    pub(super) fn event(&mut self, transition: &Transition<'_>) -> Result<(), Violation> {
        match transition.event {
            Event::RolesRevived(revived) => {
                self.clear(|filter_key| filter_key.0 == revived.framework);
            }
            Event::FrameworkDisconnected(gone) => self.clear(|filter_key| filter_key.0 == gone.id),
            Event::FrameworkRemoved(gone) => self.clear(|filter_key| filter_key.0 == gone.id),
            Event::AgentUnreachable(lost) => self.clear(|filter_key| filter_key.2 == lost.id),
            Event::AgentUnregistered(gone) => self.clear(|filter_key| filter_key.2 == gone.id),
            Event::AgentGone(gone) => self.clear(|filter_key| filter_key.2 == gone.id),
            Event::OffersDeclined(declined) => {
                let offers =
                    declined.offers.iter().filter_map(|id| transition.before.offers.get(id));
                self.declined.extend(offers.map(|offer| (offer.id, filter_key(offer))));
            }
            Event::OffersMade(made) => {
                for offer in &made.offers {
                    let filter_key = (offer.framework, offer.role.clone(), offer.agent);
                    self.offered(&filter_key, &offer.resources, transition.at)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn clear(&mut self, which: impl Fn(&FilterKey) -> bool) {
        self.refused.retain(|filter_key, _| !which(filter_key));
        self.declined.retain(|_, filter_key| !which(filter_key));
    }

    fn offered(
        &self,
        filter_key: &FilterKey,
        resources: &Resources,
        at: Time,
    ) -> Result<(), Violation> {
        let Some((refused, until)) = self.refused.get(filter_key) else { return Ok(()) };
        let filtered = at < *until && refused.contains(resources);
        require(!filtered, "offer filters are honored", || {
            format!("{resources} of agent {} to framework {} at {at}", filter_key.2, filter_key.0)
        })
    }
}
