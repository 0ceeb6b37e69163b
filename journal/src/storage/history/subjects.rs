//! A segment's index from subjects to entries. It is split into checksummed buckets, so that the absence of a subject
//! is verified too.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use crate::types::entry::{Entry, Kind};
use crate::types::format::{META, key};
use crate::types::subject::{Subject, Subjects};

/// Maps a bucket number to its checksum and content: a `MessagePack` array of subjects, each with the delta-encoded
/// indexes of its entries, starting from the segment's first.
const BUCKETS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("about");
/// The average number of subjects per bucket. A lookup reads one whole bucket.
const BUCKET_SUBJECTS: usize = 32;
/// Smaller buckets consist mostly of hashes, which do not compress.
const COMPRESSED_FROM_BYTES: usize = 1024;

const CHECK_BYTES: usize = 16;

/// The parameters of one segment's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct IndexLayout {
    /// First entry of the segment.
    first: u64,
    /// The version of the rules that assign subjects to entries.
    rules: u32,
    buckets: u64,
}

type Bucket = Vec<(u64, Vec<u64>)>;

/// Groups the indexes of entries by subject, in order.
pub(crate) fn index(entries: &[Entry], subjects: Subjects) -> BTreeMap<Subject, Vec<u64>> {
    let mut found = Vec::new();
    for entry in entries.iter().filter(|entry| entry.kind == Kind::Normal) {
        found.extend((subjects.of)(&entry.payload).into_iter().map(|it| (it, entry.index)));
    }
    found.sort_unstable();
    found.dedup();
    let groups = found.chunk_by(|(one, _), (other, _)| one == other);
    groups.map(|group| (group[0].0, group.iter().map(|(_, index)| *index).collect())).collect()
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
    let count = found.len().div_ceil(BUCKET_SUBJECTS).max(1);
    let layout = IndexLayout { first, rules: subjects.rules, buckets: count as u64 };
    let mut buckets = vec![Bucket::new(); count];
    for (subject, indexes) in found {
        let mut before = first;
        let steps = indexes.iter().map(|index| index - std::mem::replace(&mut before, *index));
        buckets[layout.position(subject) as usize].push((subject.0, steps.collect()));
    }
    let mut table = transaction.open_table(BUCKETS)?;
    for (position, bucket) in (0..).zip(&buckets) {
        // Encoding integers cannot fail.
        let mut content = rmp_serde::to_vec(bucket).unwrap_or_default();
        if is_compact && content.len() >= COMPRESSED_FROM_BYTES {
            content = zstd::bulk::compress(&content, 1)?;
        }
        let check = layout.check(position, &content);
        table.insert(position, [&check[..], &content].concat().as_slice())?;
    }
    let layout = layout.encode();
    transaction.open_table(META)?.insert(key::ABOUT, layout.as_slice())?;
    Ok(())
}

impl IndexLayout {
    /// Returns the bucket of a subject.
    fn position(self, subject: Subject) -> u64 {
        subject.0 % self.buckets
    }

    /// Computes a bucket's checksum. It covers the layout too, so corrupt parameters cannot select the wrong bucket
    /// unnoticed.
    fn check(self, position: u64, content: &[u8]) -> [u8; CHECK_BYTES] {
        let mut check = [0; CHECK_BYTES];
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.first.to_le_bytes()).update(&self.encode());
        hasher.update(&position.to_le_bytes()).update(content).finalize_xof().fill(&mut check);
        check
    }

    /// rules (u32), pieces (u64), little-endian.
    fn encode(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.rules.to_le_bytes());
        bytes[4..].copy_from_slice(&self.buckets.to_le_bytes());
        bytes
    }

    fn decode(first: u64, bytes: &[u8]) -> Option<Self> {
        let (rules, buckets) = bytes.split_first_chunk()?;
        let (rules, buckets) =
            (u32::from_le_bytes(*rules), u64::from_le_bytes(buckets.try_into().ok()?));
        Some(Self { first, rules, buckets }).filter(|layout| layout.buckets > 0)
    }
}

/// The open index of one segment.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    table: Arc<ReadOnlyTable<u64, &'static [u8]>>,
    layout: IndexLayout,
    /// The open file, which stays readable after it is deleted.
    pub(super) file: Arc<ReadTransaction>,
}

impl Index {
    /// Opens the index. Returns `None` for a segment from a version without indexes.
    pub(super) fn open(
        file: Arc<ReadTransaction>,
        first: u64,
    ) -> Result<Option<Self>, redb::Error> {
        let Some(layout) = file.open_table(META)?.get_owned(key::ABOUT)? else { return Ok(None) };
        let layout = IndexLayout::decode(first, layout.value()).ok_or_else(corrupt)?;
        Ok(Some(Self { table: Arc::new(file.open_table(BUCKETS)?), layout, file }))
    }

    /// Returns the entries about `subject`, or `None` if the index was built with other rules.
    pub(super) fn about(
        &self,
        subject: Subject,
        rules: u32,
    ) -> Result<Option<Vec<u64>>, redb::Error> {
        // Read the bucket first: its checksum covers the rules, so a flipped bit is not mistaken for other rules.
        let bucket = self.bucket(self.layout.position(subject))?;
        if self.layout.rules != rules {
            return Ok(None);
        }
        let steps = bucket.into_iter().find(|(it, _)| *it == subject.0).map(|(_, steps)| steps);
        let mut at = self.layout.first;
        let indexes = steps.into_iter().flatten().map(|step| {
            at = at.saturating_add(step);
            at
        });
        Ok(Some(indexes.collect()))
    }

    /// Verifies all buckets.
    pub(super) fn verify(&self) -> Result<(), redb::Error> {
        (0..self.layout.buckets).try_for_each(|position| self.bucket(position).map(drop))
    }

    fn bucket(&self, position: u64) -> Result<Bucket, redb::Error> {
        let found = self.table.get(position)?.ok_or_else(corrupt)?;
        let (check, content) = found.value().split_first_chunk().ok_or_else(corrupt)?;
        if *check != self.layout.check(position, content) {
            return Err(corrupt());
        }
        if content.starts_with(&zstd::zstd_safe::MAGICNUMBER.to_le_bytes()) {
            let content = zstd::decode_all(content).map_err(|_| corrupt())?;
            return rmp_serde::from_slice(&content).map_err(|_| corrupt());
        }
        rmp_serde::from_slice(content).map_err(|_| corrupt())
    }
}

fn corrupt() -> redb::Error {
    redb::Error::Corrupted("invalid subject index".into())
}
