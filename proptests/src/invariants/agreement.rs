//! Raft safety (sections 5.2 to 5.4 of the paper): committed entries are never lost, replicas are
//! equal at each index, a term has one leader, effects follow the commit, and the leader's working
//! state equals the replayed state.
//!
//! Equal states are made to share memory, which speeds up later comparisons.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::State;

use super::{Violation, demand};
use crate::cluster::{Entry, Membership, Node};

/// How many states are remembered. A replica that is further behind is compared again once it has caught up.
const STATES_MAX: usize = 2_000;

/// The committed history.
#[derive(Debug, Default)]
pub(super) struct Agreement {
    entries: Vec<Entry>,
    /// After each of the newest entries.
    states: BTreeMap<usize, State>,
    state: State,
    proposed: BTreeMap<(usize, u64), State>,
    leaders: BTreeMap<u64, Node>,
    membership: Arc<Membership>,
}

impl Agreement {
    pub(super) fn new(founding: Membership) -> Self {
        Self { membership: Arc::new(founding), ..Self::default() }
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn membership(&self) -> Arc<Membership> {
        self.membership.clone()
    }

    pub(super) fn length(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn proposed(&mut self, index: usize, term: u64, working: State) {
        self.proposed.insert((index, term), working);
    }

    /// A replica is the first to fold this entry, which leads to `state`: it is history now.
    pub(super) fn extend(&mut self, entry: &Entry, state: State) -> Result<(), Violation> {
        self.entries.push(entry.clone());
        if let Some(members) = &entry.members {
            self.membership = members.clone();
        }
        let index = self.entries.len();
        let working = self.proposed.remove(&(index, entry.term));
        self.proposed.retain(|(at, _), _| *at > index);
        let is_equal = working.as_ref().is_none_or(|working| *working == state);
        self.state = working.filter(|_| is_equal).unwrap_or(state);
        self.states.insert(index, self.state.clone());
        if self.states.len() > STATES_MAX {
            self.states.pop_first();
        }
        demand(is_equal, "the applied state equals the leader's working state", || {
            format!("the leader of term {} decided entry {index} on another state", entry.term)
        })
    }

    pub(super) fn elected(&mut self, term: u64, leader: Node) -> Result<(), Violation> {
        let Some(other) = self.leaders.insert(term, leader) else { return Ok(()) };
        demand(false, "a term has one leader", || {
            format!("masters {other} and {leader} lead term {term}")
        })
    }

    pub(super) fn released(&self, index: usize, term: Option<u64>) -> Result<(), Violation> {
        let committed = index.checked_sub(1).and_then(|at| self.entries.get(at));
        let held = index == 0 || term.is_some() && committed.map(|entry| entry.term) == term;
        demand(held, "effects follow the commit", || {
            format!("entry {index} of term {term:?}; {} are committed", self.entries.len())
        })
    }

    /// A replica has folded entry `index`, which led it to `state`.
    pub(super) fn applied(
        &self,
        index: usize,
        entry: &Entry,
        state: &mut State,
    ) -> Result<(), Violation> {
        let known = &self.entries[index - 1];
        demand(known == entry, "committed entries are never lost or replaced", || {
            format!("entry {index} of term {} was another one, of term {}", entry.term, known.term)
        })?;
        self.compare(index, state, "replicas are equal at an index")
    }

    /// A replica has started from a snapshot.
    pub(super) fn restored(&self, index: usize, state: &mut State) -> Result<(), Violation> {
        self.compare(index, state, "a snapshot is the state")
    }

    fn compare(
        &self,
        index: usize,
        state: &mut State,
        invariant: &'static str,
    ) -> Result<(), Violation> {
        let Some(known) = self.states.get(&index) else { return Ok(()) };
        demand(state == known, invariant, || format!("states differ at entry {index}"))?;
        state.clone_from(known);
        Ok(())
    }
}
