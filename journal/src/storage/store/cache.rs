//! Caches the newest entries, so that replicating and applying them needs no disk reads.

use std::collections::VecDeque;
use std::ops::Range;

use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::raft::RaftEntry;

/// A gapless run of the newest entries. May be empty.
pub(crate) struct Cache {
    entries: VecDeque<CachedEntry>,
    bytes: usize,
    max_bytes: usize,
}

struct CachedEntry {
    entry: RaftEntry,
    hash: Hash,
    bytes: usize,
}

impl Cache {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, max_bytes }
    }

    /// Returns the index of the oldest cached entry.
    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(|cached| cached.entry.log_id.index)
    }

    /// Adds the entry after the newest; `bytes` is its encoded size.
    pub(crate) fn push(&mut self, entry: RaftEntry, hash: Hash, bytes: usize) {
        self.bytes += bytes;
        self.entries.push_back(CachedEntry { entry, hash, bytes });
    }

    /// Iterates over the cached entries of `range`; empty if its start is not cached.
    pub(crate) fn range(&self, range: Range<u64>) -> impl Iterator<Item = (&RaftEntry, usize)> {
        self.within(range).map(|cached| (&cached.entry, cached.bytes))
    }

    /// Encodes the cached entries of `range`; empty if its start is not cached.
    pub(crate) fn records(&self, range: Range<u64>) -> Vec<(u64, Vec<u8>)> {
        self.chained(range).map(|entry| (entry.index, entry.encode())).collect()
    }

    /// Iterates over the cached entries of `range` with their hashes; empty if its start is not cached.
    pub(crate) fn chained(&self, range: Range<u64>) -> impl Iterator<Item = Entry> {
        self.within(range).map(|cached| Entry::with_hash(&cached.entry, cached.hash))
    }

    /// Returns the term and chain hash of a cached entry.
    pub(crate) fn hash(&self, index: u64) -> Option<(u64, Hash)> {
        let cached = self.entries.get(self.position(index)?)?;
        Some((crate::types::raft::term_of(&cached.entry.log_id), cached.hash))
    }

    /// Drops the entries from `index` on.
    pub(crate) fn truncate(&mut self, index: u64) {
        while self.entries.back().is_some_and(|cached| cached.entry.log_id.index >= index) {
            self.drop_one(VecDeque::pop_back);
        }
    }

    /// Drops the entries up to and including `index`.
    pub(crate) fn purge(&mut self, index: u64) {
        while self.first().is_some_and(|first| first <= index) {
            self.drop_one(VecDeque::pop_front);
        }
    }

    /// Evicts the oldest entries beyond the limit, but only those before `durable_end`, which can be read back from
    /// disk.
    pub(crate) fn shrink(&mut self, durable_end: u64) {
        self.shrink_to(self.max_bytes, durable_end);
    }

    /// Evicts the oldest entries before `end` while the cache exceeds `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize, end: u64) {
        while self.bytes > bytes && self.first().is_some_and(|first| first < end) {
            self.drop_one(VecDeque::pop_front);
        }
    }

    fn within(&self, range: Range<u64>) -> impl Iterator<Item = &CachedEntry> {
        let skip = self.position(range.start).unwrap_or(self.entries.len());
        let entries = self.entries.iter().skip(skip);
        entries.take_while(move |cached| cached.entry.log_id.index < range.end)
    }

    fn position(&self, index: u64) -> Option<usize> {
        index.checked_sub(self.first()?).and_then(|position| usize::try_from(position).ok())
    }

    fn drop_one(&mut self, pop: fn(&mut VecDeque<CachedEntry>) -> Option<CachedEntry>) {
        if let Some(cached) = pop(&mut self.entries) {
            self.bytes -= cached.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::raft::log_id;

    fn cache(indexes: Range<u64>) -> Cache {
        let mut cache = Cache::new(30);
        for index in indexes {
            let entry = RaftEntry { log_id: log_id(1, index), payload: EntryPayload::Blank };
            cache.push(entry, Hash([index as u8; 32]), 10);
        }
        cache
    }

    fn check(cache: &Cache, range: Range<u64>, expected: &[u64]) {
        let found: Vec<u64> = cache.range(range).map(|(entry, _)| entry.log_id.index).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_range_is_served_only_if_its_start_is_cached() {
        let cache = cache(5..9);
        check(&cache, 5..7, &[5, 6]);
        check(&cache, 7..99, &[7, 8]);
        check(&cache, 3..7, &[]);
        check(&cache, 9..12, &[]);
        assert_eq!(cache.hash(8), Some((1, Hash([8; 32]))));
        assert_eq!(cache.hash(4), None);
        assert_eq!(cache.hash(9), None);
    }

    #[test]
    fn truncates_purges_and_shrinks() {
        let mut cache = cache(1..7);
        cache.truncate(6);
        check(&cache, 1..9, &[1, 2, 3, 4, 5]);
        cache.purge(1);
        check(&cache, 2..9, &[2, 3, 4, 5]);
        cache.shrink(2);
        assert_eq!(cache.first(), Some(2), "what is not flushed stays, whatever its size");
        cache.shrink(10);
        check(&cache, 3..9, &[3, 4, 5]);
        cache.shrink_to(0, 5);
        let chained = |range| cache.chained(range).map(|it| it.index).collect::<Vec<_>>();
        assert_eq!([4..9, 5..9, 7..9].map(chained), [vec![], vec![5], vec![]]);
    }
}
