//! Applies committed entries to this master's state and publishes it to readers.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use journal::runtime::planted;
use journal::{ApplyError, Committed, Machine, SnapshotSource};
use scheduler::stored;
use scheduler_core::Entry;
use statemachine::{Event, State};
use tokio::sync::broadcast;

/// The committed state at one index. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CommittedState {
    /// The index of the last applied entry.
    pub index: u64,
    /// The state.
    pub state: State,
}

/// The committed states of both state machines at one index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Machines {
    pub(crate) cluster: Arc<CommittedState>,
    pub(crate) scheduler: scheduler_core::State,
}

impl Machines {
    fn apply(&mut self, index: u64, entry: &Entry) {
        let cluster = Arc::make_mut(&mut self.cluster);
        if !(planted("ReplicaSkipsEvents") && index.is_multiple_of(10)) {
            entry.apply(&mut cluster.state, &mut self.scheduler);
        }
        cluster.index = index;
    }
}

impl AsRef<platform_state::State> for Machines {
    fn as_ref(&self) -> &platform_state::State {
        &self.scheduler.platform
    }
}

/// How many entries a subscriber may lag before it must read them from the journal files.
const ENTRIES_BEHIND_MAX: usize = 256;

/// A change of the replica.
#[derive(Clone, Debug)]
pub(crate) enum Applied {
    /// An entry was applied.
    Entry(Committed),
    /// The replica was far behind, and installed a snapshot instead of entries.
    Snapshot,
}

/// Gives readers the newest committed state, and notifies them of applied entries.
#[derive(Clone, Debug)]
pub struct Reader {
    /// Locked for writing only to replace the state, or for an entry that [`is_brief`].
    newest: Arc<RwLock<Arc<Machines>>>,
    proposed: Arc<Mutex<ProposedStates>>,
    /// The states that cached ones have replaced. The leader loop frees them, because that can take long.
    replaced: Arc<Mutex<Vec<Arc<Machines>>>>,
    applied: broadcast::Sender<Applied>,
}

impl Default for Reader {
    fn default() -> Self {
        let (newest, proposed, replaced) = Default::default();
        Self { newest, proposed, replaced, applied: broadcast::Sender::new(ENTRIES_BEHIND_MAX) }
    }
}

/// The entries that this master has proposed, each with the state after it.
type ProposedStates = VecDeque<(Bytes, States)>;
type States = (State, scheduler_core::State);

/// Finds an entry by its payload's address, because the same content may have been proposed on another state.
fn position(proposed: &ProposedStates, payload: &Bytes) -> Option<usize> {
    let is_same =
        |known: &Bytes| known.as_ptr() == payload.as_ptr() && known.len() == payload.len();
    proposed.iter().position(|(known, _)| is_same(known))
}

/// Returns whether applying an entry takes a time that depends on its size, and hardly on that of the state.
fn is_brief(entry: &Entry) -> bool {
    let mut events = entry.cluster.records.iter().flat_map(|record| &record.events);
    entry.scheduler.is_empty()
        && events.all(|event| {
            matches!(
                event,
                Event::OffersMade(_)
                    | Event::OffersAccepted(_)
                    | Event::OffersDeclined(_)
                    | Event::OffersFiltered(_)
                    | Event::TaskLaunched(_)
                    | Event::TaskUpdated(_)
                    | Event::TaskAcknowledged(_)
            )
        })
}

impl Reader {
    fn newest(&self) -> RwLockReadGuard<'_, Arc<Machines>> {
        self.newest.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn newest_mut(&self) -> RwLockWriteGuard<'_, Arc<Machines>> {
        self.newest.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Caches the state after a proposed entry, so that the replica need not apply it again on commit.
    pub(crate) fn cache_proposed_state(&self, payload: Bytes, state: States) {
        self.lock().push_back((payload, state));
    }

    /// Drops the cached states, whose entries may never commit.
    pub(crate) fn clear_proposed_states(&self) {
        self.lock().clear();
        self.free_replaced_states();
    }

