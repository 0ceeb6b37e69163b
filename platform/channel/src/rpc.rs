//! The channel's gRPC methods and their size limits.

use bytes::{Buf, BufMut, Bytes};
use futures::stream::BoxStream;
use protocol::rpc::{Channel, MAX_AGENT_MESSAGE_BYTES};
use tonic::codec::{DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming, client, server};

use crate::compat;
use crate::dialect::Dialect;
use crate::message::{DecodeError, FromLeader, ToLeader, Update};
use crate::reports::{REPORT_BYTES_MAX, Reports};

/// In a session response, holds the token with which the agent opens its feed. The agent repeats it in that request.
pub const TOKEN_HEADER: &str = "mesolith-feed-token";
/// The maximum size of one message of reports, which has space for 16 kinds.
const REPORTS_BYTES_MAX: usize = 16 * REPORT_BYTES_MAX;

/// Messages that a [`Dialect`] has encoded.
pub type Encoded = BoxStream<'static, Vec<u8>>;

/// One of the channel's two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Session,
    Feed,
}

impl Method {
    /// Returns the method and the dialect of a request's path.
    pub fn parse(path: &str) -> Option<(Self, Dialect)> {
        let dialects = |method| [(method, Dialect::Typed), (method, Dialect::Legacy)];
        let mut all = [Self::Session, Self::Feed].into_iter().flat_map(dialects);
        all.find(|(method, dialect)| method.path(*dialect) == path)
    }

    fn path(self, dialect: Dialect) -> &'static str {
        match (self, dialect) {
            (Self::Session, Dialect::Typed) => "/mesolith.agents.channel.Channel/Session",
            (Self::Feed, Dialect::Typed) => "/mesolith.agents.channel.Channel/Feed",
            (Self::Session, Dialect::Legacy) => compat::session::PATH,
            (Self::Feed, Dialect::Legacy) => compat::feed::PATH,
        }
    }
}

/// Creates the master's end of a session.
pub fn session_server(dialect: Dialect) -> server::Grpc<Codec<ToLeader>> {
    server::Grpc::new(Codec { dialect, decode: Dialect::decode_to_leader })
        .max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES)
}

/// Creates the master's end of a feed.
pub fn feed_server(dialect: Dialect) -> server::Grpc<Codec<Reports>> {
    server::Grpc::new(Codec { dialect, decode: Dialect::decode_reports })
        .max_decoding_message_size(REPORTS_BYTES_MAX)
}

/// Opens an agent's session. A master that lacks the dialect responds with `UNIMPLEMENTED`.
pub async fn open_session(
    channel: Channel,
    dialect: Dialect,
    request: Request<Encoded>,
) -> Result<Response<Streaming<FromLeader>>, Status> {
    open(channel, Method::Session, Codec { dialect, decode: Dialect::decode_from_leader }, request)
        .await
}

/// Opens an agent's feed, in the dialect of its session.
pub async fn open_feed(
    channel: Channel,
    dialect: Dialect,
    request: Request<Encoded>,
) -> Result<Response<Streaming<Option<Update>>>, Status> {
    open(channel, Method::Feed, Codec { dialect, decode: Dialect::decode_update }, request).await
}

async fn open<T: Clone + Send + Sync + 'static>(
    channel: Channel,
    method: Method,
    codec: Codec<T>,
    request: Request<Encoded>,
) -> Result<Response<Streaming<T>>, Status> {
    let mut client = client::Grpc::new(channel)
        .max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_AGENT_MESSAGE_BYTES);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    client.streaming(request, PathAndQuery::from_static(method.path(codec.dialect)), codec).await
}

/// Sends encoded messages, and receives values of `T`.
#[derive(Clone, Debug)]
pub struct Codec<T> {
    dialect: Dialect,
    decode: fn(Dialect, Bytes) -> Result<T, DecodeError>,
}

impl<T: Clone + Send + 'static> tonic::codec::Codec for Codec<T> {
    type Encode = Vec<u8>;
    type Decode = T;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl<T> Encoder for Codec<T> {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl<T> Decoder for Codec<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        let decoded = (self.decode)(self.dialect, buffer.copy_to_bytes(buffer.remaining()));
        decoded.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
