//! Collects the offers that a framework declined before it launched a task.

use std::collections::BTreeMap;

use history::names::Names;
use statemachine::resources::{Quantities, Resource, Resources, amount_of};
use statemachine::{Batch, Event, FrameworkId, OfferId, State, Time};

use super::{Before, DeclinedOffer, Lack};

/// Maximum number of declined offers that are listed.
const LISTED_MAX: usize = 3;

/// Tracks a framework's offers and declines during replay.
#[derive(Debug)]
pub(super) struct Observer {
    framework: FrameworkId,
    needs: Resources,
    /// The entry and time at which each of the framework's offers was made.
    pub(super) made: BTreeMap<OfferId, (u64, Time)>,
    pub(super) before: Before,
}

impl Observer {
    pub(super) fn new(framework: FrameworkId, needs: &Resources, from: u64) -> Self {
        Self {
            framework,
            needs: needs.clone(),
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
        let lacks = lack(&offer.resources, &self.needs);
        let had_room = lacks.is_none() && is_large_enough(&offer.resources, &self.needs);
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
            lacks,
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

/// Returns what the task used that no amount of the offer's other resources replaces.
fn lack(offer: &Resources, needs: &Resources) -> Option<Lack> {
    let has_volume = |id| offer.iter().any(|held| held.volume_id() == Some(id));
    if !needs.iter().filter_map(Resource::volume_id).all(has_volume) {
        return Some(Lack::Volume);
    }
    let has_reservation = |needed: &Resource| {
        let alike = offer
            .iter()
            .filter(|held| held.volume_id().is_none() && held.reservations == needed.reservations);
        amount_of(alike, &needed.name) >= amount_of([needed], &needed.name)
    };
    let mut reserved = needs.iter().filter(|it| it.role().is_some() && it.volume_id().is_none());
    (!reserved.all(has_reservation)).then_some(Lack::Reservation)
}

/// Compares the scalars outside volumes. Revocable and non-revocable resources do not replace each other.
fn is_large_enough(offer: &Resources, needs: &Resources) -> bool {
    [false, true].into_iter().all(|revocable| {
        let sum = |resources: &Resources| {
            Quantities::of(
                resources.iter().filter(|it| it.revocable == revocable && it.volume_id().is_none()),
            )
        };
        sum(offer).covers(&sum(needs))
    })
}

#[cfg(test)]
mod tests {
    use statemachine::testing::{plus, reserved, resources, revocable, volume};

    use super::*;

    #[test]
    fn an_offer_fits_only_with_the_volume_and_the_reservation_of_the_task() {
        let (plain, cpu) = (resources("cpus:8;disk:900"), reserved(&resources("cpus:1"), "db"));
        let needs = plus(&cpu, &volume("own", "db", 10));
        assert_eq!(lack(&plain, &needs), Some(Lack::Volume));
        assert_eq!(lack(&plus(&cpu, &volume("other", "db", 10)), &needs), Some(Lack::Volume));
        assert_eq!(lack(&plus(&plain, &volume("own", "db", 10)), &needs), Some(Lack::Reservation));
        assert_eq!(lack(&plus(&plain, &needs), &needs), None);
        assert!(is_large_enough(&needs, &needs));
        assert!(!is_large_enough(&revocable(&plain), &resources("cpus:1")));
    }
}
