//! Maps the numeric ids in events to the ids of the v1 API.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use statemachine::{AgentId, Event, FrameworkId, OfferId, State};

use crate::class::Class;
use crate::journal::{Journal, JournalError};
use crate::offered::OfferOwners;
use crate::placements::Placements;
use crate::snapshot::Base;

/// The v1 ids known at one position in the journal.
#[derive(Clone, Debug, Default)]
pub struct Names {
    cluster: Option<Arc<str>>,
    frameworks: BTreeMap<FrameworkId, Arc<str>>,
    agents: OrdMap<AgentId, Arc<str>>,
    /// The number of the next offer. Old events do not store offer ids, so they are counted during replay. `None` if
    /// the start of the journal and all earlier snapshots were pruned.
    next_offer: Option<u64>,
    pub(crate) placements: Placements,
    pub(crate) offered: OfferOwners,
}

impl Names {
    /// Returns the ids of an empty journal.
    pub(crate) fn at_start() -> Self {
        Self { next_offer: Some(0), ..Self::default() }
    }

    /// Returns the ids for the entries that directly follow `state`.
    pub fn of(state: &State) -> Self {
        let (placements, offered) = (Placements::of(state), OfferOwners::of(state));
        Self { next_offer: Some(state.cluster.offers), placements, offered, ..Self::later(state) }
    }

    /// Returns the ids that a later state supplies for earlier entries.
    pub fn later(state: &State) -> Self {
        let frameworks = state.framework_ids.iter();
        Self {
            cluster: Some(state.cluster.id.clone()).filter(|id| !id.is_empty()),
            agents: state.agent_names.clone(),
            frameworks: frameworks.map(|(wire_id, id)| (*id, wire_id.clone())).collect(),
            ..Self::default()
        }
    }

    /// Returns the ids known at the end of the journal, which are valid for any entry.
    pub fn anywhere(journal: &Journal) -> Result<Self, JournalError> {
        if let Some(names) = journal.names.get() {
            return Ok(names.clone());
        }
        let newest = journal.base(u64::MAX)?;
        let since = newest.as_ref().map_or(0, |base| base.index + 1).max(journal.first());
        let mut names = newest.map_or_default(|base| Self::later(&base.state));
        for batch in journal.batches_left(since..=u64::MAX) {
            let (_, batch) = batch?;
            let events = batch.records.iter().flat_map(|record| &record.events);
            events.for_each(|event| names.learn(event));
        }
        // A reader that starts at the beginning tracks tasks and offers itself, except across gaps.
        (names.placements, names.offered) = Default::default();
        for Base { state, .. } in journal.bases_behind_gaps()?.into_iter().rev() {
            names = names.behind(Placements::before(&state), OfferOwners::of(&state));
        }
        Ok(journal.names.get_or_init(|| names).clone())
    }

    /// Adds the tasks and offers of an earlier position, which take precedence.
    pub(crate) fn behind(self, placements: Placements, offered: OfferOwners) -> Self {
        Self {
            placements: placements.or(self.placements),
            offered: offered.or(self.offered),
            ..self
        }
    }

    /// Records the ids that an event assigns. Call it after rendering the event.
    pub fn learn(&mut self, event: &Event) {
        self.placements.learn(event);
        let (first, created) = match Class::of(event) {
            Class::OffersCreated { first, count } => (first, count),
            _ => (None, 0),
        };
        self.offered.learn(event, first.or(self.next_offer.map(OfferId)));
        if let Some(next) = &mut self.next_offer {
            *next += created as u64;
        }
        if let Event::LeaderElected(elected) = event {
            self.cluster = Some(elected.cluster.clone());
        }
        if let Event::AgentNamed(named) = event {
            self.agents.insert(named.id, named.wire_id.clone());
        }
        if let Event::FrameworkAdopted(adopted) = event {
            self.frameworks.insert(adopted.id, adopted.wire_id.clone());
        }
        if let Event::FrameworkSubscribed(subscribed) = event {
            let wire_id = subscribed.wire_id.clone();
            self.frameworks.insert(subscribed.id, wire_id);
        }
    }

    /// Returns a framework's v1 id, which is known only after the event that assigns it.
    pub fn framework(&self, id: FrameworkId) -> String {
        let known = self.frameworks.get(&id);
        known.map_or_else(|| format!("framework {id}"), ToString::to_string)
    }

    pub fn agent(&self, id: AgentId) -> String {
        self.agents.get(&id).map_or_else(|| self.numbered('S', id.0.into()), ToString::to_string)
    }

    pub fn offer(&self, id: OfferId) -> String {
        self.numbered('O', id.0)
    }

    /// Returns the ids of the offers that an event creates. Newer events store the first id.
    pub(crate) fn next_offers(&self, first: Option<OfferId>, count: usize) -> Vec<String> {
        let first = first.map(|id| id.0).or(self.next_offer);
        let ids = first.map(|next| next..next + count as u64);
        ids.into_iter().flatten().map(|number| self.offer(OfferId(number))).collect()
    }

    /// Formats a generated id as Mesos does: the cluster id, a letter and a number.
    fn numbered(&self, letter: char, number: u64) -> String {
        let cluster = self.cluster.as_deref().unwrap_or("?");
        format!("{cluster}-{letter}{number}")
    }
}
