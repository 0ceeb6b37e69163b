//! A member's side of its rebuild: detects the reversion, and restricts its acknowledgements and votes.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Receipt;
use crate::runtime;
use crate::storage::reversion::Reversion;
use crate::storage::store::LogStore;
use crate::types::error::OpenError;
use crate::types::raft::LogId;
use crate::types::transport::TransportError;

/// The first message of a leader's stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamStart {
    pub(crate) term: u64,
    pub(crate) receipt: Receipt,
    pub(crate) committed: Option<LogId>,
}

/// Why a leader's stream is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error(
        "the member was reverted, and is rebuilt once the other voters have confirmed the leader"
    )]
    Unconfirmed { challenge: u64 },
    #[error(transparent)]
    Other(#[from] TransportError),
}

/// This member's rebuild, if one is in progress. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Rebuild {
    pending: Arc<Mutex<Option<Pending>>>,
    /// The content of the `reverted` file. The lock orders its writes.
    saved: Arc<tokio::sync::Mutex<Option<Reversion>>>,
}

#[derive(Clone, Copy)]
struct Pending {
    reversion: Reversion,
    /// Distinguishes a confirmation that began after this detection from an earlier one.
    challenge: u64,
}

impl Rebuild {
    /// Resumes the rebuild that is recorded in `dir`, if any.
    pub(crate) fn load(dir: &Path) -> Result<Self, OpenError> {
        let saved = Reversion::load(dir)?.filter(|_| !runtime::planted("ReversionForgotten"));
        let pending = saved.map(|reversion| {
            tracing::warn!(
                needs = reversion.floor.index,
                "this member was reverted, and is not rebuilt yet"
            );
            Pending { reversion, challenge: runtime::random() }
        });
        Ok(Self { pending: Arc::new(pending.into()), saved: Arc::new(saved.into()) })
    }

    /// Returns whether a rebuild is in progress.
    pub(crate) fn is_pending(&self) -> bool {
        self.lock().is_some()
    }

    /// Returns whether this member may vote in `term` for a candidate, including itself, whose log ends at `last`.
    pub(crate) fn may_vote(&self, term: u64, last: Option<LogId>) -> bool {
        self.lock().is_none_or(|Pending { reversion, .. }| {
            (reversion.is_confirmed && term > reversion.term && last >= Some(reversion.floor))
                || runtime::planted("RevertedMemberVotes")
        })
    }

    /// Decides whether openraft may receive a leader's stream. `applied` covers a snapshot that is not in `store` yet.
    pub(crate) async fn admit(
        &self,
        start: StreamStart,
        store: &LogStore,
        applied: u64,
    ) -> Result<(), Rejection> {
        let mut saved = self.saved.lock().await;
        let last = store.last().map(|mark| mark.log_id());
        // A later leader may truncate entries that this one could not commit.
        if let Some(lost) =
            start.receipt.acknowledged.filter(|entry| Some(*entry) > last && entry.index > applied)
            && store.term() <= start.term
        {
            self.detect(start, lost, last);
        }
        let verdict = self.confirm(start);
        let pending = self.lock().map(|pending| pending.reversion);
        let pending = pending.filter(|reversion| {
            !reversion.is_confirmed || store.last_durable() < Some(reversion.floor)
        });
        if pending != *saved {
            save(pending, store.clone()).await?;
            *saved = pending;
        }
        if pending.is_none() && self.lock().take().is_some() {
            tracing::info!("this member is rebuilt, and votes again");
        }
        verdict
    }

    /// Starts a rebuild, unless the current one covers the entry `lost`.
    pub(super) fn detect(&self, start: StreamStart, lost: LogId, newest: Option<LogId>) {
        let mut pending = self.lock();
        let known = pending.map(|pending| pending.reversion);
        if known.is_some_and(|known| (start.term, lost) <= (known.term, known.floor)) {
            return;
        }
        let floors = [start.receipt.floor, start.committed, known.map(|known| known.floor)];
        let floor = floors.into_iter().flatten().fold(lost, Ord::max);
        let reversion = Reversion { term: start.term, floor, is_confirmed: false };
        *pending = Some(Pending { reversion, challenge: runtime::random() });
        tracing::error!(
            acknowledged = lost.index,
            last = newest.map(|entry| entry.index),
            "this member was reverted: it lacks entries that it acknowledged, as after a boot from an older copy of \
             its disk; the leader will rebuild it"
        );
    }

    /// Accepts a leader whose term is confirmed.
    pub(super) fn confirm(&self, start: StreamStart) -> Result<(), Rejection> {
        let mut pending = self.lock();
        let Some(Pending { reversion, challenge }) = &mut *pending else { return Ok(()) };
        let StreamStart { term, receipt, .. } = start;
        if term < reversion.term {
            let cause = "the member was reverted; it follows a later leader";
            return Err(TransportError(cause.into()).into());
        }
        if !reversion.is_confirmed {
            if !receipt.is_pair && receipt.confirmed != Some(*challenge) {
                return Err(Rejection::Unconfirmed { challenge: *challenge });
            }
            let floor = receipt.floor.into_iter().fold(reversion.floor, Ord::max);
            *reversion = Reversion { term, floor, is_confirmed: true };
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Option<Pending>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes or deletes the file. Holding `store` makes a shutdown wait for that.
async fn save(reversion: Option<Reversion>, store: LogStore) -> Result<(), TransportError> {
    let write = move || match reversion {
        Some(reversion) => reversion.save(store.dir()),
        None => Reversion::clear(store.dir()),
    };
    let written =
        runtime::spawn_blocking(write).await.map_err(io::Error::other).and_then(|written| written);
    written.map_err(|error| {
        TransportError(format!("cannot record the rebuild of the reverted member: {error}"))
    })
}
