//! Encodes repetitive entries as a dictionary of literals and a stream of predicted tokens.

use std::collections::HashMap;

use bytes::Bytes;

use super::coder::{Decoder, Encoder};
use super::model::{LiteralContext, Model};
use super::{Record, tokens};
use crate::storage::history::block::{BLOCK_BYTES, MAX_BLOCK_BYTES};
use crate::types::entry::Entry;

/// Bounds the work of reading one entry, which decodes its whole block.
const DECODED_BYTES: u64 = 1 << 20;

/// Encodes a prefix of `entries`, and returns its length with the encoding. Returns `None` if more
/// than an eighth of the data is unique.
pub(super) fn encode(entries: &[Entry]) -> Option<(usize, Vec<u8>)> {
    let mut model = Model::new(Encoder::new());
    let (mut dictionary, mut literals) = (HashMap::new(), Vec::new());
    let (mut count, mut size) = (0, 0);
    for entry in entries {
        model.header([entry.kind as u64, entry.term]);
        let mut rest = &entry.payload[..];
        loop {
            let (literal, integer) = tokens::next(&mut rest);
            let unused = dictionary.len() as u64;
            let known = dictionary.entry((literal, integer.is_none()));
            let (number, context) = *known.or_insert_with(|| (unused, LiteralContext::of(literal)));
            if model.literal(number, unused) == unused {
                model.definition(literal.len(), integer.is_none());
                literals.extend_from_slice(literal);
            }
            let Some(integer) = integer else { break };
            model.integer(context, integer);
        }
        (count, size) = (count + 1, size + entry.encoded_bytes());
        if size >= DECODED_BYTES || literals.len() as u64 >= BLOCK_BYTES {
            break;
        }
    }
    let sizes = [size as u32, literals.len() as u32].map(u32::to_le_bytes);
    let is_repetitive = literals.len() as u64 * 8 <= size;
    is_repetitive
        .then(|| (count, [sizes.as_flattened(), &literals, &model.coder.finish()].concat()))
}

pub(super) fn decode(bytes: &[u8], count: usize) -> Option<Vec<Record>> {
    let (size, rest) = bytes.split_first_chunk()?;
    let limit = MAX_BLOCK_BYTES.min(u32::from_le_bytes(*size) as usize);
    let (length, rest) = rest.split_first_chunk()?;
    let (mut literals, coded) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let mut model = Model::new(Decoder::new(coded)?);
    let (mut dictionary, mut output, mut records) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..count {
        let ([kind, term], start) = (model.header([0; 2]), output.len());
        loop {
            let number = model.literal(0, dictionary.len() as u64) as usize;
            if number == dictionary.len() {
                let (length, is_last) = model.definition(0, false);
                let literal = literals.split_off(..length)?;
                dictionary.push((literal, is_last, LiteralContext::of(literal)));
            }
            let (literal, is_last, context) = *dictionary.get(number)?;
            output.extend_from_slice(literal);
            if output.len() > limit {
                return None;
            }
            if is_last {
                break;
            }
            tokens::write_integer(&mut output, model.integer(context, 0));
        }
        records.push((u8::try_from(kind).ok()?, term, start..output.len()));
    }
    let output = Bytes::from(output);
    Some(records.into_iter().map(|(kind, term, range)| (kind, term, output.slice(range))).collect())
}
