//! Carries the journal's peer messages over gRPC.

use bytes::Bytes;
use futures::StreamExt;
use journal::{BoxFuture, Frames, Peer, Transport, TransportError};
use protocol::quorum::Frame;
use protocol::quorum::quorum_client::QuorumClient;
use protocol::rpc::{self, Channel, ConnectOptions};
use tonic::Status;

/// Creates peer connections. Each kind of traffic has its own, so that no heartbeat waits behind a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct GrpcTransport(pub(crate) ConnectOptions);

impl Transport for GrpcTransport {
    fn peer(&self, node: u64, address: &str) -> Box<dyn Peer> {
        let client = rpc::channel(address, &self.0)
            .map(rpc::quorum_client)
            .map_err(|error| TransportError(format!("cannot reach node {node}: {error}")));
        Box::new(GrpcPeer { client })
    }
}

#[derive(Clone, Debug)]
struct GrpcPeer {
    client: Result<QuorumClient<Channel>, TransportError>,
}

impl Peer for GrpcPeer {
    fn ask(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let response = self.client.clone()?.ask(Frame { body: request }).await;
            Ok(response.map_err(failed)?.into_inner().body)
        })
    }

    fn append(&self, requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>> {
        Box::pin(async move {
            let responses = self.client.clone()?.append(outgoing(requests)).await;
            let responses = responses.map_err(failed)?.into_inner();
            let frames: Frames =
                responses.map(|response| response.map(|frame| frame.body).map_err(failed)).boxed();
            Ok(frames)
        })
    }

    fn snapshot(&self, chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let response = self.client.clone()?.snapshot(outgoing(chunks)).await;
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
