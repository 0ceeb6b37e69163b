//! Sends Raft requests, with one connection per peer and kind of traffic.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture as RaftFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, StreamAppendError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};

use super::coalesce::{FollowerPace, coalesce};
use super::deadline::{self, within};
use super::health::PeerHealth;
use super::message::{
    AppendReply, Envelope, PeerRequest, PeerResponse, SnapshotResult, SnapshotStart, decode, encode,
};
use crate::raft::rebuild::{Acknowledgements, Observation, Rebuild, Receipt, Recipient};
use crate::runtime;
use crate::storage::identity::{Identity, read};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::store::WeakLog;
use crate::types::chain::Hash;
use crate::types::member::Member;
use crate::types::raft::{LogId, TypeConfig, Vote};
use crate::types::transport::{Frames, Peer, Transport, TransportError};

type RaftSnapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;
type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Creates peer connections for openraft.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) identity: Arc<RwLock<Identity>>,
    pub(crate) peers: PeerHealth,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) rebuild: Rebuild,
    /// This member's log, once it is open. Appends carry its hash chain.
    pub(crate) log: WeakLog,
    /// Whether the cluster prunes on low disk space by default.
    pub(crate) auto_prune: Arc<AtomicBool>,
    /// The term of the latest recovery, or 0.
    pub(crate) recovery_term: Arc<AtomicU64>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    /// openraft calls this once for each kind of traffic, so that heartbeats never wait behind
    /// entries.
    async fn new_client(&mut self, node: u64, member: &Member) -> Connection {
        self.connect(node, member)
    }
}

impl Network {
    pub(crate) fn connect(&self, node: u64, member: &Member) -> Connection {
        let peer = self.transport.peer(node, &member.address).into();
        let address = Address {
            cluster_id: read(&self.identity).cluster_id.as_str().into(),
            node,
            incarnation: member.incarnation.as_str().into(),
            auto_prune: self.auto_prune.clone(),
            recovery_term: self.recovery_term.clone(),
            acknowledgements: self.acknowledgements.clone(),
        };
        Connection {
            peer,
            address,
            log: self.log.clone(),
            peers: self.peers.clone(),
            rebuild: self.rebuild.clone(),
        }
    }
}

/// A connection to one peer for one kind of traffic.
pub(crate) struct Connection {
    peer: Arc<dyn Peer>,
    address: Address,
    log: WeakLog,
    peers: PeerHealth,
    rebuild: Rebuild,
}

/// An append whose response is outstanding.
#[derive(Clone, Copy)]
struct SentAppend {
    at: Instant,
    term: u64,
    /// For an append without entries, the last entry that openraft counts as acknowledged.
    matched: Option<LogId>,
}

#[derive(Clone)]
struct Address {
    cluster_id: Arc<str>,
    node: u64,
    incarnation: Arc<str>,
    auto_prune: Arc<AtomicBool>,
    recovery_term: Arc<AtomicU64>,
    acknowledgements: Acknowledgements,
}

impl Address {
    fn recipient(&self, term: u64) -> Recipient {
        Recipient { term, node: self.node, incarnation: self.incarnation.clone() }
    }

    fn receipt(&self, term: u64, log: &WeakLog) -> Receipt {
        let durable = log.upgrade().and_then(|log| log.last_durable());
        self.acknowledgements.receipt(&self.recipient(term), durable)
    }

    fn seal(
        &self,
        body: Vec<u8>,
        hash: Option<Hash>,
        receipt: Option<Receipt>,
    ) -> Result<Bytes, TransportError> {
        encode(&Envelope {
            cluster_id: self.cluster_id.to_string(),
            node: self.node,
            incarnation: self.incarnation.to_string(),
            hash: hash.map(|hash| hash.0.to_vec()),
            auto_prune: self.auto_prune.load(Ordering::Relaxed),
            recovery_term: self.recovery_term.load(Ordering::Relaxed),
            receipt,
            body,
        })
    }
}

