//! Applies committed entries to this master's state and publishes it to readers.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use bytes::Bytes;
use journal::runtime::planted;
use journal::{ApplyError, Committed, Machine, SnapshotSource};
use statemachine::{Batch, State};
use tokio::sync::broadcast;

/// The committed state at one index. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CommittedState {
    /// Index of the last entry folded in.
    pub index: u64,
    /// The state.
    pub state: State,
}

/// Entries that listeners may be behind before they read them from the journal's files.
const ENTRIES_BEHIND_MAX: usize = 256;

/// What a replica has done.
#[derive(Clone, Debug)]
pub(crate) enum Applied {
    /// It has folded an entry.
    Entry(Committed),
    /// It was far behind and took a whole state in the place of entries.
    Snapshot,
}

/// Where readers find the newest committed state, without ever waiting for the fold, and hear of entries
/// once they are part of it.
#[derive(Clone, Debug)]
pub struct Reader {
    newest: Arc<ArcSwap<CommittedState>>,
    proposed: Arc<Mutex<ProposedStates>>,
    applied: broadcast::Sender<Applied>,
}

impl Default for Reader {
    fn default() -> Self {
        let (newest, proposed) = Default::default();
        Self { newest, proposed, applied: broadcast::Sender::new(ENTRIES_BEHIND_MAX) }
    }
}

/// Entries that this master has proposed itself, each with the state that follows from it and all before it.
type ProposedStates = VecDeque<(Bytes, State)>;

impl Reader {
    /// Spares the fold of an entry, should it be committed: whoever proposes it has come to this state already.
    pub(crate) fn cache_proposed_state(&self, payload: Bytes, state: State) {
        self.lock().push_back((payload, state));
    }

    /// What was foreseen may never be.
    pub(crate) fn forget(&self) {
        self.lock().clear();
    }

    /// The state after this very entry, if it was foreseen. Compared is where its bytes are, not what they say: the same
    /// may have been proposed on top of something else.
    fn after(&self, payload: &Bytes) -> Option<State> {
        let mut proposed = self.lock();
        let is_it = |(known, _): &(Bytes, State)| {
            known.as_ptr() == payload.as_ptr() && known.len() == payload.len()
        };
        let place = proposed.iter().position(is_it)?;
        proposed.drain(..=place).next_back().map(|(_, state)| state)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, ProposedStates> {
        self.proposed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest committed state.
    pub fn load(&self) -> Arc<CommittedState> {
        self.newest.load_full()
    }

    /// The newest committed state alone; a few reference counts.
    pub fn state(&self) -> State {
        self.newest.load().state.clone()
    }

    /// What is applied from now on.
    pub(crate) fn listen(&self) -> broadcast::Receiver<Applied> {
        self.applied.subscribe()
    }
}

/// The journal's machine: folds batches and publishes the state.
#[derive(Debug, Default)]
pub struct Replica {
    current: CommittedState,
    /// Entries that are folded into it and that nobody has heard of.
    unpublished: Vec<Committed>,
    published: Reader,
}

impl Replica {
    /// An empty replica, and the readers' side of it.
    pub fn new() -> (Self, Reader) {
        let replica = Self::default();
        let reader = replica.published.clone();
        (replica, reader)
    }
}

impl Machine for Replica {
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError> {
        if let Some(state) = self.published.after(&entry.payload) {
            self.current.state = state;
        } else {
            let batch = Batch::decode(&entry.payload);
            let batch = batch.map_err(|error| ApplyError(error.to_string()))?;
            if !(planted("ReplicaSkipsEvents") && entry.index.is_multiple_of(10)) {
                batch.apply(&mut self.current.state);
            }
        }
        self.current.index = entry.index;
        self.unpublished.push(entry.clone());
        Ok(())
    }

    fn publish(&mut self) {
        self.published.newest.store(Arc::new(self.current.clone()));
        for entry in self.unpublished.drain(..) {
            // nobody needs to listen
            let _ = self.published.applied.send(Applied::Entry(entry));
        }
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        let mut captured = self.current.clone();
        if planted("SnapshotIncomplete") {
            captured.state.deadlines.clear();
        }
        Box::new(captured)
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError> {
        let failed = |error: &dyn std::error::Error| ApplyError(error.to_string());
        let mut index = [0; 8];
        from.read_exact(&mut index).map_err(|error| failed(&error))?;
        let state = super::snapshot::read(from).map_err(|error| failed(&error))?;
        self.current = CommittedState { index: u64::from_le_bytes(index), state };
        self.publish();
        let _ = self.published.applied.send(Applied::Snapshot);
        Ok(())
    }
}

impl SnapshotSource for CommittedState {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.index.to_le_bytes())?;
        super::snapshot::write(&self.state, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use statemachine::cluster::LeaderElected;
    use statemachine::{Record, Retention, Time};

    fn entry(index: u64, payload: Vec<u8>) -> Committed {
        Committed { index, term: 1, payload: payload.into() }
    }

    fn elected() -> Vec<u8> {
        let event = LeaderElected {
            term: 1,
            leader: 1,
            cluster: "c".into(),
            frameworks_until: Time(0),
            agents_until: Time(0),
            retention: Retention::default(),
            weights: Vec::new(),
            public: None,
        };
        let record = Record {
            cause: "Lead".into(),
            principal: None,
            origin: None,
            events: vec![event.into()],
        };
        Batch { at: Time(7), records: vec![record] }.encode()
    }

    #[test]
    fn what_is_applied_is_published_and_survives_a_snapshot() {
        let (mut replica, reader) = Replica::new();
        replica.apply(&entry(3, elected())).expect("a batch");
        assert_eq!(reader.load().index, 0);
        replica.publish();
        let frozen = reader.load();
        assert_eq!((frozen.index, &*frozen.state.cluster.id), (3, "c"));

        let mut bytes = Vec::new();
        replica.snapshot().write(&mut bytes).expect("memory takes all");
        let (mut other, reader) = Replica::new();
        other.restore(&mut &*bytes).expect("our own snapshot");
        assert_eq!(reader.load().index, 3);
        assert_eq!(reader.load().state.digest(), frozen.state.digest());
    }

    #[test]
    fn what_was_foreseen_is_not_folded_again() {
        let (mut replica, reader) = Replica::new();
        let [lost, own] = [elected(), elected()].map(Bytes::from);
        let proposed = |id: &str| {
            let mut state = State::default();
            state.cluster.id = id.into();
            state
        };
        reader.cache_proposed_state(lost.clone(), proposed("lost"));
        reader.cache_proposed_state(own.clone(), proposed("own"));
        let mut check = |payload: Bytes, id: &str| {
            replica.apply(&Committed { index: 1, term: 1, payload }).expect("a batch");
            replica.publish();
            assert_eq!(&*reader.load().state.cluster.id, id);
        };
        check(Bytes::copy_from_slice(&own), "c");
        check(own, "own");
        check(lost, "c");
    }

    #[test]
    fn what_cannot_be_understood_stops_the_replica() {
        let (mut replica, reader) = Replica::new();
        let error = replica.apply(&entry(1, b"no batch".to_vec())).expect_err("refused");
        assert!(!error.0.is_empty());
        assert_eq!(reader.load().index, 0);
        assert!(replica.restore(&mut &b"short"[..]).is_err());
    }
}
