//! Format versions, table definitions and fixed-size records. See `docs/internals/journal-format.md`.

use std::path::Path;

use redb::TableDefinition;

use crate::types::chain::Hash;
use crate::types::raft::{LogId, log_id, term_of};

/// The format of a journal's identity and tail, and of uncompressed segments and snapshots.
pub const FORMAT: u32 = 1;
/// The format of compressed segments and snapshots, which is otherwise [`FORMAT`].
pub(crate) const PACKED_FORMAT: u32 = 2;

/// The format of compact segments, and of the identity of a directory that may contain them.
pub(crate) const COMPACT_FORMAT: u32 = 4;
/// The highest format of a directory's identity. Formats above [`COMPACT_FORMAT`] differ only in their payloads.
pub const LATEST_FORMAT: u32 = 9;

/// Index to encoded entry.
pub(crate) const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
/// A file's metadata, by key.
pub(crate) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// Keys of [`META`].
pub(crate) mod key {
    /// u32, little-endian: [`FORMAT`](crate::FORMAT) or [`PACKED_FORMAT`](crate::PACKED_FORMAT).
    pub(crate) const FORMAT: &str = "format";
    /// Tail: the vote, named rmp.
    pub(crate) const VOTE: &str = "vote";
    /// Tail: index and term of an entry known to be committed.
    pub(crate) const COMMITTED: &str = "committed";
    /// Tail: mark of the last pruned entry.
    pub(crate) const PURGED: &str = "purged";
    /// Tail: mark of the last entry that moved into a segment.
    pub(crate) const CLOSED: &str = "closed";
    /// Tail: incarnation of its member, as text.
    pub(crate) const MEMBER: &str = "member";
    /// Tail: number of its last write, u64, little-endian.
    pub(crate) const WRITE: &str = "write";
    /// Segment: the hash that the first entry is chained to.
    pub(crate) const BASE: &str = "base";
    /// Segment: mark of the last entry.
    pub(crate) const LAST: &str = "last";
    /// Segment: the parameters of its subject index.
    pub(crate) const ABOUT: &str = "about";
    /// Segment: when it was closed, ms since 1970.
    pub(crate) const CLOSED_AT_MS: &str = "closed_at_ms";
    /// Segment: [`check`](crate::check) of `base`, `last` and `closed_at_ms`; absent in older versions.
    pub(crate) const CHECK: &str = "check";
}

/// Computes the checksum of a segment's metadata, which redb does not verify on reads.
pub(crate) fn check(marks: [&[u8]; 3]) -> [u8; 16] {
    let mut check = [0; 16];
    check.copy_from_slice(&blake3::hash(&marks.concat()).as_bytes()[..16]);
    check
}

/// One position of the journal together with the hash of everything up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) hash: Hash,
}

impl Mark {
    pub(crate) fn log_id(&self) -> LogId {
        log_id(self.term, self.index)
    }

    /// index, term (u64, little-endian), hash (32 bytes).
    pub(crate) fn encode(&self) -> [u8; 48] {
        let mut bytes = [0; 48];
        bytes[..8].copy_from_slice(&self.index.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.term.to_le_bytes());
        bytes[16..].copy_from_slice(&self.hash.0);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (position, hash) = bytes.split_at_checked(16)?;
        let position = decode_log_id(position)?;
        Some(Self {
            index: position.index,
            term: term_of(&position),
            hash: Hash(hash.try_into().ok()?),
        })
    }
}

/// index, term (u64, little-endian).
pub(crate) fn encode_log_id(id: &LogId) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&id.index.to_le_bytes());
    bytes[8..].copy_from_slice(&term_of(id).to_le_bytes());
    bytes
}

pub(crate) fn decode_log_id(bytes: &[u8]) -> Option<LogId> {
    let (index, term) = bytes.split_at_checked(8)?;
    let index = u64::from_le_bytes(index.try_into().ok()?);
    Some(log_id(u64::from_le_bytes(term.try_into().ok()?), index))
}

/// Parses the first and last index from `history-<first>-<last>.redb`.
pub(crate) fn range_in_name(path: &Path) -> Option<(u64, u64)> {
    let name = path.file_name()?.to_str()?;
    let (first, last) = name.strip_prefix("history-")?.strip_suffix(".redb")?.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

/// A snapshot is intact, but has a format that this version does not read.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("it has journal format {0}, not {PACKED_FORMAT}")]
pub(crate) struct OtherFormat(pub(crate) u32);

/// The largest payload.
pub const MAX_PROPOSAL_BYTES: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_survive_a_round_trip_and_no_other_length() {
        let mark = Mark { index: 7, term: 3, hash: Hash([9; 32]) };
        assert_eq!(Mark::decode(&mark.encode()), Some(mark));
        assert_eq!(Mark::decode(&mark.encode()[1..]), None);
        assert_eq!(Mark::decode(&[]), None);
        assert_eq!(decode_log_id(&encode_log_id(&mark.log_id())), Some(mark.log_id()));
        assert_eq!(decode_log_id(&[0; 15]), None);
    }
}
