//! Validates encoded protobuf against generated tables before prost decodes it.
//!
//! A singular message field that occurs several times is validated per occurrence.

use super::{MAX_DEPTH, ProtobufError};
use crate::report::Report;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use std::borrow::Cow;

/// A message whose bytes can be checked. Implemented by the build script.
pub trait Checked {
    /// The validation table of the message.
    const TABLE: &'static Table;
}

/// The fields of one message that need validation, sorted by tag.
#[derive(Debug)]
pub struct Table {
    /// At most 128.
    pub fields: &'static [Field],
    /// The in-memory size of the message itself.
    pub bytes: usize,
}

/// The validation rule for one field.
#[derive(Debug)]
pub struct Field {
    /// The field number.
    pub tag: u32,
    /// Its name in the .proto.
    pub name: &'static str,
    /// Whether the field is required.
    pub required: bool,
    /// How to validate the value.
    pub content: Content,
}

/// The type of a field's value.
#[derive(Debug)]
pub enum Content {
    /// A value that needs no validation.
    Plain,
    /// An enum, with a function that recognizes its known values.
    Enumeration(fn(i32) -> bool),
    /// A message.
    Message(&'static Table),
    /// A map with such messages as values.
    Map(&'static Table),
}

/// The memory budget of decoded messages, as a multiple of the input size.
const MEMORY_FACTOR: usize = 64;
/// The tag of the value in a map entry.
const MAP_VALUE_TAG: u32 = 2;

/// Validates a message and returns it without unknown enum values.
pub(super) fn check<M: Checked>(bytes: &[u8]) -> Result<Cow<'_, [u8]>, ProtobufError> {
    let mut walk = Walk { report: Report::of_input::<M>(bytes.len(), MEMORY_FACTOR), depth: 0 };
    let output = walk.message(M::TABLE, bytes)?;
    match walk.report.into_missing() {
        Some(missing) => Err(ProtobufError::Missing(missing)),
        None => Ok(output),
    }
}

struct Walk {
    report: Report,
    depth: usize,
}

impl Walk {
    fn message<'a>(
        &mut self,
        table: &'static Table,
        bytes: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, ProtobufError> {
        if self.depth == MAX_DEPTH {
            return Err(ProtobufError::TooDeep);
        }
        if !self.report.take(table.bytes) {
            return Err(ProtobufError::TooMuch);
        }
        self.depth += 1;
        let (output, seen) = self.fields(table, bytes)?;
        self.depth -= 1;
        for (index, field) in table.fields.iter().enumerate() {
            if field.required && seen >> index & 1 == 0 {
                self.report.miss(field.name);
            }
        }
        Ok(output)
    }

    /// Returns the retained fields and a bit set of the table's fields that were present.
    fn fields<'a>(
        &mut self,
        table: &'static Table,
        bytes: &'a [u8],
    ) -> Result<(Cow<'a, [u8]>, u128), ProtobufError> {
        let mut output = Rewriter { bytes, up_to: 0, changed: None };
        let (mut rest, mut seen) = (bytes, 0u128);
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            let raw = RawField::take(&mut rest)?;
            let end = bytes.len() - rest.len();
            let Ok(index) = table.fields.binary_search_by_key(&raw.tag, |field| field.tag) else {
                continue;
            };
            match self.field(&table.fields[index], &raw)? {
                Verdict::Keep => seen |= 1 << index,
                Verdict::Drop => output.replace(start, end, &[]),
                Verdict::Replace(field) => {
                    seen |= 1 << index;
                    output.replace(start, end, &field);
                }
            }
        }
        Ok((output.finish(), seen))
    }

    fn field(
        &mut self,
        field: &'static Field,
        raw: &RawField<'_>,
    ) -> Result<Verdict, ProtobufError> {
        let checked = match (&field.content, raw.wire_type) {
            (Content::Enumeration(known), WireType::Varint) => {
                let number = decode_varint(&mut &*raw.payload)?;
                return Ok(if known(number as i32) { Verdict::Keep } else { Verdict::Drop });
            }
            (Content::Enumeration(known), WireType::LengthDelimited) => {
                packed(*known, raw.payload)?
            }
            (Content::Message(table), WireType::LengthDelimited) => {
                self.within(field.name, |walk| walk.message(table, raw.payload))?
            }
            (Content::Map(table), WireType::LengthDelimited) => {
                self.within(field.name, |walk| walk.map_entry(table, raw.payload))?
            }
            // There is nothing to validate, or the wire type is wrong, which prost reports.
            _ => return Ok(Verdict::Keep),
        };
        match checked {
            Cow::Borrowed(_) => Ok(Verdict::Keep),
            Cow::Owned(payload) => Ok(Verdict::Replace(length_delimited(raw.tag, &payload))),
        }
    }

    fn map_entry<'a>(
        &mut self,
        value: &'static Table,
        bytes: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, ProtobufError> {
        let mut output = Rewriter { bytes, up_to: 0, changed: None };
        let mut rest = bytes;
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            let raw = RawField::take(&mut rest)?;
            if raw.tag != MAP_VALUE_TAG || raw.wire_type != WireType::LengthDelimited {
                continue;
            }
            if let Cow::Owned(payload) = self.message(value, raw.payload)? {
                let end = bytes.len() - rest.len();
                output.replace(start, end, &length_delimited(raw.tag, &payload));
            }
        }
        Ok(output.finish())
    }

    fn within<T>(
        &mut self,
        name: &str,
        walk: impl FnOnce(&mut Self) -> Result<T, ProtobufError>,
    ) -> Result<T, ProtobufError> {
        let mark = self.report.mark();
        let result = walk(self);
        self.report.prefix(mark, format_args!(".{name}"));
        result
    }
}

