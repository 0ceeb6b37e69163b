//! The only encoder and decoder of batches and snapshots. `docs/internals/journal-format.md` specifies the bytes.

mod frames;
mod reader;
mod skim;

use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_bytes::{ByteBuf, Bytes};

use crate::events::{Decoder, Encoder, Event};
use crate::model::state::State;
use crate::types::id::Principal;
use crate::types::time::Time;
use reader::Reader;

pub use frames::{FRAMED_SNAPSHOT, StateBuilder, TaskBlock};

/// Precedes a snapshot above the initial feature level. `MessagePack` never uses this byte, so a version that
/// predates feature levels rejects the snapshot instead of ignoring its new fields.
const LEVEL_MARKER: u8 = 0xc1;

/// The events of one iteration of the leader loop, which form one journal entry.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Batch {
    /// The time of the decisions. Never earlier than that of the previous batch.
    #[serde(rename = "t")]
    pub at: Time,
    /// One record for each command that produced events, in order.
    #[serde(rename = "r")]
    pub records: Vec<Record>,
}

/// The events of one command.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Record {
    /// The command's name.
    #[serde(rename = "c")]
    pub cause: String,
    /// The principal named in the request, which is not necessarily authenticated.
    #[serde(rename = "p", default)]
    pub principal: Option<Principal>,
    /// The client address of an operator's request; none for other commands.
    #[serde(rename = "o", default)]
    pub origin: Option<Arc<str>>,
    /// The events, in order.
    #[serde(rename = "e", deserialize_with = "events")]
    pub events: Vec<Event>,
}

/// A batch or snapshot that is malformed or was written by a newer version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// An event kind that this version does not know. A replica must stop, because skipping the event would make its
    /// state diverge.
    #[error("event kind {0} is not known to this version; a newer master wrote it")]
    UnknownKind(u16),
    /// The data is malformed.
    #[error("{0}")]
    Malformed(String),
}

#[derive(Serialize)]
struct BatchOut<'a> {
    #[serde(rename = "t")]
    at: Time,
    #[serde(rename = "r")]
    records: &'a [Written],
}

/// An encoded [`Record`].
#[derive(Clone, Debug, Serialize)]
pub struct Written {
    #[serde(rename = "c")]
    cause: String,
    #[serde(rename = "p", skip_serializing_if = "Option::is_none")]
    principal: Option<Principal>,
    #[serde(rename = "o", skip_serializing_if = "Option::is_none")]
    origin: Option<Arc<str>>,
    #[serde(rename = "e")]
    events: Vec<(u16, ByteBuf)>,
}

/// Decodes a list of (kind, content) pairs directly into events, without intermediate copies, because replay reads
/// millions.
struct Events;

impl<'de> Visitor<'de> for Events {
    type Value = Vec<Event>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("events")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut all: A) -> Result<Vec<Event>, A::Error> {
        let mut events = Vec::with_capacity(all.size_hint().unwrap_or(0).min(1024));
        while let Some((kind, content)) = all.next_element::<(u16, &Bytes)>()? {
            let Some(event) = Event::decode(kind, FromBytes(content)) else {
                return Err(A::Error::unknown_variant(&kind.to_string(), &[]));
            };
            events.push(event.map_err(A::Error::custom)?);
        }
        Ok(events)
    }
}

fn events<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Event>, D::Error> {
    deserializer.deserialize_seq(Events)
}

struct ToBytes;

impl Encoder for ToBytes {
    type Output = Vec<u8>;
    fn encode<T: Serialize>(self, content: &T) -> Vec<u8> {
        to_bytes(content)
    }
}

struct FromBytes<'a>(&'a [u8]);

impl Decoder for FromBytes<'_> {
    type Error = Box<DecodeError>;
    fn decode<T: DeserializeOwned>(self) -> Result<T, Box<DecodeError>> {
        T::deserialize(&mut Reader(self.0))
    }
}

/// Encodes as `MessagePack` with named fields. The crate's types always serialize.
fn to_bytes<T: Serialize>(content: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    append(&mut bytes, content);
    bytes
}

fn append<T: Serialize>(bytes: &mut Vec<u8>, content: &T) {
    let mut serializer = rmp_serde::Serializer::new(bytes).with_struct_map();
    content.serialize(&mut serializer).expect("writing to memory cannot fail");
}

/// Decodes one `MessagePack` value whose structs have named fields, and advances `bytes` past it.
///
/// This generates a fraction of the machine code that `rmp_serde::from_slice` does for the same type.
pub fn decode_value<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, DecodeError> {
    let mut reader = Reader(bytes);
    let value = T::deserialize(&mut reader).map_err(|error| *error);
    *bytes = reader.0;
    value
}

fn from_bytes<'a, T: Deserialize<'a>>(mut bytes: &'a [u8]) -> Result<T, DecodeError> {
    decode_value(&mut bytes)
}

impl Record {
    /// Encodes the record for a journal entry.
    pub fn write(&self) -> Written {
        let write = |event: &Event| (event.kind(), ByteBuf::from(event.encode(ToBytes)));
        Written {
            cause: self.cause.clone(),
            principal: self.principal.clone(),
            origin: self.origin.clone(),
            events: self.events.iter().map(write).collect(),
        }
    }
}

impl Written {
    /// Returns the approximate encoded size.
    pub fn bytes(&self) -> usize {
        // Each event also stores its kind and length.
        self.events.iter().map(|(_, content)| content.len() + 9).sum()
    }
}

impl Batch {
    /// Encodes the batch as a journal entry.
    pub fn encode(&self) -> Vec<u8> {
        let records: Vec<_> = self.records.iter().map(Record::write).collect();
        Self::join(self.at, &records)
    }

    /// Joins encoded records into a journal entry.
    pub fn join(at: Time, records: &[Written]) -> Vec<u8> {
        let size: usize = records.iter().map(|it| it.bytes() + it.cause.len() + 8).sum();
        let mut bytes = Vec::with_capacity(size + 20);
        append(&mut bytes, &BatchOut { at, records });
        bytes
    }

    /// Decodes a journal entry.
    ///
    /// # Errors
    /// Fails if the bytes are malformed or contain an event of a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        from_bytes(bytes)
    }

    /// Applies all events to `state`, discarding their effects.
    pub fn apply(&self, state: &mut State) {
        let mut effects = Vec::new();
        for event in self.records.iter().flat_map(|record| &record.events) {
            crate::events::apply(state, self.at, event, &mut effects);
            effects.clear();
        }
    }
}

impl State {
    /// Encodes the state as a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = to_bytes(self);
        if !self.cluster.feature_level.is_initial() {
            bytes.insert(0, LEVEL_MARKER);
        }
        bytes
    }

    /// Decodes the output of [`Self::encode`] or [`Self::encode_framed`].
    ///
    /// # Errors
    /// Fails if the bytes are not a snapshot that this version can read.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if let Some(frames) = bytes.strip_prefix(&FRAMED_SNAPSHOT) {
            return frames::decode(frames);
        }
        let mut state: Self = from_bytes(bytes.strip_prefix(&[LEVEL_MARKER]).unwrap_or(bytes))?;
        state.complete();
        Ok(state)
    }

    /// Returns a hash of the whole state. It is equal on all replicas at the same journal index.
    pub fn digest(&self) -> [u8; 32] {
        *blake3::hash(&self.encode()).as_bytes()
    }
}
