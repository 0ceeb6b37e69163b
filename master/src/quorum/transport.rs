//! Carries the journal's peer messages over gRPC.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures::StreamExt;
use journal::{BoxFuture, Frames, Peer, Transport, TransportError};
use protocol::quorum::Frame;
use protocol::quorum::quorum_client::QuorumClient;
use protocol::rpc::{self, Channel, ConnectOptions};
use tonic::Status;

use super::relocation::Relocations;

/// Creates peer connections. Each kind of traffic has its own, so that no heartbeat waits behind a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct GrpcTransport(pub(crate) ConnectOptions, pub(crate) Relocations);

type Client = Result<QuorumClient<Channel>, TransportError>;

impl GrpcTransport {
    fn connect(&self, node: u64, address: String) -> (String, Client) {
        let client = rpc::channel(&address, &self.0)
            .map(rpc::quorum_client)
            .map_err(|error| TransportError(format!("cannot reach node {node}: {error}")));
        (address, client)
    }
}

impl Transport for GrpcTransport {
    fn peer(&self, node: u64, address: &str) -> Box<dyn Peer> {
        let current = Mutex::new(self.connect(node, address.to_owned()));
        Box::new(GrpcPeer { transport: self.clone(), node, current })
    }
}

#[derive(Debug)]
struct GrpcPeer {
    transport: GrpcTransport,
    node: u64,
    /// The address in use, and its client.
    current: Mutex<(String, Client)>,
}

impl GrpcPeer {
    fn client(&self) -> Client {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(address) = self.transport.1.address(self.node).filter(|it| *it != current.0) {
            *current = self.transport.connect(self.node, address);
        }
        current.1.clone()
    }
}

impl Peer for GrpcPeer {
    fn ask(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let response = self.client()?.ask(Frame { body: request }).await;
            Ok(response.map_err(failed)?.into_inner().body)
        })
    }

    fn append(&self, requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>> {
        Box::pin(async move {
            let responses = self.client()?.append(outgoing(requests)).await;
            let responses = responses.map_err(failed)?.into_inner();
            let frames: Frames =
                responses.map(|response| response.map(|frame| frame.body).map_err(failed)).boxed();
            Ok(frames)
        })
    }

    fn snapshot(&self, chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let response = self.client()?.snapshot(outgoing(chunks)).await;
            Ok(response.map_err(failed)?.into_inner().body)
        })
    }
}

/// Converts frames to gRPC messages. The first error ends the stream.
fn outgoing(frames: Frames) -> impl futures::Stream<Item = Frame> + Send + 'static {
    frames
        .take_while(|frame| std::future::ready(frame.is_ok()))
        .filter_map(|frame| std::future::ready(frame.ok()))
        .map(|body| Frame { body })
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes it by value")]
fn failed(status: Status) -> TransportError {
    TransportError(format!("{}: {}", status.code(), status.message()))
}