impl Connection {
    /// Sends one request and waits up to `limit` for the response.
    pub(crate) async fn ask(
        &self,
        ask: &PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, TransportError> {
        within(limit, self.exchange(ask)).await
    }

    /// Sends one request, without a timeout.
    pub(crate) async fn exchange(&self, ask: &PeerRequest) -> Result<PeerResponse, TransportError> {
        let request = self.address.seal(encode(ask)?.into(), None, None)?;
        let (node, sent) = (self.address.node, runtime::now());
        let reply = self.peer.ask(request).await;
        self.peers.record(node, &reply);
        if reply.is_ok() && matches!(ask, PeerRequest::PreVote(_)) {
            self.peers.record_round_trip(node, runtime::elapsed(sent));
        }
        decode(&reply?)
    }

    /// Sends a [`PeerRequest::Check`]. Its result is not recorded as the peer's health: a member that takes no part in
    /// Raft responds too.
    pub(crate) async fn check(&self) -> Result<PeerResponse, TransportError> {
        let request = self.address.seal(encode(&PeerRequest::Check)?.into(), None, None)?;
        decode(&self.peer.ask(request).await?)
    }

    async fn call(&self, ask: PeerRequest, option: &RPCOption) -> Rpc<PeerResponse> {
        self.ask(&ask, option.hard_ttl()).await.map_err(|error| rpc(&error))
    }

    /// Records the reply to an append, and withholds it from openraft if the peer is reverted.
    fn screen(
        &self,
        reply: Result<AppendReply, TransportError>,
        sent: Option<SentAppend>,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let node = self.address.node;
        let report = |result: Result<_, TransportError>| {
            self.peers.record(node, &result);
            result.map_err(|error| rpc(&error))
        };
        let (observation, response) = match reply {
            Ok(AppendReply::Ok(response)) => match response {
                Ok(matched) => (Observation::Matched(matched), Some(response)),
                Err(StreamAppendError::Conflict(entry)) => {
                    (Observation::Conflict(entry), Some(response))
                }
                Err(StreamAppendError::HigherVote(_)) => {
                    return report(Ok(response.map_err(Into::into)));
                }
            },
            Ok(AppendReply::Reverted(challenge)) => (Observation::Challenge(challenge), None),
            Ok(AppendReply::Err(cause)) | Err(TransportError(cause)) => {
                return report(Err(TransportError(cause)));
            }
        };
        let Some(sent) = sent else {
            return report(Err(TransportError("unexpected response".into())));
        };
        let (acknowledgements, recipient) =
            (&self.address.acknowledgements, self.address.recipient(sent.term));
        let counts = acknowledgements.observe(&recipient, observation, sent.at, runtime::now());
        if let Some(response) = response.filter(|_| counts) {
            self.peers.record_acknowledgement(node, sent.at);
            return report(Ok(response.map_err(Into::into)));
        }
        if acknowledgements.reverted_since(sent.term, node).is_none() {
            return Err(rpc(&TransportError("the response is outdated".into())));
        }
        let failure =
            report(Err(TransportError("the member was reverted, and is not rebuilt yet".into())));
        // Only a conflict makes openraft discard the lost acknowledgements.
        sent.matched.map_or(failure, |log_id| Ok(Err(AppendError::Conflict { log_id, hint: None })))
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &SnapshotFile,
    ) -> Result<SnapshotResponse<TypeConfig>, TransportError> {
        let receipt = self.address.receipt(vote.leader_id.term, &self.log);
        let start =
            self.address.seal(encode(&SnapshotStart { vote })?.into(), None, Some(receipt))?;
        let first = futures::stream::iter([Ok(start)]);
        let frames: Frames = Box::pin(first.chain(super::receive::chunks(snapshot)));
        let reply = self.peer.snapshot(frames).await?;
        decode::<SnapshotResult>(&reply)?.map_err(TransportError)
    }
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetStreamAppend<TypeConfig> for Connection {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> RaftFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let (address, log) = (self.address.clone(), self.log.clone());
        Box::pin(async move {
            // openraft applies its backoff when the first request is polled. Connecting earlier would retry an
            // unreachable peer without any delay.
            let mut input = input.peekable();
            Pin::new(&mut input).peek().await;
            let (input, expiry) = deadline::after_end(input, option.hard_ttl());
            let pace = Arc::new(FollowerPace::default());
            // Responses arrive in the order of their requests.
            let (sending, mut outstanding) = tokio::sync::mpsc::unbounded_channel();
            let mut is_first = true;
            let requests: Frames = Box::pin(coalesce(input, pace.clone()).map(move |request| {
                let term = request.vote.leader_id.term;
                let matched = request.prev_log_id.filter(|_| request.entries.is_empty());
                let _ = sending.send(SentAppend { at: runtime::now(), term, matched });
                let receipt = std::mem::take(&mut is_first).then(|| address.receipt(term, &log));
                address.seal(encode(&request)?.into(), log.hash_after(&request), receipt)
            }));
            let connection: &'s Self = self;
            let (peers, node, log) = (&connection.peers, connection.address.node, &connection.log);
            peers.expect_response(node);
            let replies = within(option.hard_ttl(), connection.peer.append(requests)).await;
            if replies.is_err() {
                peers.record(node, &replies);
            }
            let replies = deadline::until(replies.map_err(|error| rpc(&error))?, expiry);
            let replies: BoxStream<'s, _> = Box::pin(replies.map(move |reply| {
                let reply = connection
                    .screen(reply.and_then(|reply| decode(&reply)), outstanding.try_recv().ok());
                if let Ok(Ok(Some(matched))) = &reply {
                    pace.acknowledged(matched.index, log.committed());
                }
                reply
            }));
            Ok(replies)
        })
    }
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let (term, last) = (request.vote.leader_id.term, request.last_log_id);
        match self.call(PeerRequest::Vote(request.into()), &option).await? {
            // The campaign may have begun before the detection, and counts this member's own vote.
            _ if !self.rebuild.may_vote(term, last) => {
                Err(rpc(&TransportError("this member was reverted".into())))
            }
            PeerResponse::Vote(response) => Ok(response),
            other => Err(unexpected(other)),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        match self.call(PeerRequest::PreVote(request.into()), &option).await? {
            PeerResponse::Vote(response) => Ok(response),
            other => Err(unexpected(other)),
        }
    }
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = SnapshotFile;

    /// Adds a timeout, which openraft lacks here: a peer that dies during the transfer would block replication to it
    /// forever.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = self.send_snapshot(vote, &snapshot.snapshot);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = runtime::timeout(option.hard_ttl(), sending) => match sent {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(error)) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
                Err(_) => {
                    let error = io::Error::from(io::ErrorKind::TimedOut);
                    Err(StreamingError::Network(NetworkError::new(&error)))
                }
            },
        }
    }
}

