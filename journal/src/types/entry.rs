//! A journal entry and its encoding on disk and between peers.

use bytes::Bytes;
use openraft::EntryPayload;

use crate::types::chain::Hash;
use crate::types::format::Mark;
use crate::types::raft::{Payload, RaftEntry, RaftMembership, log_id, term_of};

/// One entry of the journal, as a reader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Position in the journal.
    pub index: u64,
    /// Raft term in which it was proposed.
    pub term: u64,
    /// The kind of entry.
    pub kind: Kind,
    /// The proposal, for [`Kind::Normal`]; otherwise the journal's own data.
    pub payload: Bytes,
    /// Covers this entry and all before it.
    pub hash: Hash,
}

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// A new leader's first entry; empty.
    Blank = 0,
    /// A proposal.
    Normal = 1,
    /// A change of membership, as named rmp.
    Membership = 2,
}

impl Kind {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        [Self::Blank, Self::Normal, Self::Membership].into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// Why an entry is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The record is too short, or of a kind that this version does not know.
    #[error("entry {0} is malformed")]
    Malformed(u64),
    /// The hash does not match the content and the previous entry.
    #[error("entry {0} does not match the hash chain: it is corrupt or was altered")]
    Chain(u64),
    /// The compressed block that starts at this entry is corrupt.
    #[error("the compressed block that starts at entry {0} is corrupt")]
    Packed(u64),
}

/// Bytes before the body: kind, term, hash.
const HEAD: usize = 1 + 8 + 32;

impl Entry {
    /// Converts an openraft entry and chains it to `previous`.
    pub(crate) fn chain(previous: &Hash, entry: &RaftEntry) -> Self {
        let unchained = Self::with_hash(entry, Hash::START);
        let Self { index, term, kind, payload, .. } = &unchained;
        let hash = previous.link(*index, *term, *kind as u8, payload);
        Self { hash, ..unchained }
    }

    /// Converts an openraft entry whose hash is known.
    pub(crate) fn with_hash(entry: &RaftEntry, hash: Hash) -> Self {
        let (kind, payload) = match &entry.payload {
            EntryPayload::Blank => (Kind::Blank, Bytes::new()),
            EntryPayload::Normal(payload) => (Kind::Normal, payload.bytes.clone()),
            EntryPayload::Membership(membership) => (Kind::Membership, encode(membership)),
        };
        let (index, term) = (entry.log_id.index, term_of(&entry.log_id));
        Self { index, term, kind, payload, hash }
    }

    /// Converts to an openraft entry.
    pub(crate) fn to_raft(&self) -> Result<RaftEntry, EntryError> {
        let payload = match self.kind {
            Kind::Blank => EntryPayload::Blank,
            Kind::Normal => EntryPayload::Normal(Payload::from(self.payload.clone())),
            Kind::Membership => EntryPayload::Membership(
                rmp_serde::from_slice::<RaftMembership>(&self.payload)
                    .map_err(|_| EntryError::Malformed(self.index))?,
            ),
        };
        Ok(RaftEntry { log_id: log_id(self.term, self.index), payload })
    }

    /// Returns its index, term and chain hash.
    pub(crate) fn mark(&self) -> Mark {
        Mark { index: self.index, term: self.term, hash: self.hash }
    }

    /// Returns the length of its [encoding](Self::encode).
    pub(crate) fn encoded_bytes(&self) -> u64 {
        (HEAD + self.payload.len()) as u64
    }

    /// kind (u8), term (u64, little-endian), hash (32 bytes), body.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut record = Vec::with_capacity(HEAD + self.payload.len());
        record.push(self.kind as u8);
        record.extend_from_slice(&self.term.to_le_bytes());
        record.extend_from_slice(&self.hash.0);
        record.extend_from_slice(&self.payload);
        record
    }

    /// Decodes a record without verifying the chain or copying the payload.
    pub(crate) fn decode(index: u64, record: &Bytes) -> Result<Self, EntryError> {
        let read = || {
            let (kind, head) = record.get(..HEAD)?.split_first()?;
            let (term, hash) = head.split_at_checked(8)?;
            Some(Self {
                index,
                term: u64::from_le_bytes(term.try_into().ok()?),
                kind: Kind::from_byte(*kind)?,
                payload: record.slice(HEAD..),
                hash: Hash(hash.try_into().ok()?),
            })
        };
        read().ok_or(EntryError::Malformed(index))
    }

    /// Checks that it follows an entry with the hash `previous`.
    pub(crate) fn check(&self, previous: &Hash) -> Result<(), EntryError> {
        let hash = previous.link(self.index, self.term, self.kind as u8, &self.payload);
        if hash == self.hash { Ok(()) } else { Err(EntryError::Chain(self.index)) }
    }
}

fn encode(membership: &RaftMembership) -> Bytes {
    // Encoding a map of sets and strings cannot fail.
    Bytes::from(rmp_serde::to_vec_named(membership).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;
    use crate::types::member::Member;

    fn check(payload: EntryPayload<Payload, RaftMembership>) {
        let raft = RaftEntry { log_id: log_id(4, 9), payload };
        let entry = Entry::chain(&Hash([1; 32]), &raft);
        let read = Entry::decode(9, &entry.encode().into()).expect("just encoded");
        assert_eq!(read, entry);
        assert_eq!(read.check(&Hash([1; 32])), Ok(()));
        assert_eq!(read.check(&Hash([2; 32])), Err(EntryError::Chain(9)));
        assert_eq!(read.to_raft().expect("its own bytes"), raft);
    }

    #[test]
    fn every_kind_survives_a_round_trip() {
        check(EntryPayload::Blank);
        check(EntryPayload::Normal(Payload::from(Bytes::from_static(b"batch"))));
        let member = Member { address: "a:1".into(), incarnation: "x".into() };
        let nodes = BTreeMap::from([(1, member.clone()), (2, member)]);
        let membership = RaftMembership::new(vec![BTreeSet::from([1, 2])], nodes).expect("valid");
        check(EntryPayload::Membership(membership));
    }

    #[test]
    fn the_encoding_matches_the_documented_format() {
        let payload = EntryPayload::Normal(Payload::from(Bytes::from_static(b"batch")));
        let entry = Entry::chain(&Hash::START, &RaftEntry { log_id: log_id(4, 9), payload });
        let mut hashed = vec![0; 32];
        hashed.extend_from_slice(&[9, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 1]);
        hashed.extend_from_slice(b"batch");
        let hash = blake3::hash(&hashed);
        let mut record = vec![1, 4, 0, 0, 0, 0, 0, 0, 0];
        record.extend_from_slice(hash.as_bytes());
        record.extend_from_slice(b"batch");
        assert_eq!(entry.encode(), record);
    }

    proptest! {
        #[test]
        fn no_record_makes_decode_panic(record in prop::collection::vec(any::<u8>(), 0..80)) {
            if let Ok(entry) = Entry::decode(3, &record.clone().into()) {
                prop_assert_eq!(entry.encode(), record);
            }
        }

        #[test]
        fn a_flipped_bit_is_detected(body in prop::collection::vec(any::<u8>(), 0..64), at: prop::sample::Index) {
            let raft = RaftEntry {
                log_id: log_id(4, 9),
                payload: EntryPayload::Normal(Payload::from(Bytes::from(body))),
            };
            let mut record = Entry::chain(&Hash::START, &raft).encode();
            let bit = at.index(record.len() * 8);
            record[bit / 8] ^= 1 << (bit % 8);
            let found = Entry::decode(9, &record.into()).and_then(|entry| entry.check(&Hash::START));
            prop_assert!(found.is_err());
        }
    }
}