    /// Drops the states that cached ones have replaced.
    pub(crate) fn free_replaced_states(&self) {
        let replaced = std::mem::take(&mut *self.lock_replaced());
        drop(replaced);
    }

    fn lock_replaced(&self) -> MutexGuard<'_, Vec<Arc<Machines>>> {
        self.replaced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached state after this entry.
    fn after(&self, payload: &Bytes) -> Option<States> {
        let mut proposed = self.lock();
        let position = position(&proposed, payload)?;
        proposed.drain(..=position).next_back().map(|(_, state)| state)
    }

    fn lock(&self) -> MutexGuard<'_, ProposedStates> {
        self.proposed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the newest committed state with its index.
    pub fn load(&self) -> Arc<CommittedState> {
        self.newest().cluster.clone()
    }

    /// Returns the newest committed states of both state machines.
    pub(crate) fn machines(&self) -> Arc<Machines> {
        self.newest().clone()
    }

    /// Returns the built-in scheduler's newest committed state.
    #[cfg(feature = "simulation")]
    pub fn scheduler(&self) -> scheduler_core::State {
        self.machines().scheduler.clone()
    }

    /// Returns the newest committed state. The clone costs a few reference counts.
    pub fn state(&self) -> State {
        self.load().state.clone()
    }

    /// Subscribes to the entries that are applied from now on.
    pub(crate) fn listen(&self) -> broadcast::Receiver<Applied> {
        self.applied.subscribe()
    }
}

/// The journal's state machine: applies batches and publishes the state.
#[derive(Debug, Default)]
pub struct Replica {
    /// The state, if it is ahead of the published one.
    draft: Option<Arc<Machines>>,
    /// Applied entries that subscribers have not been notified of.
    unpublished: Vec<Committed>,
    /// The states that cached ones have replaced since the last publication.
    replaced: Vec<Arc<Machines>>,
    published: Reader,
}

impl Replica {
    /// Creates an empty replica and its reader.
    pub fn new() -> (Self, Reader) {
        let replica = Self::default();
        let reader = replica.published.clone();
        (replica, reader)
    }

    fn current(&self) -> Arc<Machines> {
        self.draft.clone().unwrap_or_else(|| self.published.machines())
    }
}

impl Machine for Replica {
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError> {
        if let Some((state, scheduler)) = self.published.after(&entry.payload) {
            self.replaced.push(self.current());
            let cluster = Arc::new(CommittedState { index: entry.index, state });
            self.draft = Some(Arc::new(Machines { cluster, scheduler }));
        } else {
            // No leader loop may be running.
            self.published.free_replaced_states();
            let decoded = stored::entry(&entry.payload);
            let decoded = decoded.map_err(|error| ApplyError(error.to_string()))?;
            if self.draft.is_none() && is_brief(&decoded) {
                // A draft would copy every task that the entry changes.
                Arc::make_mut(&mut self.published.newest_mut()).apply(entry.index, &decoded);
            } else {
                let draft = self.draft.get_or_insert_with(|| self.published.machines());
                Arc::make_mut(draft).apply(entry.index, &decoded);
            }
        }
        self.unpublished.push(entry.clone());
        Ok(())
    }

    fn is_prepared(&self, payload: &Bytes) -> bool {
        position(&self.published.lock(), payload).is_some()
    }

