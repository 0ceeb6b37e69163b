//! Checks a leader's appends against the local hash chain. This detects divergence after data loss, which Raft's
//! indexes and terms cannot.

use std::sync::{Arc, Weak};

use openraft::raft::AppendEntriesRequest;

use super::log::{LogStore, Shared};
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::raft::{LogId, TypeConfig};
use crate::types::transport::TransportError;

type Append = AppendEntriesRequest<TypeConfig>;

/// A handle on a log that does not keep its files open: a stream to or from a peer may outlive it.
#[derive(Clone, Default)]
pub(crate) struct WeakLog(Weak<Shared>);

impl WeakLog {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self(Arc::downgrade(shared))
    }

    /// Returns the log, if it is still open.
    pub(crate) fn upgrade(&self) -> Option<LogStore> {
        self.0.upgrade().map(LogStore)
    }

    /// Returns the chain hash at the last entry of an append that is sent from this log.
    pub(crate) fn hash_after(&self, request: &Append) -> Option<Hash> {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)?;
        self.hash(last)
    }

    /// Returns the commit index.
    pub(crate) fn committed(&self) -> Option<u64> {
        Some(self.upgrade()?.committed()?.index)
    }

    /// Starts checking a stream of appends.
    pub(crate) fn follow(self) -> ChainCheck {
        ChainCheck { log: self, last: None }
    }

    /// Returns the first of the entries from a leader in `term` that conflicts with a committed entry. A conflict with
    /// an entry from a later term only shows that the leader is deposed, which openraft reports to it.
    fn replaced<'a>(&self, term: u64, mut ids: impl Iterator<Item = &'a LogId>) -> Option<LogId> {
        let log = self.upgrade()?;
        let committed = log.committed()?.index;
        let differs = |at: &LogId| {
            let mark = log.mark(at.index).ok().flatten();
            let log_id = mark.map(|mark| mark.log_id());
            log_id.is_some_and(|here| here != *at && here.leader_id.term <= term)
        };
        ids.find(|at| at.index <= committed && differs(at)).copied()
    }

    /// Returns the chain hash at an entry, if present. Read errors are reported by the code that needs the entry.
    fn hash(&self, at: LogId) -> Option<Hash> {
        let log = self.upgrade()?;
        let mark = log.mark(at.index).ok().flatten()?;
        (mark.log_id() == at).then_some(mark.hash)
    }
}

/// Checks a stream of appends on arrival. An append may arrive before its predecessor is in the log.
pub(crate) struct ChainCheck {
    log: WeakLog,
    /// The end of the previous append.
    last: Option<(LogId, Hash)>,
}

impl ChainCheck {
    /// Rejects an append that would replace a committed entry, or after which the local chain hash would not be
    /// `expected`. openraft rejects an append whose previous entry is not in the log.
    pub(crate) fn check(
        &mut self,
        request: &Append,
        expected: Option<Hash>,
    ) -> Result<(), TransportError> {
        let ids = request.entries.iter().map(|entry| &entry.log_id);
        let term = request.vote.leader_id.term;
        if let Some(at) = self.log.replaced(term, request.prev_log_id.iter().chain(ids)) {
            return Err(TransportError(format!(
                "the leader's entry {} conflicts with a committed entry: a majority has lost acknowledged data, so \
         this member rejects the leader",
                at.index
            )));
        }
        let Some(expected) = expected else { return Ok(()) };
        let base = match request.prev_log_id {
            None => Some(Hash::START),
            Some(before) => {
                let last = self.last.filter(|(last, _)| *last == before);
                last.map(|(_, hash)| hash).or_else(|| self.log.hash(before))
            }
        };
        let Some(base) = base else { return Ok(()) };
        let chain = |hash, entry| Entry::chain(&hash, entry).hash;
        let hash = request.entries.iter().fold(base, chain);
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let Some(last) = last else { return Ok(()) };
        if hash != expected {
            return Err(TransportError(format!(
                "the journals of the leader and this member differ before entry {}: one of them has lost acknowledged \
         data and must be replaced",
                last.index
            )));
        }
        self.last = Some((last, hash));
        Ok(())
    }
}
