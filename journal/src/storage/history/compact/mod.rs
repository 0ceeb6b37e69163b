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
    while let Some(first) = entries.first() {
        let predicted = (plain_blocks % PLAIN_RUN == 0).then(|| predict(entries)).flatten();
        let method = if predicted.is_some() { PREDICTED } else { PLAIN };
        plain_blocks += u32::from(method == PLAIN);
        let (count, body) = predicted.unwrap_or_else(|| encode_plain(entries));
        let last = entries[count - 1].hash;
        let block =
            [&base.0[..], &last.0, &[method], &(count as u16).to_le_bytes(), &body].concat();
        blocks.push((first.index, compressor.compress(&block)?));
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

fn encode_plain(entries: &[Entry]) -> (usize, Vec<u8>) {
    let (mut count, mut body) = (0, Vec::new());
    while let Some(entry) = entries.get(count).filter(|_| (body.len() as u64) < BLOCK_BYTES) {
        body.put_u8(entry.kind as u8);
        body.put_u64_le(entry.term);
        body.put_u32_le(entry.payload.len() as u32);
        body.put_slice(&entry.payload);
        count += 1;
    }
    (count, body)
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
