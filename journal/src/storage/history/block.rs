//! Compresses consecutive entries into the blocks that segments store.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use redb::{ReadTransaction, ReadableTable, TableDefinition};
use zstd::bulk::Decompressor;

use super::compact;
use crate::types::chain::Hash;
use crate::types::entry::{Entry, EntryError};
use crate::types::error::{OpenError, ReadError};
use crate::types::format::{COMPACT_FORMAT, MAX_PROPOSAL_BYTES};

/// Index of a block's first entry to the block, or in a compact segment to its location.
pub(super) const BLOCKS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("blocks");

/// The uncompressed size at which a block is complete. Reading one entry decompresses its whole block.
pub(super) const BLOCK_BYTES: u64 = 64 << 10;
/// The maximum size of a block, compressed or not.
pub(super) const MAX_BLOCK_BYTES: usize = MAX_PROPOSAL_BYTES + (1 << 20);
/// zstd's default. Twice the level saves only 3 %.
const LEVEL: i32 = 3;

/// Compresses entries that are chained to `base`, and returns each block with its first index.
pub(super) fn pack(base: Hash, entries: &[Entry]) -> std::io::Result<Vec<(u64, Vec<u8>)>> {
    let mut compressor = zstd::bulk::Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;
    let (mut blocks, mut base, mut rest) = (Vec::new(), base, entries);
    while let Some(first) = rest.first() {
        let mut block = base.0.to_vec();
        let mut count = 0;
        while let Some(entry) = rest.get(count).filter(|_| (block.len() as u64) < BLOCK_BYTES) {
            let length = u32::try_from(entry.encoded_bytes()).map_err(std::io::Error::other)?;
            block.extend_from_slice(&length.to_le_bytes());
            block.extend_from_slice(&entry.encode());
            base = entry.hash;
            count += 1;
        }
        blocks.push((first.index, compressor.compress(&block)?));
        rest = &rest[count..];
    }
    Ok(blocks)
}

fn decompress(block: &[u8], decompressor: &mut Decompressor<'_>) -> Option<Bytes> {
    let size = zstd::zstd_safe::get_frame_content_size(block).ok()??;
    let size = usize::try_from(size).ok().filter(|size| *size <= MAX_BLOCK_BYTES)?;
    decompressor.decompress(block, size).ok().map(Bytes::from)
}

/// Decompresses a block and verifies its hash chain. Returns the base hash and the entries.
fn decode_block(
    first: u64,
    block: &[u8],
    decompressor: &mut Decompressor<'_>,
) -> Result<(Hash, Vec<Entry>), EntryError> {
    let damaged = || EntryError::Packed(first);
    let bytes = decompress(block, decompressor).ok_or_else(damaged)?;
    let (base, mut rest) = bytes.split_at_checked(32).ok_or_else(damaged)?;
    let base = Hash(base.try_into().map_err(|_| damaged())?);
    let (mut entries, mut previous, mut index) = (Vec::new(), base, first);
    while !rest.is_empty() {
        let (length, after) = rest.split_at_checked(4).ok_or_else(damaged)?;
        let length = u32::from_le_bytes(length.try_into().map_err(|_| damaged())?);
        let (record, after) = after.split_at_checked(length as usize).ok_or_else(damaged)?;
        let entry = Entry::decode(index, &bytes.slice_ref(record))?;
        entry.check(&previous)?;
        (previous, index, rest) = (entry.hash, index + 1, after);
        entries.push(entry);
    }
    Ok((base, entries))
}

/// Reads the entries of `range` from a segment's blocks, and verifies their hash chain.
pub(super) fn read(
    transaction: &ReadTransaction,
    path: &Path,
    format: u32,
    range: Range<u64>,
) -> Result<Vec<Entry>, ReadError> {
    let damaged = |source| ReadError::Entry { path: path.to_path_buf(), source };
    let redb = |error: redb::StorageError| ReadError::File(OpenError::redb(path)(error));
    let table = transaction.open_table(BLOCKS).map_err(|error| OpenError::redb(path)(error))?;
    let within =
        table.range(..=range.start).map_err(redb)?.next_back().transpose().map_err(redb)?;
    let from = within.map_or(range.start, |(first, _)| first.value());
    let mut decompressor = Decompressor::new().map_err(OpenError::io(path))?;
    let mut entries: Vec<Entry> = Vec::new();
    let mut next: Option<(u64, Hash)> = None;
    for block in table.range(from..range.end).map_err(redb)? {
        let (first, block) = block.map_err(redb)?;
        let decoded = if format == COMPACT_FORMAT {
            let block =
                compact::pages::read(transaction, block.value()).map_err(OpenError::redb(path))?;
            decompress(&block, &mut decompressor)
                .and_then(|block| compact::decode(first.value(), block))
                .ok_or(EntryError::Packed(first.value()))
        } else {
            decode_block(first.value(), block.value(), &mut decompressor)
        };
        let (base, found) = decoded.map_err(damaged)?;
        match next {
            Some((index, _)) if index != first.value() => {
                return Err(ReadError::Missing { index, path: path.to_path_buf() });
            }
            Some((index, hash)) if hash != base => return Err(damaged(EntryError::Chain(index))),
            _ => {}
        }
        next = found.last().map(|last| (last.index + 1, last.hash));
        entries.extend(found.into_iter().filter(|entry| range.contains(&entry.index)));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::entry::Kind;

    fn entries(base: Hash, first: u64, sizes: &[usize]) -> Vec<Entry> {
        let mut previous = base;
        let chained = sizes.iter().zip(first..).map(|(size, index)| {
            let payload = Bytes::from(vec![index as u8; *size]);
            previous = previous.link(index, 1, Kind::Normal as u8, &payload);
            Entry { index, term: 1, kind: Kind::Normal, payload, hash: previous }
        });
        chained.collect()
    }

    fn decode_block(first: u64, block: &[u8]) -> Result<(Hash, Vec<Entry>), EntryError> {
        super::decode_block(first, block, &mut Decompressor::new().expect("memory"))
    }

    fn check(sizes: &[usize], blocks: usize) {
        let base = Hash([7; 32]);
        let entries = entries(base, 5, sizes);
        let compressed = pack(base, &entries).expect("packed");
        assert_eq!(compressed.len(), blocks, "{sizes:?}");
        let decoded_blocks =
            compressed.iter().map(|(first, block)| decode_block(*first, block).expect("intact"));
        let decoded_blocks: Vec<_> = decoded_blocks.collect();
        assert_eq!(decoded_blocks[0].0, base);
        let found: Vec<Entry> =
            decoded_blocks.into_iter().flat_map(|(_, entries)| entries).collect();
        assert_eq!(found, entries);
    }

    #[test]
    fn entries_of_any_size_survive_a_round_trip() {
        check(&[0], 1);
        check(&[10, 0, 100], 1);
        check(&[1 << 16, 1, 1 << 17, 3], 3);
        check(&[1000; 200], 4);
    }

    #[test]
    fn every_corrupt_or_missing_byte_is_detected() {
        let base = Hash([7; 32]);
        let (first, good) = pack(base, &entries(base, 5, &[30, 3])).expect("packed").remove(0);
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            let same = decode_block(first, &bad)
                .is_ok_and(|found| found == decode_block(first, &good).unwrap());
            assert!(decode_block(first, &bad).is_err() || same, "byte {at} of {}", good.len());
            assert!(decode_block(first, &good[..at]).is_err(), "cut at {at}");
        }
        assert!(decode_block(first + 1, &good).is_err(), "the index is in the chain");
    }
}
