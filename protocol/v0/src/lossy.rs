//! Decodes messages whose text is not UTF-8. Mesos accepts such text, because proto2 does not check it.

use std::collections::BTreeMap;

use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};
use protocol::pb::{self, Checked, Content, ProtobufError, Table};

/// The tag of the value in a map entry.
const MAP_VALUE_TAG: u32 = 2;
/// The number of distinct fields with bytes that are not UTF-8. It bounds the work for a hostile message.
const FIELDS_MAX: usize = 256;
/// Each level copies its content.
const DEPTH_MAX: usize = 24;

/// Decodes like [`pb::from_slice`], and replaces invalid UTF-8 in string fields with U+FFFD.
pub(crate) fn from_slice<M: Message + Default + Checked>(bytes: &[u8]) -> Result<M, ProtobufError> {
    match pb::from_slice(bytes) {
        Err(ProtobufError::Malformed(cause)) => {
            let decodes = |bytes: &[u8]| M::decode(bytes).is_ok();
            let mut repair = Repair { decodes, path: Vec::new(), is_text: BTreeMap::new() };
            let repaired = repair.message(Shape::Message(M::TABLE), bytes);
            pb::from_slice(&repaired.ok_or(ProtobufError::Malformed(cause))?)
        }
        result => result,
    }
}

#[derive(Clone, Copy)]
enum Shape {
    Message(&'static Table),
    /// An entry of a map with such values.
    Entry(&'static Table),
}

impl Shape {
    /// Returns the shape of a field that holds a message.
    fn of(self, tag: u32) -> Option<Self> {
        match self {
            Self::Entry(value) => (tag == MAP_VALUE_TAG).then_some(Self::Message(value)),
            Self::Message(table) => match table.fields.iter().find(|it| it.tag == tag)?.content {
                Content::Message(table) => Some(Self::Message(table)),
                Content::Map(table) => Some(Self::Entry(table)),
                Content::Plain | Content::Enumeration(_) => None,
            },
        }
    }
}

struct Repair {
    /// Checks whether prost accepts these bytes as the outermost message.
    decodes: fn(&[u8]) -> bool,
    /// The tags from the outermost message to the current field.
    path: Vec<u32>,
    is_text: BTreeMap<Vec<u32>, bool>,
}

impl Repair {
    /// Returns a copy of a message with valid text, or `None` if it is malformed or nested too deeply.
    fn message(&mut self, shape: Shape, mut rest: &[u8]) -> Option<Vec<u8>> {
        if self.path.len() > DEPTH_MAX {
            return None;
        }
        let mut output = Vec::new();
        while !rest.is_empty() {
            let start = rest;
            let (tag, wire_type) = decode_key(&mut rest).ok()?;
            if wire_type != WireType::LengthDelimited {
                skip_field(wire_type, tag, &mut rest, DecodeContext::default()).ok()?;
                output.extend_from_slice(&start[..start.len() - rest.len()]);
                continue;
            }
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let (value, after) = rest.split_at_checked(length)?;
            rest = after;
            self.path.push(tag);
            match shape.of(tag) {
                Some(nested) => write(tag, &self.message(nested, value)?, &mut output),
                None if str::from_utf8(value).is_err() && self.is_text()? => {
                    write(tag, String::from_utf8_lossy(value).as_bytes(), &mut output);
                }
                None => write(tag, value, &mut output),
            }
            self.path.pop();
        }
        Some(output)
    }

    /// Checks whether the current field is a string. The tables do not distinguish strings from bytes, but only a
    /// string accepts valid UTF-8 and rejects anything else.
    fn is_text(&mut self) -> Option<bool> {
        if let Some(known) = self.is_text.get(&self.path) {
            return Some(*known);
        }
        let accepts = |value: &[u8]| {
            let wrapped = self.path.iter().rev().fold(value.to_vec(), |inner, tag| {
                let mut outer = Vec::new();
                write(*tag, &inner, &mut outer);
                outer
            });
            (self.decodes)(&wrapped)
        };
        let is_text = accepts("\u{fffd}".as_bytes()) && !accepts(b"\xff");
        self.is_text.insert(self.path.clone(), is_text);
        (self.is_text.len() <= FIELDS_MAX).then_some(is_text)
    }
}

fn write(tag: u32, value: &[u8], output: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, output);
    encode_varint(value.len() as u64, output);
    output.extend_from_slice(value);
}

#[cfg(test)]
mod tests {
    use protocol::v1::{Label, Labels, Task, TaskStatus};

    use super::*;
    use crate::messages::agent::ReregisterSlave;

    fn registration(text: &str) -> ReregisterSlave {
        let labels = vec![Label { key: "owner".into(), value: Some(text.into()) }];
        let status = TaskStatus { uuid: Some(vec![0xe9; 16]), ..TaskStatus::default() };
        let task = Task {
            name: text.into(),
            labels: Some(Labels { labels }),
            statuses: vec![status],
            ..Task::default()
        };
        ReregisterSlave { tasks: vec![task], ..ReregisterSlave::default() }
    }

    #[test]
    fn invalid_text_is_replaced_and_bytes_are_kept() {
        let mut bytes = registration("Jos~").encode_to_vec();
        bytes.iter_mut().filter(|it| **it == b'~').for_each(|it| *it = 0xe9);
        assert!(pb::from_slice::<ReregisterSlave>(&bytes).is_err());
        assert_eq!(from_slice(&bytes), Ok(registration("Jos\u{fffd}")));
        assert!(from_slice::<ReregisterSlave>(&bytes[..bytes.len() - 1]).is_err());
    }
}
