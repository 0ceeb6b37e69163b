//! A segment's index from subjects to entries. It is split into checksummed buckets, so that the absence of a subject
//! is verified too.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadOnlyTable, ReadTransaction, TableDefinition, WriteTransaction};

use crate::types::entry::{Entry, Kind};
use crate::types::format::{META, key};
use crate::types::subject::{Subject, Subjects};

/// Number of a piece to its check and its subjects: an rmp array of pairs, of a subject and an array of how far each
/// entry about it lies behind the one before, and the first behind the first of the segment.
const PIECES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("about");
/// So many subjects share a piece, about: who looks for one reads all of them.
const PIECE_SUBJECTS: usize = 32;
/// Smaller buckets consist mostly of hashes, which do not compress.
const COMPRESSED_FROM_BYTES: usize = 1024;

const CHECK_BYTES: usize = 16;

/// How the index of one segment was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Plan {
    /// First entry of the segment.
    first: u64,
    /// Number of the rules that say what entries are about.
    rules: u32,
    pieces: u64,
}

type Piece = Vec<(u64, Vec<u64>)>;

/// Entries by what they are about, in order.
pub(crate) fn index(entries: &[Entry], subjects: Subjects) -> BTreeMap<Subject, Vec<u64>> {
    let mut found: BTreeMap<Subject, Vec<u64>> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| entry.kind == Kind::Normal) {
        for subject in (subjects.of)(&entry.payload) {
            let indexes = found.entry(subject).or_default();
            if indexes.last() != Some(&entry.index) {
                indexes.push(entry.index);
            }
        }
    }
    found
}

/// Writes the index of a segment with these entries.
pub(super) fn write(
    transaction: &WriteTransaction,
    entries: &[Entry],
    subjects: Subjects,
    is_compact: bool,
) -> Result<(), redb::Error> {
    let found = index(entries, subjects);
    let first = entries.first().map_or(0, |first| first.index);
    let count = found.len().div_ceil(PIECE_SUBJECTS).max(1);
    let plan = Plan { first, rules: subjects.rules, pieces: count as u64 };
    let mut pieces = vec![Piece::new(); count];
    for (subject, indexes) in found {
        let mut before = first;
        let steps = indexes.iter().map(|index| index - std::mem::replace(&mut before, *index));
        pieces[plan.place(subject) as usize].push((subject.0, steps.collect()));
    }
    let mut table = transaction.open_table(PIECES)?;
    for (place, piece) in (0..).zip(&pieces) {
        // numbers have no value that rmp could refuse
        let mut content = rmp_serde::to_vec(piece).unwrap_or_default();
        if is_compact && content.len() >= COMPRESSED_FROM_BYTES {
            content = zstd::bulk::compress(&content, 1)?;
        }
        let check = plan.check(place, &content);
        table.insert(place, [&check[..], &content].concat().as_slice())?;
    }
    let plan = plan.encode();
    transaction.open_table(META)?.insert(key::ABOUT, plan.as_slice())?;
    Ok(())
}

impl Plan {
    /// The piece into which a subject belongs.
    fn place(self, subject: Subject) -> u64 {
        subject.0 % self.pieces
    }

    /// Covers the plan too: a piece that is looked for by another is not taken for the right one.
    fn check(self, place: u64, content: &[u8]) -> [u8; CHECK_BYTES] {
        let mut check = [0; CHECK_BYTES];
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.first.to_le_bytes()).update(&self.encode());
        hasher.update(&place.to_le_bytes()).update(content).finalize_xof().fill(&mut check);
        check
    }

    /// rules (u32), pieces (u64), little-endian.
    fn encode(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.rules.to_le_bytes());
        bytes[4..].copy_from_slice(&self.pieces.to_le_bytes());
        bytes
    }

    fn decode(first: u64, bytes: &[u8]) -> Option<Self> {
        let (rules, pieces) = bytes.split_first_chunk()?;
        let (rules, pieces) =
            (u32::from_le_bytes(*rules), u64::from_le_bytes(pieces.try_into().ok()?));
        Some(Self { first, rules, pieces }).filter(|plan| plan.pieces > 0)
    }
}

/// The index of one segment, open for whoever asks.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    table: Arc<ReadOnlyTable<u64, &'static [u8]>>,
    plan: Plan,
    /// The whole file, which can be read even when it has left its directory.
    pub(super) file: Arc<ReadTransaction>,
}

impl Index {
    /// None if the segment was closed before there were such indexes.
    pub(super) fn open(
        file: Arc<ReadTransaction>,
        first: u64,
    ) -> Result<Option<Self>, redb::Error> {
        let Some(plan) = file.open_table(META)?.get(key::ABOUT)? else { return Ok(None) };
        let plan = Plan::decode(first, plan.value()).ok_or_else(damaged)?;
        Ok(Some(Self { table: Arc::new(file.open_table(PIECES)?), plan, file }))
    }

    /// The entries about `subject`; none if it was made by other rules.
    pub(super) fn about(
        &self,
        subject: Subject,
        rules: u32,
    ) -> Result<Option<Vec<u64>>, redb::Error> {
        // the check covers the rules, so these are not other ones only because a bit says so
        let piece = self.piece(self.plan.place(subject))?;
        if self.plan.rules != rules {
            return Ok(None);
        }
        let steps = piece.into_iter().find(|(it, _)| *it == subject.0).map(|(_, steps)| steps);
        let mut at = self.plan.first;
        let indexes = steps.into_iter().flatten().map(|step| {
            at = at.saturating_add(step);
            at
        });
        Ok(Some(indexes.collect()))
    }

    /// Reads all of it once.
    pub(super) fn verify(&self) -> Result<(), redb::Error> {
        (0..self.plan.pieces).try_for_each(|place| self.piece(place).map(drop))
    }

    fn piece(&self, place: u64) -> Result<Piece, redb::Error> {
        let found = self.table.get(place)?.ok_or_else(damaged)?;
        let (check, content) = found.value().split_first_chunk().ok_or_else(damaged)?;
        if *check != self.plan.check(place, content) {
            return Err(damaged());
        }
        if content.starts_with(&zstd::zstd_safe::MAGICNUMBER.to_le_bytes()) {
            let content = zstd::decode_all(content).map_err(|_| damaged())?;
            return rmp_serde::from_slice(&content).map_err(|_| damaged());
        }
        rmp_serde::from_slice(content).map_err(|_| damaged())
    }
}

fn damaged() -> redb::Error {
    redb::Error::Corrupted("invalid subject index".into())
}
