//! A simulated replica: committed state, snapshots and recovery after a restart.

use statemachine::{Batch, Event, State};

use super::Entry;
use crate::bug::Bug;
use crate::invariants::Oracle;

/// Entries between two snapshots.
const SNAPSHOT_EVERY: usize = 40;

/// One replica.
#[derive(Debug, Default)]
pub struct Replica {
    /// What is committed and folded.
    pub state: State,
    /// How many entries that is.
    pub applied: usize,
    /// How many entries it holds; encoded when it is read.
    snapshot: Option<(usize, State)>,
}

impl Replica {
    /// Folds one more entry, and compares the outcome with that of every other replica.
    pub fn apply(&mut self, entry: &Entry, bug: Option<Bug>, oracle: &mut Oracle) {
        let before = self.state.clone();
        self.applied += 1;
        match Batch::decode(&entry.payload) {
            Ok(batch) => fold(&mut self.state, batch, bug),
            Err(_) if entry.payload.is_empty() => {}
            Err(error) => oracle.fail("an entry decodes", format!("{}: {error}", self.applied)),
        }
        oracle.applied(self.applied, entry, &mut self.state);
        if self.applied.is_multiple_of(SNAPSHOT_EVERY) {
            let late = bug == Some(Bug::SnapshotWithoutLastBatch);
            self.snapshot = Some((self.applied, if late { before } else { self.state.clone() }));
        }
    }

    /// What a process finds when it starts again.
    pub fn restart(&mut self, oracle: &mut Oracle) {
        self.state = State::default();
        self.applied = 0;
        if let Some((applied, state)) = &self.snapshot {
            self.applied = *applied;
            match State::decode(&state.encode()) {
                Ok(state) => self.state = state,
                Err(error) => oracle.fail("a snapshot decodes", error.to_string()),
            }
            oracle.restored(self.applied, &mut self.state);
        }
    }
}

/// The fold of one batch, or what a planted fault makes of it.
fn fold(state: &mut State, mut batch: Batch, bug: Option<Bug>) {
    if bug == Some(Bug::ReplicaSkipsEvents) {
        for record in &mut batch.records {
            record.events.retain(|event| !matches!(event, Event::TaskAcknowledged(_)));
        }
    }
    batch.apply(state);
}
