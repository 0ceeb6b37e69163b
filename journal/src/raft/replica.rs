//! Implements openraft's state machine on top of the [`Machine`](crate::Machine) thread.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use tokio::sync::watch;

use crate::raft::applier::{AppliedState, Applier};
use crate::runtime;
use crate::storage::snapshot::{Header, SnapshotFile, Snapshots};
use crate::storage::store::LogStore;
use crate::types::error::Report;
use crate::types::fault::Fault;
use crate::types::format::Mark;
use crate::types::machine::{ApplyError, Committed, SnapshotSource};
use crate::types::raft::{
    ApplyResponse, LogId, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig, term_of,
};

/// How many entries go to the machine's thread at a time.
const MAX_APPLY_ENTRIES: usize = 256;

pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// The state machine as openraft uses it. Its thread outlives a Raft instance, so that the state need not be rebuilt
/// when the journal restarts in place.
#[derive(Clone)]
pub(crate) struct Replica {
    pub(crate) applier: Applier,
    pub(crate) applied: Arc<watch::Sender<u64>>,
    pub(crate) snapshots: Snapshots,
    pub(crate) store: LogStore,
    /// The approximate size of a segment.
    pub(crate) segment_bytes: u64,
    pub(crate) fault: Fault,
}

impl Replica {
    /// Writes a snapshot of the current state, unless one exists. This bypasses openraft, which would stop permanently
    /// on a full disk.
    pub(crate) async fn take_snapshot(&self) -> io::Result<()> {
        let building = self.snapshots.building.acquire().await;
        let _one = building.map_err(io::Error::other)?;
        let (source, applied, membership) = self.applier.run(capture).await?;
        let Some(applied) = applied else {
            return Ok(());
        };
        let newest = self.snapshots.newest();
        if newest.is_some_and(|newest| newest.header.mark.index >= applied.index) {
            return Ok(());
        }
        let mark = self.store.mark(applied.index)?.ok_or_else(|| {
            io::Error::other(format!("the hash at entry {} is unknown", applied.index))
        })?;
        let snapshots = self.snapshots.clone();
        let header = Header { mark, packed: true, membership };
        let write = move || snapshots.write(&header, &*source);
        let written = runtime::spawn_blocking(write).await.map_err(io::Error::other)??;
        // A snapshot that is newer than the log on disk would be mistaken for one from a peer.
        self.store.record_committed(applied);
        self.store.flush().await?;
        let snapshots = self.snapshots.clone();
        let keep = runtime::spawn_blocking(move || snapshots.keep(written));
        keep.await.map_err(io::Error::other)?.map(drop)
    }

    /// Closes the committed entries that the snapshot at `mark` replaces, so that they are archived.
    async fn close_replaced(&self, mark: Mark) {
        // Starting from a local snapshot replaces nothing.
        if self.snapshots.newest().is_some_and(|newest| newest.header.mark == mark) {
            return;
        }
        // One leader wrote all entries of a term, so those before a committed entry are committed too.
        let is_of_term = self.store.last().is_some_and(|last| last.term == mark.term);
        let committed = if is_of_term { mark.index } else { *self.applied.borrow() };
        loop {
            match self.store.close(committed, self.segment_bytes, 1).await {
                Ok(true) => {}
                Ok(false) => break,
                // Continue: the snapshot may repair the cause.
                Err(error) => {
                    tracing::error!(%error, "cannot archive the entries that a snapshot replaces");
                    break;
                }
            }
        }
    }

    /// Applies the entries on this thread if the machine has prepared them all, which saves two wake-ups. Otherwise
    /// returns them.
    fn apply_prepared(&self, entries: Vec<RaftEntry>) -> Result<BatchResult, Vec<RaftEntry>> {
        let is_prepared = |state: &AppliedState, entry: &RaftEntry| match &entry.payload {
            EntryPayload::Normal(payload) => state.machine.is_prepared(&payload.bytes),
            EntryPayload::Blank | EntryPayload::Membership(_) => false,
        };
        match self.applier.try_lock() {
            Some(mut state) if entries.iter().all(|entry| is_prepared(&state, entry)) => {
                Ok(apply_all(&mut state, entries))
            }
            _ => Err(entries),
        }
    }