    fn publish(&mut self) {
        if let Some(draft) = self.draft.take() {
            let previous = std::mem::replace(&mut *self.published.newest_mut(), draft);
            // This can take long, so the lock must have been released.
            drop(previous);
        }
        self.published.lock_replaced().append(&mut self.replaced);
        for entry in self.unpublished.drain(..) {
            // There may be no subscriber.
            let _ = self.published.applied.send(Applied::Entry(entry));
        }
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        let mut captured = Machines::clone(&self.current());
        if planted("SnapshotIncomplete") {
            Arc::make_mut(&mut captured.cluster).state.deadlines.clear();
        }
        Box::new(captured)
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError> {
        let failed = |error: &dyn std::error::Error| ApplyError(error.to_string());
        let mut index = [0; 8];
        from.read_exact(&mut index).map_err(|error| failed(&error))?;
        let (state, scheduler) = super::snapshot::read(from).map_err(|error| failed(&error))?;
        let cluster = Arc::new(CommittedState { index: u64::from_le_bytes(index), state });
        self.draft = Some(Arc::new(Machines { cluster, scheduler }));
        self.publish();
        let _ = self.published.applied.send(Applied::Snapshot);
        Ok(())
    }
}

impl SnapshotSource for Machines {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        self.cluster.write(to)?;
        to.write_all(&self.scheduler.encode())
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
    use statemachine::Batch;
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
    fn applied_entries_are_published_and_survive_a_snapshot() {
        let (mut replica, reader) = Replica::new();
        replica.apply(&entry(3, elected())).expect("a batch");
        assert_eq!(reader.load().index, 0);
        replica.publish();
        let committed = reader.load();
        assert_eq!((committed.index, &*committed.state.cluster.id), (3, "c"));

        let mut bytes = Vec::new();
        replica.snapshot().write(&mut bytes).expect("written");
        let (mut other, reader) = Replica::new();
        other.restore(&mut &*bytes).expect("our own snapshot");
        assert_eq!(reader.load().index, 3);
        assert_eq!(reader.load().state.digest(), committed.state.digest());
    }

    #[test]
    fn a_brief_entry_changes_only_a_state_that_no_reader_holds() {
        let (mut replica, reader) = Replica::new();
        let brief = |index| entry(index, Batch { at: Time(index), records: Vec::new() }.encode());
        let address = Arc::as_ptr(&reader.load());
        replica.apply(&brief(1)).expect("a batch");
        let held = reader.load();
        assert_eq!((held.index, Arc::as_ptr(&held)), (1, address));
        replica.apply(&brief(2)).expect("a batch");
        assert_eq!((held.index, reader.load().index), (1, 2));
        // It must not overtake an unpublished entry.
        replica.apply(&entry(3, elected())).expect("a batch");
        replica.apply(&brief(4)).expect("a batch");
        assert_eq!(reader.load().index, 2);
        replica.publish();
        assert_eq!((reader.load().index, &*reader.state().cluster.id), (4, "c"));
    }

    #[test]
    fn a_cached_proposed_state_is_reused() {
        let (mut replica, reader) = Replica::new();
        let [lost, own] = [elected(), elected()].map(Bytes::from);
        let proposed = |id: &str| {
            let mut state = State::default();
            state.cluster.id = id.into();
            state
        };
        reader.cache_proposed_state(
            lost.clone(),
            (proposed("lost"), scheduler_core::State::default()),
        );
        reader
            .cache_proposed_state(own.clone(), (proposed("own"), scheduler_core::State::default()));
        let mut check = |payload: Bytes, id: &str| {
            let is_cached = id != "c";
            assert_eq!(replica.is_prepared(&payload), is_cached);
            replica.apply(&Committed { index: 1, term: 1, payload }).expect("a batch");
            replica.publish();
            assert_eq!(&*reader.load().state.cluster.id, id);
            assert_eq!(reader.lock_replaced().len(), usize::from(is_cached));
        };
        check(Bytes::copy_from_slice(&own), "c");
        check(own, "own");
        check(lost, "c");
    }

    #[test]
    fn an_undecodable_entry_stops_the_replica() {
        let (mut replica, reader) = Replica::new();
        let error = replica.apply(&entry(1, b"no batch".to_vec())).expect_err("rejected");
        assert!(!error.0.is_empty());
        assert_eq!(reader.load().index, 0);
        assert!(replica.restore(&mut &b"short"[..]).is_err());
    }
}
