//! Connections between masters. Like TCP, each delivers in order, stalls during a partition and may be reset.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::{FutureExt, StreamExt, stream};
use journal::runtime::{self, AbortOnDrop};
use journal::{BoxFuture, Frames, Journal, Peer, Transport, TransportError};
use master::testing::leader::SimulatedPeers;
use protocol::quorum::Identity;

use super::Node;
use crate::executor::lock;
use crate::network::Cuts;
use crate::rng::Rng;
use crate::sim_event::Endpoint;

const RETRANSMISSION: Duration = Duration::from_millis(200);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The network between all masters.
#[derive(Debug, Default)]
pub(super) struct PeerNetwork {
    pub(super) cuts: Cuts,
    pub(super) round_trip_ms: u64,
    pub(super) is_healed: bool,
    /// A master whose reversion is not detected yet. It exchanges entries and snapshots, but no votes.
    pub(super) undetected: Option<Node>,
    listeners: BTreeMap<Node, (Identity, UnboundedSender<Call>)>,
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Ask,
    Append,
    Snapshot,
}

/// The arrival time of a frame, or of the end of its stream.
type Packet = (Instant, Option<Result<Bytes, TransportError>>);

#[derive(Debug)]
struct Call {
    method: Method,
    client: Node,
    requests: UnboundedReceiver<Packet>,
    responses: UnboundedSender<Packet>,
}

/// The route from one master to another.
#[derive(Clone, Debug)]
pub(super) struct Link {
    network: Arc<Mutex<PeerNetwork>>,
    local: Node,
    remote: Node,
}

impl Link {
    pub(super) fn new(network: Arc<Mutex<PeerNetwork>>, local: Node) -> Self {
        Self { network, local, remote: local }
    }

    fn to(&self, remote: Node) -> Self {
        Self { remote, ..self.clone() }
    }

    /// Passes the calls of peers to `journal`.
    pub(super) async fn serve(self, journal: Journal, identity: Identity) {
        let (listener, mut calls) = unbounded();
        lock(&self.network).listeners.insert(self.local, (identity, listener));
        while let Some(call) = calls.next().await {
            let (link, journal) = (self.to(call.client), journal.clone());
            let requests = link.receive(call.requests);
            let responses = match call.method {
                Method::Append => journal.handle_append(requests),
                Method::Ask => {
                    stream::once(
                        async move { Ok(journal.handle_ask(first(requests).await?).await) },
                    )
                    .boxed()
                }
                Method::Snapshot => {
                    stream::once(async move { Ok(journal.handle_snapshot(requests).await) }).boxed()
                }
            };
            runtime::spawn(link.send(responses, call.responses));
        }
    }

    fn call(&self, method: Method, frames: Frames) -> Frames {
        let ((outgoing, requests), (responses, incoming)) = (unbounded(), unbounded());
        let undetected = lock(&self.network).undetected.filter(|_| matches!(method, Method::Ask));
        if undetected.is_none_or(|id| id != self.local && id != self.remote)
            && let Some((_, listener)) = lock(&self.network).listeners.get(&self.remote)
        {
            let _ =
                listener.unbounded_send(Call { method, client: self.local, requests, responses });
        }
        let sending = AbortOnDrop(runtime::spawn(self.clone().send(frames, outgoing)));
        self.receive(incoming)
            .inspect(move |_| {
                let _keep = &sending;
            })
            .boxed()
    }

    async fn send(self, mut frames: Frames, packets: UnboundedSender<Packet>) {
        loop {
            let frame = frames.next().await;
            let is_last = frame.is_none();
            let is_reset =
                !lock(&self.network).is_healed && runtime::random().is_multiple_of(2_000);
            if is_reset || packets.unbounded_send((self.arrival(), frame)).is_err() || is_last {
                return;
            }
        }
    }

    fn arrival(&self) -> Instant {
        let mut rng = Rng::new(runtime::random());
        let jitter_ms = match rng.below(200) {
            0 => rng.between(50, 400),
            1..10 => rng.between(5, 50),
            _ => rng.between(1, 4),
        };
        runtime::now() + Duration::from_millis(lock(&self.network).round_trip_ms / 2 + jitter_ms)
    }

    fn receive(&self, packets: UnboundedReceiver<Packet>) -> Frames {
        stream::try_unfold((self.clone(), packets), |(link, mut packets)| async move {
            let (at, frame) =
                packets.next().await.unwrap_or_else(|| (link.arrival(), Some(Err(reset()))));
            if at > runtime::now() {
                runtime::sleep(at - runtime::now()).await;
            }
            while link.is_cut() {
                if runtime::elapsed(at) > KEEPALIVE_TIMEOUT {
                    return Err(reset());
                }
                runtime::sleep(RETRANSMISSION).await;
            }
            Ok(frame.transpose()?.map(|frame| (frame, (link, packets))))
        })
        .boxed()
    }

    fn is_cut(&self) -> bool {
        lock(&self.network).cuts.blocks(Endpoint::Master(self.remote), Endpoint::Master(self.local))
    }
}

impl Transport for Link {
    fn peer(&self, _node: u64, address: &str) -> Box<dyn Peer> {
        Box::new(self.to(address.parse().unwrap_or(Node::MAX)))
    }
}

impl Peer for Link {
    fn ask(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        first(self.call(Method::Ask, stream::iter([Ok(request)]).boxed())).boxed()
    }

    fn append(&self, requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>> {
        std::future::ready(Ok(self.call(Method::Append, requests))).boxed()
    }

    fn snapshot(&self, chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        first(self.call(Method::Snapshot, chunks)).boxed()
    }
}

impl SimulatedPeers for Link {
    fn identify(&self, address: &str) -> Option<Identity> {
        let node = address.parse().ok().filter(|node| !self.to(*node).is_cut())?;
        let network = lock(&self.network);
        let (identity, listener) = network.listeners.get(&node)?;
        (!listener.is_closed()).then(|| identity.clone())
    }
}

async fn first(mut frames: Frames) -> Result<Bytes, TransportError> {
    frames.next().await.ok_or_else(reset)?
}

fn reset() -> TransportError {
    TransportError("connection reset".into())
}
