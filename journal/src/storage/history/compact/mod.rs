//! The blocks of compact segments. They store the hash chain only at both ends, and a reader
//! recomputes the hashes in between.

mod coder;
mod model;
pub(super) mod pages;
mod predicted;
#[cfg(test)]
mod tests;
mod tokens;

use bytes::{Buf, BufMut, Bytes};

use super::block::BLOCK_BYTES;
use crate::types::chain::Hash;
use crate::types::entry::{Entry, Kind};

const PLAIN: u8 = 0;
const PREDICTED: u8 = 1;
/// The number of plain blocks that follow an unsuccessful attempt at prediction.
const PLAIN_RUN: u32 = 32;
/// The kind, term and length before a payload in a plain block.
const PLAIN_HEADER_BYTES: usize = 13;
/// Every master compresses every entry, and on task events higher levels save little.
const LEVEL: i32 = 1;

/// An entry's kind, term and payload.
type Record = (u8, u64, Bytes);

/// Compresses entries that are chained to `base`, and returns each block with its first index.
pub(super) fn compress(
    mut base: Hash,
    mut entries: &[Entry],
) -> std::io::Result<Vec<(u64, Vec<u8>)>> {
    let mut compressor = zstd::bulk::Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;
    let (mut blocks, mut plain_blocks) = (Vec::new(), 0);
    // Fresh memory for each block would cost more than the copies.
    let (mut block, mut compressed) = (Vec::new(), Vec::new());
    while let Some(first) = entries.first() {
        let predicted = (plain_blocks % PLAIN_RUN == 0).then(|| predict(entries)).flatten();
        let method = if predicted.is_some() { PREDICTED } else { PLAIN };
        plain_blocks += u32::from(method == PLAIN);
        let count = predicted.as_ref().map_or_else(|| plain_count(entries), |(count, _)| *count);
        let last = entries[count - 1].hash;
        block.clear();
        block.extend([&base.0[..], &last.0, &[method], &(count as u16).to_le_bytes()].concat());
        match predicted {
            Some((_, body)) => block.extend(body),
            None => entries[..count].iter().for_each(|entry| encode_plain(entry, &mut block)),
        }
        compressed.clear();
        compressed.reserve(zstd::zstd_safe::compress_bound(block.len()));
        compressor.compress_to_buffer(&block, &mut compressed)?;
        blocks.push((first.index, compressed.clone()));
        (base, entries) = (last, &entries[count..]);
    }
    Ok(blocks)
}

/// Encodes a block and decodes it again, since the segment will be the only copy of its entries.
fn predict(entries: &[Entry]) -> Option<(usize, Vec<u8>)> {
    let (count, body) = predicted::encode(entries)?;
    let expected = entries[..count].iter().map(|it| (it.kind as u8, it.term, it.payload.clone()));
    expected.eq(predicted::decode(&body, count)?).then_some((count, body))
}

/// Returns how many of the entries the next plain block holds.
fn plain_count(entries: &[Entry]) -> usize {
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        let before = bytes;
        bytes += (PLAIN_HEADER_BYTES + entry.payload.len()) as u64;
        before < BLOCK_BYTES
    });
    fitting.count()
}

fn encode_plain(entry: &Entry, block: &mut Vec<u8>) {
    block.put_u8(entry.kind as u8);
    block.put_u64_le(entry.term);
    block.put_u32_le(entry.payload.len() as u32);
    block.put_slice(&entry.payload);
}

fn decode_plain(body: &mut Bytes) -> Option<Record> {
    let (kind, term) = (body.try_get_u8().ok()?, body.try_get_u64_le().ok()?);
    let length = body.try_get_u32_le().ok()? as usize;
    (length <= body.len()).then(|| (kind, term, body.split_to(length)))
}

/// Returns the base hash and the entries of a decompressed block, or `None` if it is corrupt.
pub(super) fn decode(first: u64, mut block: Bytes) -> Option<(Hash, Vec<Entry>)> {
    let (mut base, mut last) = (Hash::START, Hash::START);
    block.try_copy_to_slice(&mut base.0).ok()?;
    block.try_copy_to_slice(&mut last.0).ok()?;
    let (method, count) = (block.try_get_u8().ok()?, usize::from(block.try_get_u16_le().ok()?));
    let records = match method {
        PLAIN => (0..count).map(|_| decode_plain(&mut block)).collect(),
        PREDICTED => predicted::decode(&block, count),
        _ => None,
    }?;
    let (mut entries, mut hash) = (Vec::with_capacity(count), base);
    for (index, (kind, term, payload)) in (first..=u64::MAX).zip(records) {
        hash = hash.link(index, term, kind, &payload);
        entries.push(Entry { index, term, kind: Kind::from_byte(kind)?, payload, hash });
    }
    (hash == last).then_some((base, entries))
}
