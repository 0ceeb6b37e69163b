//! Checks at the start of a leader's stream that this member still has its past.

use std::sync::Arc;

use tokio::sync::watch;

use crate::raft::Raft;
use crate::raft::rebuild::{Rebuild, Rejection, StreamStart};
use crate::storage::lineage::Supersession;
use crate::storage::store::{LogStore, WeakLog};
use crate::types::transport::TransportError;

/// The state that the check needs. It keeps no file open, because an idle stream can outlive the journal.
pub(crate) struct Admission {
    pub(crate) raft: Raft,
    pub(crate) log: WeakLog,
    pub(crate) applied: Arc<watch::Sender<u64>>,
    pub(crate) rebuild: Rebuild,
    pub(crate) supersession: Supersession,
}

impl Admission {
    pub(super) async fn check(&self, start: StreamStart) -> Result<(), Rejection> {
        let store =
            self.log.upgrade().ok_or_else(|| TransportError("the journal is stopped".into()))?;
        if self.raft.is_leader() && self.has_forked(start, &store).await {
            let reason = "this master was reverted to a time when it was the only voter, and has elected itself \
                although its cluster has another leader. Start it with --join and an empty --work-dir, then run \
                `mesolith quorum replace`";
            self.supersession.report(store.dir(), reason);
            return Err(TransportError(reason.into()).into());
        }
        let applied = *self.applied.borrow();
        self.rebuild.admit(start, &store, applied).await
    }

    /// Returns whether this member leads as the only voter, although an election or a commit has succeeded without it.
    async fn has_forked(&self, start: StreamStart, store: &LogStore) -> bool {
        let Some(committed) = start.committed else { return false };
        let node = *self.raft.node_id();
        let sole_term = self.raft.with_raft_state(move |state| {
            let is_alone = state.membership_state.effective().voter_ids().eq([node]);
            (is_alone && state.server_state.is_leader()).then(|| state.vote_ref().leader_id.term)
        });
        let Ok(Some(term)) = sole_term.await else { return false };
        start.term >= term
            || store.last().is_none_or(|last| last.index < committed.index)
            || matches!(store.mark(committed.index), Ok(Some(mark)) if mark.log_id() != committed)
    }
}
