//! The log's in-memory state: cache, vote and positions.

use std::collections::BTreeMap;

use openraft::EntryPayload;

use super::cache::Cache;
use super::tail::TailState;
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::format::Mark;
use crate::types::gate::{Sequence, TermGate};
use crate::types::raft::{LogId, Payload, RaftEntry, Vote};

/// How many marks of received snapshots are remembered until the log is purged up to one.
const MAX_KNOWN_MARKS: usize = 4;

pub(crate) struct State {
    pub(crate) cache: Cache,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// The last entry that was pruned, or that openraft does not use.
    pub(crate) purged: Option<Mark>,
    /// The first entry that has not been pruned.
    pub(crate) kept: u64,
    /// The entry from which the tail continues if there are no segments.
    pub(crate) base: Option<Mark>,
    /// The newest entry, or `purged` when there is none.
    pub(crate) last: Option<Mark>,
    /// Entries before this index are on disk.
    pub(crate) durable_end: u64,
    /// Checks the order of this leader's proposals.
    sequence: Sequence,
    gate: TermGate,
    /// Bytes of all entries appended since the journal was opened.
    pub(crate) appended_bytes: u64,
    /// Bytes of the entries in the tail.
    pub(crate) tail_bytes: u64,
    /// Marks at which snapshots were installed, by index: a purge up to one of them is chained to it.
    known: BTreeMap<u64, Mark>,
}

impl State {
    /// Restores the state from disk. `history` is the newest entry in a segment.
    pub(crate) fn new(
        cache_bytes: usize,
        tail: &TailState,
        history: Option<Mark>,
        gate: TermGate,
    ) -> Self {
        let newest = tail.entries.map(|(_, last)| last);
        let last = [newest, history, tail.base()].into_iter().flatten().max_by_key(|m| m.index);
        Self {
            cache: Cache::new(cache_bytes),
            vote: tail.vote,
            committed: tail.committed,
            purged: tail.purged,
            kept: tail.purged.map_or(0, |mark| mark.index + 1),
            base: tail.base(),
            last,
            durable_end: last.map_or(0, |mark| mark.index + 1),
            appended_bytes: 0,
            tail_bytes: 0,
            sequence: Sequence::default(),
            gate,
            known: BTreeMap::new(),
        }
    }

    /// Chains an entry to the newest and caches it. Returns its index and encoding.
    ///
    /// A proposal that follows a gap becomes a blank entry. Only the proposing leader sees the original: replication
    /// and the state machine read from this log.
    pub(crate) fn append(&mut self, mut entry: RaftEntry) -> (u64, Vec<u8>) {
        if let EntryPayload::Normal(Payload { ticket: Some(ticket), .. }) = entry.payload
            && !self.sequence.admit(ticket)
        {
            self.gate.close(ticket.term);
            entry.payload = EntryPayload::Blank;
        }
        let previous = self.last.map_or(Hash::START, |mark| mark.hash);
        let chained = Entry::chain(&previous, &entry);
        let record = chained.encode();
        let Entry { index, term, hash, .. } = chained;
        self.last = Some(Mark { index, term, hash });
        self.cache.push(entry, hash, record.len());
        self.appended_bytes += record.len() as u64;
        self.tail_bytes += record.len() as u64;
        (index, record)
    }

    /// Records that the entries before `end` are on disk.
    pub(crate) fn flushed(&mut self, end: u64) {
        // Entries that were truncated meanwhile are no longer on disk.
        let newest = self.last.map_or(0, |mark| mark.index + 1);
        self.durable_end = self.durable_end.max(end.min(newest));
        self.cache.shrink(self.durable_end);
    }

    /// Drops the entries after `last`, which becomes the newest.
    pub(crate) fn truncate(&mut self, from: u64, last: Option<Mark>) {
        self.cache.truncate(from);
        self.last = last;
        self.durable_end = self.durable_end.min(from);
    }

    /// Drops the entries up to and including `mark`.
    pub(crate) fn purge(&mut self, mark: Mark) {
        self.cache.purge(mark.index);
        self.purged = Some(mark);
        self.kept = mark.index + 1;
        self.base = Some(mark);
        if self.last.is_none_or(|last| last.index <= mark.index) {
            self.last = Some(mark);
            self.durable_end = self.durable_end.max(mark.index + 1);
        }
        self.known = self.known.split_off(&mark.index);
    }

    /// Records the mark of a snapshot that is about to be installed.
    pub(crate) fn remember(&mut self, mark: Mark) {
        self.known.insert(mark.index, mark);
        while self.known.len() > MAX_KNOWN_MARKS {
            self.known.pop_first();
        }
    }

    /// Returns the mark of a received snapshot at `index`.
    pub(crate) fn known(&self, index: u64) -> Option<Mark> {
        self.known.get(&index).copied()
    }

    /// Returns the mark at `index`, if it is in memory.
    pub(crate) fn mark(&self, index: u64) -> Option<Mark> {
        let cached = self.cache.hash(index).map(|(term, hash)| Mark { index, term, hash });
        let ends = || [self.last, self.purged].into_iter().flatten().find(|m| m.index == index);
        cached.or_else(ends).or_else(|| self.known(index))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::gate::ProposalId;
    use crate::types::raft::log_id;

    #[test]
    fn a_proposal_after_a_gap_becomes_blank_and_closes_its_term() {
        let gate = TermGate::new();
        let mut state = State::new(1 << 20, &TailState::default(), None, gate.clone());
        for (index, sequence) in [0, 1, 3, 4].into_iter().enumerate() {
            let ticket = Some(ProposalId { term: 5, sequence });
            let payload = Payload { bytes: Bytes::from_static(b"batch"), ticket };
            let payload = EntryPayload::Normal(payload);
            state.append(RaftEntry { log_id: log_id(5, index as u64), payload });
        }
        let blank = |(entry, _): (&RaftEntry, usize)| entry.payload == EntryPayload::Blank;
        let blank: Vec<bool> = state.cache.range(0..9).map(blank).collect();
        assert_eq!(blank, [false, false, true, true]);
        assert!(gate.is_closed(5) && !gate.is_closed(6));
    }
}
