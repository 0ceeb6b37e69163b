//! The channel's gRPC methods and their size limits.

use bytes::{Buf, BufMut, Bytes};
use futures::stream::BoxStream;
use prost::DecodeError;
use protocol::rpc::{Channel, MAX_AGENT_MESSAGE_BYTES};
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status, Streaming, client, server};

use crate::codec;
use crate::message::{FromLeader, ToLeader, Update};
use crate::reports::{REPORT_BYTES_MAX, Reports};

/// In a session response, holds the token with which the agent opens its feed. The agent repeats it in that request.
pub const TOKEN_HEADER: &str = "mesolith-feed-token";
/// The maximum size of one message of reports, which has space for 16 kinds.
const REPORTS_BYTES_MAX: usize = 16 * REPORT_BYTES_MAX;

/// Messages that [`codec`] has encoded.
pub type Encoded = BoxStream<'static, Vec<u8>>;

/// One of the channel's two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Session,
    Feed,
}

impl Method {
    /// Returns the method of a request's path.
    pub fn parse(path: &str) -> Option<Self> {
        [Self::Session, Self::Feed].into_iter().find(|method| method.path() == path)
    }

    fn path(self) -> &'static str {
        match self {
            Self::Session => "/mesolith.agents.channel.Channel/Session",
            Self::Feed => "/mesolith.agents.channel.Channel/Feed",
        }
    }
}

/// Creates the master's end of a session.
pub fn session_server() -> server::Grpc<Codec<ToLeader>> {
    server::Grpc::new(Codec { decode: codec::decode_to_leader })
        .max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES)
}

/// Creates the master's end of a feed.
pub fn feed_server() -> server::Grpc<Codec<Reports>> {
    server::Grpc::new(Codec { decode: codec::decode_reports })
        .max_decoding_message_size(REPORTS_BYTES_MAX)
}

/// Opens an agent's session.
pub async fn open_session(
    channel: Channel,
    request: Request<Encoded>,
) -> Result<Response<Streaming<FromLeader>>, Status> {
    open(channel, Method::Session, Codec { decode: codec::decode_from_leader }, request).await
}

/// Opens an agent's feed.
pub async fn open_feed(
    channel: Channel,
    request: Request<Encoded>,
) -> Result<Response<Streaming<Option<Update>>>, Status> {
    open(channel, Method::Feed, Codec { decode: codec::decode_update }, request).await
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
    client.streaming(request, PathAndQuery::from_static(method.path()), codec).await
}

/// Sends encoded messages, and receives values of `T`.
#[derive(Clone, Debug)]
pub struct Codec<T> {
    decode: fn(Bytes) -> Result<T, DecodeError>,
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

    fn buffer_settings(&self) -> BufferSettings {
        small_buffers()
    }
}

impl<T> Decoder for Codec<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        let decoded = (self.decode)(buffer.copy_to_bytes(buffer.remaining()));
        decoded
            .map(Some)
            .map_err(|error| Status::internal(format!("cannot decode a message: {error}")))
    }

    fn buffer_settings(&self) -> BufferSettings {
        small_buffers()
    }
}

/// The leader has four buffers for each agent. They grow on demand, and would each start with 8 KiB by default.
fn small_buffers() -> BufferSettings {
    BufferSettings::new(512, 32 << 10)
}
