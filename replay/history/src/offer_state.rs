//! Reconstructs one offer at any point from the journal's index, without a full replay.

use std::collections::BTreeMap;

use statemachine::offer::OffersMade;
use statemachine::{AgentId, Batch, Event, FrameworkId, OfferId, State, apply};

use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::past::{Past, PastError};
use crate::subjects::IndexKey;

impl Journal {
    /// The state at a moment with one offer, its framework and its agent, and nothing else. None if it did not
    /// stand then, or if nothing less than the whole state tells.
    ///
    /// # Errors
    /// When the moment is outside of the history, or something cannot be read.
    pub fn past_of_offer(&self, offer: OfferId, at: Moment) -> Result<Option<Past>, PastError> {
        let Some(until) = self.last_at(at)? else { return Ok(None) };
        let mut entries = BTreeMap::new();
        self.gather(IndexKey::Offer(offer), until, &mut entries)?;
        let mut found =
            entries.iter().filter_map(|(index, batch)| Some((index, batch, made(batch, offer)?)));
        let Some((index, batch, made)) = found.next() else { return Ok(None) };
        let spec = &made.offers[0];
        // what an agent lends out it may take back at any time
        let is_lent = spec.resources.iter().any(|resource| resource.revocable);
        if is_lent || entries.values().any(|batch| events(batch).any(|event| takes(event, offer))) {
            return Ok(None);
        }
        let (framework, agent) = (IndexKey::Framework(spec.framework), IndexKey::Agent(spec.agent));
        for thing in [framework, agent, IndexKey::Schedule] {
            let about = self.about(thing).map_err(JournalError::from)?;
            if about.iter().any(|about| (*index..=until).contains(about)) {
                return Ok(None);
            }
        }
        let mut state = self.empty_state();
        let is_known = self
            .begin(framework, &mut state, |event| begins_framework(event, spec.framework))?
            && self.begin(agent, &mut state, |event| begins_agent(event, spec.agent))?;
        if !is_known {
            return Ok(None);
        }
        state.cluster.offers = offer.0;
        apply(&mut state, batch.at, &Event::from(made), &mut Vec::new());
        state.cluster.now = self.time_at(until)?;
        Ok(Some(Past { index: until, state }))
    }

    /// Folds the event with which something begins, if it is still in the history.
    fn begin(
        &self,
        thing: IndexKey<'_>,
        state: &mut State,
        is_beginning: impl Fn(&Event) -> bool,
    ) -> Result<bool, JournalError> {
        let Some(index) = self.about(thing)?.first().copied() else { return Ok(false) };
        let Some(batch) = self.batch(index)? else { return Ok(false) };
        let Some(event) = events(&batch).find(|event| is_beginning(event)) else {
            return Ok(false);
        };
        let names = events(&batch).filter(|event| matches!(event, Event::AgentNamed(_)));
        for event in names.chain([event]) {
            apply(state, batch.at, event, &mut Vec::new());
        }
        Ok(true)
    }
}

fn events(batch: &Batch) -> impl Iterator<Item = &Event> {
    batch.records.iter().flat_map(|record| &record.events)
}

/// The event that made an offer, with that offer alone.
fn made(batch: &Batch, id: OfferId) -> Option<OffersMade> {
    events(batch).find_map(|event| {
        let Event::OffersMade(made) = event else { return None };
        let place = id.0.checked_sub(made.first?.0)?;
        let spec = made.offers.get(usize::try_from(place).ok()?)?;
        Some(OffersMade { offers: vec![spec.clone()], until: made.until, first: Some(id) })
    })
}

fn takes(event: &Event, id: OfferId) -> bool {
    match event {
        Event::OffersAccepted(it) => it.offers.contains(&id),
        Event::OffersDeclined(it) => it.offers.contains(&id),
        Event::OffersRescinded(it) => it.offers.contains(&id),
        Event::FrameworkResubscribed(it) => it.discarded.contains(&id),
        Event::FrameworkUpdated(it) => it.rescinded.contains(&id),
        _ => false,
    }
}

fn begins_framework(event: &Event, id: FrameworkId) -> bool {
    matches!(event, Event::FrameworkSubscribed(it) if it.id == id)
}

fn begins_agent(event: &Event, id: AgentId) -> bool {
    matches!(event, Event::AgentRegistered(it) if it.id == id)
}

#[cfg(test)]
mod tests {
    use statemachine::offer::Decline;
    use statemachine::testing::World;

    use super::*;
    use crate::item::{Kind, rows};
    use crate::testing::Tape;

    fn offers(state: &State, id: &str) -> Vec<crate::Facts> {
        let offers = rows(state).remove(&Kind::Offer).into_iter().flatten();
        offers.filter(|row| row.0[0].1.texts() == [id]).collect()
    }

    /// Offers that are declined, accepted, and lost with an agent or a framework.
    #[test]
    fn one_offer_is_what_it_is_among_all_others() {
        let mut tape = Tape::new();
        let first = tape.step("RegisterAgent", |world| world.agent("cpus:8;mem:512"));
        tape.step("RegisterAgent", |world| world.agent("cpus:8;mem:512"));
        let mine = tape.step("Subscribe", |world| world.framework(&["*"]));
        tape.step("Allocate", World::allocate);
        let offers_of = |tape: &Tape| tape.world.offers(mine);
        let decline =
            Decline { framework: mine, offers: offers_of(&tape), refuse_seconds: Some(0.0) };
        tape.step("Decline", |world| world.must(decline));
        tape.step("Accept", |world| world.launch(mine, "t", "cpus:1;mem:32"));
        tape.step("Allocate", World::allocate);
        tape.step("Disconnect", |world| world.disconnect(first));
        let session = tape.world.state.frameworks[&mine].session().expect("connected");
        let leave = statemachine::framework::Disconnect { framework: mine, session };
        tape.step("Disconnect", |world| world.must(leave));
        let made = tape.world.state.cluster.offers;
        let dir = tape.written();
        let journal = Journal::open(dir.path()).expect("a journal");
        let mut told = 0;
        for index in 0..=journal.last().expect("entries") {
            let at = Moment::Index(index);
            let all = journal.past(at).expect("inside of the history");
            for id in (0..=made).map(OfferId) {
                let alone = journal.past_of_offer(id, at).expect("inside of the history");
                let expected = offers(&all.state, &all.state.offer_text(id));
                let name = format!("{id} at {index}");
                let Some(alone) = alone else {
                    assert!(expected.is_empty(), "{name} stands");
                    continue;
                };
                assert_eq!(offers(&alone.state, &alone.state.offer_text(id)), expected, "{name}");
                assert_eq!((alone.index, alone.state.cluster.now), (index, all.state.cluster.now));
                told += 1;
            }
        }
        assert!(told > 5, "{told}");
    }
}
