//! Reconstructs one offer at any point from the journal's index, without a full replay.

use std::collections::BTreeMap;

use statemachine::offer::OffersMade;
use statemachine::{AgentId, Batch, Event, FrameworkId, OfferId, State, apply};

use crate::class::Class;
use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::past::{Past, PastError};
use crate::subjects::IndexKey;

impl Journal {
    /// Returns a partial state with only one offer, its framework and its agent. Returns `None` if the offer was not
    /// outstanding at that moment, or if only a full replay can determine that.
    ///
    /// # Errors
    /// Fails if the moment is outside the history or the journal cannot be read.
    pub fn past_of_offer(&self, offer: OfferId, at: Moment) -> Result<Option<Past>, PastError> {
        let Some(until) = self.last_at(at)? else { return Ok(None) };
        let mut entries = BTreeMap::new();
        self.gather(IndexKey::Offer(offer), until, &mut entries)?;
        let mut found = entries
            .iter()
            .filter_map(|(index, batch)| Some((index, batch, creation(batch, offer)?)));
        let Some((index, batch, creation)) = found.next() else { return Ok(None) };
        let spec = &creation.offers[0];
        // A new oversubscription estimate can rescind a revocable offer at any time.
        let is_revocable = spec.resources.iter().any(|resource| resource.revocable);
        if is_revocable
            || entries.values().any(|batch| {
                events(batch).any(|event| Class::of(event).removed_offers().contains(&offer))
            })
        {
            return Ok(None);
        }
        let (framework, agent) = (IndexKey::Framework(spec.framework), IndexKey::Agent(spec.agent));
        for key in [framework, agent, IndexKey::Schedule] {
            let about = self.about(key).map_err(JournalError::from)?;
            if about.iter().any(|about| (*index..=until).contains(about)) {
                return Ok(None);
            }
        }
        let mut state = self.empty_state();
        let is_known = self.apply_creation(framework, &mut state, |event| {
            creates_framework(event, spec.framework)
        })? && self
            .apply_creation(agent, &mut state, |event| creates_agent(event, spec.agent))?;
        if !is_known {
            return Ok(None);
        }
        state.cluster.offers = offer.0;
        apply(&mut state, batch.at, &Event::from(creation), &mut Vec::new());
        state.cluster.now = self.time_at(until)?;
        Ok(Some(Past { index: until, state }))
    }

    /// Applies the event that creates a framework or an agent. Returns `false` if it was pruned.
    fn apply_creation(
        &self,
        key: IndexKey<'_>,
        state: &mut State,
        is_creation: impl Fn(&Event) -> bool,
    ) -> Result<bool, JournalError> {
        let Some(index) = self.about(key)?.first().copied() else { return Ok(false) };
        let Some(batch) = self.batch(index)? else { return Ok(false) };
        let Some(event) = events(&batch).find(|event| is_creation(event)) else {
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

/// Returns the event that created an offer, reduced to that offer.
fn creation(batch: &Batch, id: OfferId) -> Option<OffersMade> {
    events(batch).find_map(|event| {
        let Event::OffersMade(creation) = event else { return None };
        let offset = id.0.checked_sub(creation.first?.0)?;
        let spec = creation.offers.get(usize::try_from(offset).ok()?)?;
        Some(OffersMade { offers: vec![spec.clone()], until: creation.until, first: Some(id) })
    })
}

fn creates_framework(event: &Event, id: FrameworkId) -> bool {
    matches!(event, Event::FrameworkSubscribed(it) if it.id == id)
}

fn creates_agent(event: &Event, id: AgentId) -> bool {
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

    /// Covers offers that are declined, accepted, and removed with an agent or a framework.
    #[test]
    fn single_offer_state_matches_a_full_replay() {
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
        let creation = tape.world.state.cluster.offers;
        let dir = tape.written();
        let journal = Journal::open(dir.path()).expect("a journal");
        let mut compared = 0;
        for index in 0..=journal.last().expect("entries") {
            let at = Moment::Index(index);
            let all = journal.past(at).expect("inside of the history");
            for id in (0..=creation).map(OfferId) {
                let partial = journal.past_of_offer(id, at).expect("inside of the history");
                let expected = offers(&all.state, &all.state.offer_text(id));
                let name = format!("{id} at {index}");
                let Some(partial) = partial else {
                    assert!(expected.is_empty(), "{name} is outstanding");
                    continue;
                };
                assert_eq!(
                    offers(&partial.state, &partial.state.offer_text(id)),
                    expected,
                    "{name}"
                );
                assert_eq!(
                    (partial.index, partial.state.cluster.now),
                    (index, all.state.cluster.now)
                );
                compared += 1;
            }
        }
        assert!(compared > 5, "{compared}");
    }
}