/// The action for one field.
enum Verdict {
    Keep,
    Drop,
    /// The replacement bytes, including the key.
    Replace(Vec<u8>),
}

/// One encoded field.
struct RawField<'a> {
    tag: u32,
    wire_type: WireType,
    /// The value, without any length prefix.
    payload: &'a [u8],
}

impl<'a> RawField<'a> {
    fn take(rest: &mut &'a [u8]) -> Result<Self, ProtobufError> {
        let (tag, wire_type) = decode_key(rest)?;
        let value = *rest;
        let payload = if wire_type == WireType::LengthDelimited {
            let length = decode_varint(rest)?;
            let (payload, after) = usize::try_from(length)
                .ok()
                .and_then(|length| rest.split_at_checked(length))
                .ok_or_else(|| ProtobufError::Malformed(format!("field {tag} is truncated")))?;
            *rest = after;
            payload
        } else {
            skip_field(wire_type, tag, rest, DecodeContext::default())?;
            &value[..value.len() - rest.len()]
        };
        Ok(Self { tag, wire_type, payload })
    }
}

/// The bytes of a message, copied on the first change.
struct Rewriter<'a> {
    bytes: &'a [u8],
    /// `changed` replaces all bytes before this position.
    up_to: usize,
    changed: Option<Vec<u8>>,
}

impl<'a> Rewriter<'a> {
    fn replace(&mut self, start: usize, end: usize, by: &[u8]) {
        let changed = self.changed.get_or_insert_default();
        changed.extend_from_slice(&self.bytes[self.up_to..start]);
        changed.extend_from_slice(by);
        self.up_to = end;
    }

    fn finish(self) -> Cow<'a, [u8]> {
        let Some(mut changed) = self.changed else {
            return Cow::Borrowed(self.bytes);
        };
        changed.extend_from_slice(&self.bytes[self.up_to..]);
        Cow::Owned(changed)
    }
}

/// Removes unknown values from a packed enum field.
fn packed(known: fn(i32) -> bool, mut payload: &[u8]) -> Result<Cow<'_, [u8]>, ProtobufError> {
    let bytes = payload;
    let mut output = Rewriter { bytes, up_to: 0, changed: None };
    while !payload.is_empty() {
        let start = bytes.len() - payload.len();
        let number = decode_varint(&mut payload)?;
        if !known(number as i32) {
            output.replace(start, bytes.len() - payload.len(), &[]);
        }
    }
    Ok(output.finish())
}

fn length_delimited(tag: u32, payload: &[u8]) -> Vec<u8> {
    let mut field = Vec::with_capacity(payload.len() + 8);
    encode_key(tag, WireType::LengthDelimited, &mut field);
    encode_varint(payload.len() as u64, &mut field);
    field.extend_from_slice(payload);
    field
}
