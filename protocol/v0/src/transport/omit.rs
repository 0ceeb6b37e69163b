//! Drops a Mesos agent's completed frameworks from its registration while that is received.
//!
//! Nothing uses them, and they hold up to 200 tasks for each of 150 executors of each of 50 frameworks.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::messages::Named;
use crate::messages::agent::ReregisterSlave;

const COMPLETED_FRAMEWORKS_TAG: u32 = 5;
/// The maximum size of a key and of the varint that follows it.
const HEAD_BYTES_MAX: usize = 20;

/// Removes one top-level field from a message that arrives in pieces.
#[derive(Debug)]
pub(super) struct Omission {
    /// The incomplete key and length of the next field.
    head: Vec<u8>,
    /// The bytes of the current field that have not arrived.
    remaining: u64,
    is_omitted: bool,
}

impl Omission {
    /// Returns the filter for a message of this name, if it needs one.
    pub(super) fn of(name: &str) -> Option<Self> {
        let start = Self { head: Vec::new(), remaining: 0, is_omitted: false };
        (name == ReregisterSlave::NAME).then_some(start)
    }

    /// Passes the retained parts of `data` to `keep`, and returns the number of dropped bytes.
    pub(super) fn filter(&mut self, mut data: &[u8], mut keep: impl FnMut(&[u8])) -> usize {
        let mut dropped = 0;
        while let Some((byte, after)) = data.split_first() {
            if self.remaining > 0 {
                let (part, after) = data.split_at(self.remaining.min(data.len() as u64) as usize);
                (data, self.remaining) = (after, self.remaining - part.len() as u64);
                if self.is_omitted {
                    dropped += part.len();
                } else {
                    keep(part);
                }
                continue;
            }
            data = after;
            self.head.push(*byte);
            // The decoder reports a malformed message, so the rest of one is kept.
            let malformed = (self.head.len() >= HEAD_BYTES_MAX).then_some((false, u64::MAX));
            if let Some(field) = parse_head(&self.head).or(malformed) {
                (self.is_omitted, self.remaining) = field;
                if !self.is_omitted {
                    keep(&self.head);
                }
                self.head.clear();
            }
        }
        dropped
    }

    /// Checks whether the data so far ends with a whole field.
    pub(super) fn is_complete(&self) -> bool {
        self.head.is_empty() && self.remaining == 0
    }
}

/// Returns whether a field is omitted, and how many bytes follow its head.
fn parse_head(mut head: &[u8]) -> Option<(bool, u64)> {
    match decode_key(&mut head).ok()? {
        (tag, WireType::LengthDelimited) => {
            Some((tag == COMPLETED_FRAMEWORKS_TAG, decode_varint(&mut head).ok()?))
        }
        (_, WireType::Varint) => decode_varint(&mut head).ok().map(|_| (false, 0)),
        (_, WireType::ThirtyTwoBit) => Some((false, 4)),
        (_, WireType::SixtyFourBit) => Some((false, 8)),
        (_, WireType::StartGroup | WireType::EndGroup) => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use prost::encoding::bytes::encode;

    use super::super::codec::{Decoder, frame};
    use super::*;
    use crate::messages::Encoded;

    #[test]
    fn completed_frameworks_do_not_count_against_the_size_limit() {
        let message = ReregisterSlave { version: Some("1.11.0".into()), ..Default::default() };
        let mut encoded = Encoded::from(message);
        let kept = [&encoded.body[..], &encoded.body[..]].concat();
        let tail = encoded.body.clone();
        encode(COMPLETED_FRAMEWORKS_TAG, &vec![0xff_u8; 5000], &mut encoded.body);
        encoded.body.extend(tail);
        let pid = "slave(1)@127.0.0.1:5051".parse().expect("a pid");
        for size in [1, 7, 4096] {
            let (mut decoder, mut input, mut received) = (Decoder::new(100), BytesMut::new(), None);
            for piece in frame(&pid, &pid, &encoded).chunks(size) {
                input.extend_from_slice(piece);
                received = decoder.decode(&mut input).expect("valid framing");
            }
            assert_eq!(received.expect("complete").expect("a message").body, Some(kept.clone()));
            assert_eq!(decoder.omitted_bytes, 5000);
        }
    }
}
