//! Collects the offers that a framework declined before it launched a task.

use std::collections::BTreeMap;

use history::names::Names;
use statemachine::resources::{Quantities, Resources};
use statemachine::{Batch, Event, FrameworkId, OfferId, State, Time};

use super::{Before, DeclinedOffer};

/// Maximum number of declined offers that are listed.
const LISTED_MAX: usize = 3;

/// Tracks a framework's offers and declines during replay.
#[derive(Debug)]
pub(super) struct Observer {
    framework: FrameworkId,
    needs: Quantities,
    /// The entry and time at which each of the framework's offers was made.
    pub(super) made: BTreeMap<OfferId, (u64, Time)>,
    pub(super) before: Before,
}

impl Observer {
    pub(super) fn new(framework: FrameworkId, needs: &Resources, from: u64) -> Self {
        Self {
            framework,
            needs: Quantities::of(needs),
            made: BTreeMap::new(),
            before: Before { from, ..Before::default() },
        }
    }

    /// Observes a batch before it is applied to `state`. An offer cannot be declined in the batch that creates it.
    pub(super) fn observe(&mut self, index: u64, batch: &Batch, state: &State, names: &Names) {
        let mut next = state.cluster.offers;
        for event in batch.records.iter().flat_map(|record| &record.events) {
            match event {
                Event::OffersMade(event) => {
                    for (spec, id) in event.offers.iter().zip(next..) {
                        if spec.framework == self.framework {
                            self.made.insert(OfferId(id), (index, batch.at));
                        }
                    }
                    next += event.offers.len() as u64;
                }
                Event::EpochStarted(epoch) => next = next.max(epoch.first.0),
                Event::InverseOffersMade(event) => next += event.offers.len() as u64,
                Event::OffersDeclined(event) => {
                    event
                        .offers
                        .iter()
                        .for_each(|id| self.record_decline(index, *id, state, names));
                }
                _ => {}
            }
        }
    }

    fn record_decline(&mut self, index: u64, id: OfferId, state: &State, names: &Names) {
        let offer = state.offers.get(&id).filter(|offer| offer.framework == self.framework);
        let Some(offer) = offer else { return };
        let had_room = Quantities::of(&offer.resources).covers(&self.needs);
        self.before.declined_lately += 1;
        self.before.declined_with_room += u64::from(had_room);
        if self.before.last.len() == LISTED_MAX {
            self.before.last.remove(0);
        }
        self.before.last.push(DeclinedOffer {
            index,
            offer_id: names.offer(id),
            agent_id: names.agent(offer.agent),
            resources: offer.resources.to_string(),
            had_room,
        });
    }

    /// Reads the framework's offer counters from the state just before the launch.
    pub(super) fn finish(&mut self, state: &State) {
        if let Some(framework) = state.frameworks.get(&self.framework) {
            self.before.offers = framework.counts.offers_sent;
            self.before.declined = framework.counts.offers_declined;
        }
    }
}
