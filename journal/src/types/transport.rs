//! The transport between members: gRPC in the master, in-memory in tests. The journal encodes and validates all
//! messages.

use std::pin::Pin;

use bytes::Bytes;
use futures::Stream;

/// A boxed future, so that the traits stay object-safe.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
/// Frames in order.
pub type Frames = Pin<Box<dyn Stream<Item = Result<Bytes, TransportError>> + Send>>;

/// Connects to peers.
pub trait Transport: Send + Sync + 'static {
    /// Returns a handle on the peer at `address` (host:port); connecting may be lazy. Called once for each kind of
    /// traffic (appends, heartbeats and votes, snapshots), so that none blocks another.
    fn peer(&self, node: u64, address: &str) -> Box<dyn Peer>;
}

/// One peer.
pub trait Peer: Send + Sync + 'static {
    /// Sends one request and returns its response.
    fn ask(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>>;
    /// Pipelines requests, and returns their responses in the same order.
    fn append(&self, requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>>;
    /// Streams chunks, and returns one response at the end.
    fn snapshot(&self, chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>>;
}

/// The peer is unreachable or closed the connection.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct TransportError(pub String);
