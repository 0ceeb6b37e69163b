//! Encodes and decodes the channel's messages. A message of an unknown kind is not an error.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, key_len};
use prost::{DecodeError, Message};
use protocol::agents::FromAgent;
use task_orders::{Notice, Order};

use crate::convert::{self, Convert};
use crate::message::{FromLeader, ToLeader, Update};
use crate::proto::{self, from_leader, to_leader};
use crate::reports::Reports;

/// The number of the field `FromLeader.base`.
const BASE_FIELD: u32 = 1;

/// Turns an encoded `ToAgent` into a message of the session.
pub fn wrap_directive(directive: &[u8]) -> Vec<u8> {
    let (key_bytes, length) = (key_len(BASE_FIELD), directive.len());
    let mut message = Vec::with_capacity(key_bytes + prost::length_delimiter_len(length) + length);
    encode_key(BASE_FIELD, WireType::LengthDelimited, &mut message);
    encode_varint(length as u64, &mut message);
    message.extend_from_slice(directive);
    message
}

pub fn encode_order(order: Order) -> Vec<u8> {
    proto::FromLeader { kind: Some(from_leader::Kind::Order(order.write())) }.encode_to_vec()
}

pub fn decode_from_leader(message: Bytes) -> Result<FromLeader, DecodeError> {
    let known = proto::FromLeader::decode(message)?.kind.and_then(|kind| match kind {
        from_leader::Kind::Base(base) => base.message.map(FromLeader::Base),
        from_leader::Kind::Order(order) => Order::read(order).map(FromLeader::Order),
    });
    Ok(known.unwrap_or(FromLeader::Unknown))
}

pub fn encode_to_leader(message: ToLeader) -> Vec<u8> {
    let kind = match message {
        ToLeader::Base(base) => Some(to_leader::Kind::Base(FromAgent { message: Some(base) })),
        ToLeader::Notice(notice) => Some(to_leader::Kind::Notice(notice.write())),
        ToLeader::Unknown => None,
    };
    proto::ToLeader { kind }.encode_to_vec()
}

pub fn decode_to_leader(message: Bytes) -> Result<ToLeader, DecodeError> {
    let known = proto::ToLeader::decode(message)?.kind.and_then(|kind| match kind {
        to_leader::Kind::Base(base) => base.message.map(ToLeader::Base),
        to_leader::Kind::Notice(notice) => Notice::read(notice).map(ToLeader::Notice),
    });
    Ok(known.unwrap_or(ToLeader::Unknown))
}

pub fn encode_update(update: Update) -> Vec<u8> {
    proto::Update::encode_to_vec(&update.write())
}

/// Decodes an update, unless it has only fields of a later release.
pub fn decode_update(message: Bytes) -> Result<Option<Update>, DecodeError> {
    Ok(Update::read(proto::Update::decode(message)?))
}

/// Encodes reports, without those that exceed the size limit.
pub fn encode_reports(reports: Reports) -> Vec<u8> {
    convert::reports::write(reports).encode_to_vec()
}

pub fn decode_reports(message: Bytes) -> Result<Reports, DecodeError> {
    Ok(convert::reports::read(proto::Reports::decode(message)?))
}
