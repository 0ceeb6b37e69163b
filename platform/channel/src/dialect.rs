//! Encodes and decodes the channel's messages for one peer.

use bytes::Bytes;
use prost::Message;
use protocol::agents::FromAgent;
use task_orders::{Notice, Order};

use crate::compat;
use crate::convert::{self, Convert};
use crate::message::{DecodeError, FromLeader, ToLeader, Update};
use crate::proto::{self, from_leader, to_leader};
use crate::reports::Reports;

/// The number of the field `FromLeader.base`.
const BASE_FIELD: u32 = 1;

/// The encoding that a peer uses. The gRPC method that the agent calls selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The service `Channel`.
    Typed,
    /// The services of releases up to 0.4.0, whose session has only the messages of `agents.proto`.
    Legacy,
}

impl Dialect {
    /// Turns an encoded `ToAgent` into a message of the session.
    pub fn wrap_directive(self, directive: Vec<u8>) -> Vec<u8> {
        if self == Self::Legacy {
            return directive;
        }
        let mut message =
            Vec::with_capacity(prost::encoding::bytes::encoded_len(BASE_FIELD, &directive));
        prost::encoding::bytes::encode(BASE_FIELD, &directive, &mut message);
        message
    }

    pub fn encode_order(self, order: Order) -> Vec<u8> {
        match self {
            Self::Typed => {
                proto::FromLeader { kind: Some(from_leader::Kind::Order(order.write())) }
                    .encode_to_vec()
            }
            Self::Legacy => compat::session::encode_order(order),
        }
    }

    pub fn decode_from_leader(self, message: Bytes) -> Result<FromLeader, DecodeError> {
        let known = match self {
            Self::Typed => proto::FromLeader::decode(message)?.kind.and_then(|kind| match kind {
                from_leader::Kind::Base(base) => base.message.map(FromLeader::Base),
                from_leader::Kind::Order(order) => Order::read(order).map(FromLeader::Order),
            }),
            Self::Legacy => compat::session::decode_from_leader(message)?,
        };
        Ok(known.unwrap_or(FromLeader::Unknown))
    }

    pub fn encode_to_leader(self, message: ToLeader) -> Vec<u8> {
        if self == Self::Legacy {
            return compat::session::encode_to_leader(message);
        }
        let kind = match message {
            ToLeader::Base(base) => Some(to_leader::Kind::Base(FromAgent { message: Some(base) })),
            ToLeader::Notice(notice) => Some(to_leader::Kind::Notice(notice.write())),
            ToLeader::Unknown => None,
        };
        proto::ToLeader { kind }.encode_to_vec()
    }

    pub fn decode_to_leader(self, message: Bytes) -> Result<ToLeader, DecodeError> {
        let known = match self {
            Self::Typed => proto::ToLeader::decode(message)?.kind.and_then(|kind| match kind {
                to_leader::Kind::Base(base) => base.message.map(ToLeader::Base),
                to_leader::Kind::Notice(notice) => Notice::read(notice).map(ToLeader::Notice),
            }),
            Self::Legacy => compat::session::decode_to_leader(message)?,
        };
        Ok(known.unwrap_or(ToLeader::Unknown))
    }

    pub fn encode_update(self, update: Update) -> Vec<u8> {
        match self {
            Self::Typed => proto::Update::encode_to_vec(&update.write()),
            Self::Legacy => compat::feed::encode_update(update),
        }
    }

    /// Decodes an update, unless it has only fields of a later release.
    pub fn decode_update(self, message: Bytes) -> Result<Option<Update>, DecodeError> {
        match self {
            Self::Typed => Ok(Update::read(proto::Update::decode(message)?)),
            Self::Legacy => compat::feed::decode_update(message).map(Some),
        }
    }

    /// Encodes reports, without those that exceed the size limit.
    pub fn encode_reports(self, reports: Reports) -> Vec<u8> {
        match self {
            Self::Typed => convert::reports::write(reports).encode_to_vec(),
            Self::Legacy => compat::feed::encode_reports(&reports),
        }
    }

    pub fn decode_reports(self, message: Bytes) -> Result<Reports, DecodeError> {
        match self {
            Self::Typed => Ok(convert::reports::read(proto::Reports::decode(message)?)),
            Self::Legacy => compat::feed::decode_reports(message),
        }
    }
}
