//! Raft safety (sections 5.2 to 5.4 of the paper): committed entries are never lost, replicas are
//! equal at each index, a term has one leader, effects follow the commit, and the leader's working
//! state equals the replayed state.
//!
//! Equal states are made to share memory, which speeds up later comparisons.

use std::collections::BTreeMap;

use journal::Committed;
use statemachine::{EventNumber, State};

use super::{Violation, require};
use crate::cluster::Node;
use crate::sim_event::Generation;

/// How many states are retained. A replica that is further behind is compared once it has caught up.
const STATES_MAX: usize = 2_000;
/// Followers share no memory with the oracle, so their state is compared only at this interval of entries.
const COMPARE_EVERY: u64 = 8;

/// The committed history.
#[derive(Debug, Default)]
pub(super) struct Agreement {
    pub(super) entries: BTreeMap<u64, Committed>,
    /// The state after each of the newest entries.
    states: BTreeMap<usize, State>,
    /// The entry that ends with each event.
    indexes: BTreeMap<EventNumber, usize>,
    state: State,
    leaders: BTreeMap<u64, (Node, Generation)>,
}

impl Agreement {
    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn length(&self) -> usize {
        self.entries.last_key_value().map_or(0, |(index, _)| *index as usize)
    }

    /// Adds a committed entry and the state after it.
    pub(super) fn extend(&mut self, entry: &Committed, state: State) {
        self.entries.insert(entry.index, entry.clone());
        self.indexes.entry(state.cluster.events).or_insert(entry.index as usize);
        self.states.insert(entry.index as usize, state.clone());
        self.state = state;
        if self.states.len() > STATES_MAX {
            self.states.pop_first();
        }
    }

    pub(super) fn elected(
        &mut self,
        term: u64,
        leader: (Node, Generation),
    ) -> Result<(), Violation> {
        let first = *self.leaders.entry(term).or_insert(leader);
        require(first == leader, "a term has one leader", || {
            format!("processes {first:?} and {leader:?} lead term {term}")
        })
    }

    /// Finds the committed entry that leads to a state on which effects are based.
    pub(super) fn index_of(&self, state: &State) -> Result<usize, Violation> {
        let (events, invariant) = (state.cluster.events, "effects follow the commit");
        let index = self.indexes.get(&events).copied().unwrap_or_default();
        require(index > 0, invariant, || format!("event {events} is not committed"))?;
        self.compare(index, state, invariant).map(|()| index)
    }

    /// Returns the last entry with the same cluster state as entry `index`. The entries between them have only
    /// events of the built-in scheduler.
    pub(super) fn last_equal(&self, index: usize) -> usize {
        let later = self.indexes.values().rev().take_while(|it| **it > index);
        later.last().map_or(self.length(), |next| next - 1)
    }

    /// Checks an entry that a replica has applied after entry `previous`.
    pub(super) fn applied(
        &self,
        previous: u64,
        entry: &Committed,
        state: &State,
    ) -> Result<(), Violation> {
        let index = entry.index;
        let expected = self.entries.range(previous + 1..).next().map(|(_, entry)| entry);
        let is_new = expected.is_none() && previous as usize == self.length();
        require(
            is_new || expected == Some(entry),
            "committed entries are never lost or replaced",
            || format!("entry {index} of term {} follows entry {previous}", entry.term),
        )?;
        if index.is_multiple_of(COMPARE_EVERY) {
            self.compare(index as usize, state, "replicas are equal at an index")?;
        }
        Ok(())
    }

    pub(super) fn compare(
        &self,
        index: usize,
        state: &State,
        invariant: &'static str,
    ) -> Result<(), Violation> {
        require(self.states.get(&index).is_none_or(|known| known == state), invariant, || {
            format!("states differ at entry {index}")
        })
    }
}