    async fn apply_batch(&self, entries: Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let with_response = |(entry, responder): EntryResponder<TypeConfig>| {
            let blank = matches!(entry.payload, EntryPayload::Blank);
            (entry, responder.map(|responder| (responder, ApplyResponse { blank })))
        };
        let (entries, responses): (Vec<_>, Vec<_>) = entries.into_iter().map(with_response).unzip();
        let (applied, result) = match self.apply_prepared(entries) {
            Ok(done) => done,
            Err(entries) => {
                let done = self.applier.run(move |state| apply_all(state, entries)).await;
                done.inspect_err(|error| {
                    self.fault.report_machine(*self.applied.borrow() + 1, error);
                })?
            }
        };
        self.applied.send_replace(applied.map_or(0, |applied| applied.index));
        result.map_err(|(index, error)| {
            self.fault.report_machine(index, &error);
            io::Error::other(error)
        })?;
        for (responder, applied) in responses.into_iter().flatten() {
            responder.send(applied);
        }
        Ok(())
    }
}

type CapturedState = (Box<dyn SnapshotSource>, Option<LogId>, StoredMembership);

fn capture(applier: &mut AppliedState) -> CapturedState {
    (applier.machine.snapshot(), applier.applied, applier.membership.clone())
}

/// The last applied entry, and the index and cause of a failure.
type BatchResult = (Option<LogId>, Result<(), (u64, ApplyError)>);

fn apply_all(applier: &mut AppliedState, entries: Vec<RaftEntry>) -> BatchResult {
    let result = entries.into_iter().try_for_each(|entry| apply(applier, entry));
    applier.machine.publish();
    (applier.applied, result)
}

fn apply(applier: &mut AppliedState, entry: RaftEntry) -> Result<(), (u64, ApplyError)> {
    let log_id = entry.log_id;
    match entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Normal(payload) => {
            let (index, term) = (log_id.index, term_of(&log_id));
            let committed = Committed { index, term, payload: payload.bytes };
            applier.machine.apply(&committed).map_err(|error| (index, error))?;
        }
        EntryPayload::Membership(membership) => {
            applier.membership = StoredMembership::new(Some(log_id), membership);
        }
    }
    applier.applied = Some(log_id);
    Ok(())
}

fn restore(applier: &mut AppliedState, snapshot: &SnapshotFile) -> Result<(), ApplyError> {
    let mut content = snapshot.content().map_err(|error| ApplyError(error.to_string()))?;
    applier.machine.restore(&mut content)?;
    applier.applied = Some(snapshot.header.mark.log_id());
    applier.membership = snapshot.header.membership.clone();
    Ok(())
}

impl RaftStateMachine<TypeConfig> for Replica {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = ExistingSnapshot;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.applier.run(|applier| (applier.applied, applier.membership.clone())).await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(MAX_APPLY_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            self.apply_batch(chunk.into_iter().collect::<io::Result<_>>()?).await?;
        }
        Ok(())
    }

    /// openraft forces a builder when it finds purged entries and no snapshot. Building then fails, so the journal does
    /// not open with an incomplete state.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<ExistingSnapshot> {
        let newest = self.snapshots.newest();
        (force || newest.is_some()).then_some(ExistingSnapshot(newest))
    }

    async fn get_snapshot_builder(&mut self) -> ExistingSnapshot {
        ExistingSnapshot(self.snapshots.newest())
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let index = snapshot.header.mark.index;
        self.store.remember(snapshot.header.mark);
        self.close_replaced(snapshot.header.mark).await;
        let restoring = snapshot.clone();
        let restored = self.applier.run(move |applier| restore(applier, &restoring)).await?;
        restored.map_err(|error| {
            self.fault.report_machine(index, &Report(&error));
            io::Error::other(error)
        })?;
        let snapshots = self.snapshots.clone();
        let keep = runtime::spawn_blocking(move || snapshots.keep(snapshot));
        keep.await.map_err(io::Error::other)??;
        self.applied.send_replace(index);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.newest().map(announce))
    }
}

/// Passes the newest snapshot, which is already written, to openraft.
pub(crate) struct ExistingSnapshot(pub(crate) Option<SnapshotFile>);

impl RaftSnapshotBuilder<TypeConfig> for ExistingSnapshot {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let missing = "no intact snapshot covers the pruned entries";
        self.0.clone().map(announce).ok_or_else(|| io::Error::other(missing))
    }
}

fn announce(file: SnapshotFile) -> Snapshot {
    Snapshot { meta: file.header.meta(), snapshot: file }
}