impl NetTransferLeader<TypeConfig> for Connection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        match self.call(PeerRequest::Transfer(request), &option).await? {
            PeerResponse::Transfer(response) => Ok(response),
            other => Err(unexpected(other)),
        }
    }
}

fn rpc(error: &TransportError) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

fn unexpected(reply: PeerResponse) -> RPCError<TypeConfig> {
    rpc(&TransportError(match reply {
        PeerResponse::Refused(reason) => reason,
        _ => "unexpected response type".into(),
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::{FutureExt, stream};

    use super::*;
    use crate::types::transport::BoxFuture;

    /// An unreachable peer that counts connection attempts.
    #[derive(Clone, Default)]
    struct UnreachablePeer(Arc<AtomicUsize>);

    impl UnreachablePeer {
        fn fail<T: Send>(&self) -> BoxFuture<'_, Result<T, TransportError>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(async { Err(TransportError("down".into())) })
        }
    }

    impl Transport for UnreachablePeer {
        fn peer(&self, _node: u64, _address: &str) -> Box<dyn Peer> {
            Box::new(self.clone())
        }
    }

    impl Peer for UnreachablePeer {
        fn ask(&self, _request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>> {
            self.fail()
        }
        fn append(&self, _requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>> {
            self.fail()
        }
        fn snapshot(&self, _chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>> {
            self.fail()
        }
    }

    #[test]
    fn a_peer_is_not_tried_while_openraft_backs_off() {
        let down = UnreachablePeer::default();
        let (cluster_id, incarnation) = ("c".into(), "i".into());
        let identity = Identity { format: crate::FORMAT, node: 1, cluster_id, incarnation };
        let identity = Arc::new(RwLock::new(identity));
        let log = WeakLog::default();
        let (transport, peers) = (Arc::new(down.clone()), PeerHealth::default());
        let network = Network {
            transport,
            identity,
            peers,
            acknowledgements: Acknowledgements::default(),
            rebuild: Rebuild::default(),
            log,
            auto_prune: Arc::default(),
            recovery_term: Arc::default(),
        };
        let mut connection = network.connect(2, &Member::default());
        // openraft delays the first request until the backoff ends.
        let requests = stream::pending::<AppendEntriesRequest<TypeConfig>>();
        let option = RPCOption::new(Duration::from_secs(1));
        let replies = connection.stream_append(requests, option).now_or_never();
        assert!(replies.is_none(), "it waits for the request");
        assert_eq!(down.0.load(Ordering::Relaxed), 0);
    }
}
