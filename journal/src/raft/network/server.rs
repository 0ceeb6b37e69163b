//! Validates requests from peers and passes them to openraft.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, RwLock};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream;
use openraft::alias::SnapshotOf;
use openraft::raft::AppendEntriesRequest;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::admission::Admission;
use super::message::{
    AppendReply, Envelope, PeerRequest, PeerResponse, SnapshotResult, SnapshotStart, decode, encode,
};
use super::receive::receive;
use crate::raft::Raft;
use crate::raft::closed_entries::answer;
use crate::raft::election::{Elections, probe};
use crate::raft::leader_contact::LeaderContact;
use crate::raft::membership;
use crate::raft::pace::HeartbeatPace;
use crate::raft::rebuild::{Receipt, Rejection, StreamStart};
use crate::raft::replica::Replica;
use crate::raft::server_watch::ServerWatch;
use crate::runtime;
use crate::storage::identity::{Identity, read};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::space::DiskSpace;
use crate::storage::store::ChainCheck;
use crate::types::chain::Hash;
use crate::types::raft::TypeConfig;
use crate::types::transport::{Frames, TransportError};

/// Serves peers for the lifetime of one Raft instance.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) raft: Raft,
    pub(crate) watch: ServerWatch,
    pub(crate) replica: Replica,
    pub(crate) identity: Arc<RwLock<Identity>>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) split: Divergence,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) elections: Elections,
    pub(crate) pace: HeartbeatPace,
    pub(crate) auto_prune: Arc<AtomicBool>,
    pub(crate) recovery_term: Arc<AtomicU64>,
}

/// Why the entries of a leader with a different history were rejected. Logged once per Raft instance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Divergence(Arc<OnceLock<String>>);

impl Divergence {
    /// Returns the first rejection, if any.
    pub(crate) fn get(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    fn note(&self, what: &TransportError) {
        if self.0.set(what.to_string()).is_ok() {
            tracing::error!(%what, "rejected entries from the leader");
        }
    }
}

impl Server {
    pub(crate) async fn ask(&self, request: &[u8]) -> PeerResponse {
        match self.try_handle(request).await {
            Ok(answer) => answer,
            Err(error) => PeerResponse::Refused(error.to_string()),
        }
    }

    async fn try_handle(&self, request: &[u8]) -> Result<PeerResponse, TransportError> {
        let rejection = |error: &dyn std::fmt::Display| TransportError(error.to_string());
        let DecodedMessage { message, .. } = open(&self.identity, request)?;
        let rebuild = &self.admission.rebuild;
        match message {
            PeerRequest::Vote(request) | PeerRequest::PreVote(request)
                if request.vote != probe().vote
                    && !rebuild.may_vote(request.vote.leader_id.term, request.last_log_id) =>
            {
                Err(rejection(&"this member was reverted, and is not rebuilt yet"))
            }
            PeerRequest::Vote(request) => {
                self.elections.vote(&self.raft, request).await.map(PeerResponse::Vote)
            }
            PeerRequest::PreVote(request) => {
                self.elections.pre_vote(&self.raft, request).await.map(PeerResponse::Vote)
            }
            PeerRequest::Transfer(request) => {
                let response = self.raft.handle_transfer_leader(request).await;
                response.map(PeerResponse::Transfer).map_err(|error| rejection(&error))
            }
            PeerRequest::Ready => Ok(PeerResponse::Ready(self.can_commit().await)),
            PeerRequest::Check => Err(rejection(&"unexpected encoding of a check")),
            PeerRequest::Watch { follower, leader } => {
                Ok(PeerResponse::Leads(self.pace.hold_watch(&self.watch, follower, leader).await))
            }
            PeerRequest::Entries { start, end } => self.entries(start, end).await,
        }
    }

    /// Checks that this member leads, reaches a majority and has disk space.
    pub(crate) async fn can_commit(&self) -> Result<(), String> {
        if DiskSpace::of(self.replica.store.dir()).is_ok_and(DiskSpace::is_full) {
            return Err("the leader's disk is full".into());
        }
        membership::read_index(&self.raft).await.map(drop).map_err(|error| error.to_string())
    }

    async fn entries(&self, start: u64, end: u64) -> Result<PeerResponse, TransportError> {
        let store = self.replica.store.clone();
        let read = runtime::spawn_blocking(move || store.read_for_peer(start..end)).await;
        let entries = read.map_err(|error| TransportError(error.to_string()))?;
        entries.map(answer).map_err(|error| TransportError(error.to_string()))
    }

    /// Passes appends to openraft in order. The first invalid append ends the stream with the reason.
    pub(crate) fn append(&self, requests: Frames) -> Frames {
        let (reject, rejection) = oneshot::channel();
        let incoming = IncomingAppends {
            requests,
            admission: Some(self.admission.clone()),
            identity: self.identity.clone(),
            follow: self.replica.store.downgrade().follow(),
            split: self.split.clone(),
            leader_contact: self.leader_contact.clone(),
            elections: self.elections.clone(),
            auto_prune: self.auto_prune.clone(),
            recovery_term: self.recovery_term.clone(),
        };
        let opened =
            stream::unfold((Box::new(incoming), reject), |(mut incoming, reject)| async move {
                let request = incoming.requests.next().await?;
                let reply = match incoming.accept(request).await {
                    Ok(append) => return Some((append, (incoming, reject))),
                    Err(Rejection::Unconfirmed { challenge }) => AppendReply::Reverted(challenge),
                    Err(Rejection::Other(error)) => AppendReply::Err(error.to_string()),
                };
                // The receiver is gone if the peer closed the connection.
                let _ = reject.send(reply);
                None
            });
        let responses = self.raft.stream_append(opened).map(|response| {
            encode(&match response {
                Ok(result) => AppendReply::Ok(result.map_err(Into::into)),
                Err(error) => AppendReply::Err(error.to_string()),
            })
        });
        let last = stream::once(rejection)
            .filter_map(|reply| std::future::ready(reply.ok().map(|reply| encode(&reply))));
        Box::pin(responses.chain(last))
    }

    pub(crate) async fn snapshot(&self, frames: Frames) -> SnapshotResult {
        self.try_snapshot(frames).await.map_err(|error| error.to_string())
    }

    async fn try_snapshot(
        &self,
        mut frames: Frames,
    ) -> Result<openraft::raft::SnapshotResponse<TypeConfig>, TransportError> {
        let first = frames.next().await;
        let first =
            first.ok_or_else(|| TransportError("the snapshot stream is empty".into()))??;
        let DecodedMessage { message: SnapshotStart { vote }, receipt, .. } =
            open(&self.identity, &first)?;
        let start =
            StreamStart { term: vote.leader_id.term, receipt: required(receipt)?, committed: None };
        self.admission.check(start).await.map_err(|error| TransportError(error.to_string()))?;
        let busy = |_| TransportError("another snapshot is being received".into());
        let _one = self.replica.snapshots.receiving.try_acquire().map_err(busy)?;
        let file = receive(&self.replica.snapshots, frames).await?;
        // openraft may purge the log up to the snapshot before it installs it
        self.replica.store.remember(file.header.mark);
        let snapshot =
            SnapshotOf::<TypeConfig, SnapshotFile> { meta: file.header.meta(), snapshot: file };
        self.elections.leader_contact(vote).await;
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_err(|error| TransportError(error.to_string()))
    }
}

/// One stream of appends. It holds no [`Server`], with which an idle stream would keep a stopped journal's files open.
struct IncomingAppends {
    requests: Frames,
    /// `None` after the first append.
    admission: Option<Arc<Admission>>,
    identity: Arc<RwLock<Identity>>,
    follow: ChainCheck,
    split: Divergence,
    leader_contact: LeaderContact,
    elections: Elections,
    auto_prune: Arc<AtomicBool>,
    recovery_term: Arc<AtomicU64>,
}

impl IncomingAppends {
    async fn accept(
        &mut self,
        request: Result<Bytes, TransportError>,
    ) -> Result<Append, Rejection> {
        let decoded: DecodedMessage<Append> = open(&self.identity, &request?)?;
        self.auto_prune.fetch_or(decoded.auto_prune, Ordering::Relaxed);
        self.recovery_term.fetch_max(decoded.recovery_term, Ordering::Relaxed);
        let append = decoded.message;
        if let Some(admission) = self.admission.take() {
            let start = StreamStart {
                term: append.vote.leader_id.term,
                receipt: required(decoded.receipt)?,
                committed: append.leader_commit,
            };
            // A member that waits for its rebuild still redirects clients.
            Box::pin(admission.check(start))
                .await
                .inspect_err(|_| self.leader_contact.note_append(&append))?;
        }
        let append = validate_append(append, decoded.hash, &mut self.follow, &self.split)?;
        self.leader_contact.note_append(&append);
        self.elections.leader_contact(append.vote).await;
        Ok(append)
    }
}

/// Returns the receipt of a stream's first message.
fn required(receipt: Option<Receipt>) -> Result<Receipt, TransportError> {
    receipt.ok_or_else(|| TransportError("the stream does not start with a receipt".into()))
}

/// A message with the fields of its envelope.
struct DecodedMessage<T> {
    message: T,
    auto_prune: bool,
    recovery_term: u64,
    receipt: Option<Receipt>,
    hash: Option<Hash>,
}

/// Decodes `request` if it is addressed to this member.
fn open<T: DeserializeOwned>(
    identity: &RwLock<Identity>,
    request: &[u8],
) -> Result<DecodedMessage<T>, TransportError> {
    let envelope = decode::<Envelope>(request)?.open(&read(identity))?;
    let hash = envelope.hash.and_then(|hash| hash.try_into().ok()).map(Hash);
    Ok(DecodedMessage {
        message: decode(&envelope.body)?,
        hash,
        auto_prune: envelope.auto_prune,
        recovery_term: envelope.recovery_term,
        receipt: envelope.receipt,
    })
}

/// Decodes `request` if it is addressed to the member with this identity.
pub(crate) fn opened<T: DeserializeOwned>(
    identity: &Identity,
    request: &[u8],
) -> Result<T, TransportError> {
    decode(&decode::<Envelope>(request)?.open(identity)?.body)
}

/// Rejects appends whose entries are not consecutive or do not match the local hash chain. openraft compares only
/// indexes and terms.
fn validate_append(
    request: Append,
    hash: Option<Hash>,
    follow: &mut ChainCheck,
    split: &Divergence,
) -> Result<Append, TransportError> {
    let request = consecutive(request)?;
    follow.check(&request, hash).inspect_err(|error| split.note(error))?;
    Ok(request)
}

fn consecutive(request: Append) -> Result<Append, TransportError> {
    let first = request.prev_log_id.map_or(0, |previous| previous.index + 1);
    for (expected, entry) in (first..).zip(&request.entries) {
        let index = entry.log_id.index;
        if index != expected {
            return Err(TransportError(format!(
                "expected entry {expected}, received entry {index}"
            )));
        }
    }
    Ok(request)
}

type Append = AppendEntriesRequest<TypeConfig>;

/// Encodes a response. On failure it returns no bytes, which the peer rejects as malformed.
pub(crate) fn to_bytes(answer: &impl serde::Serialize) -> Bytes {
    encode(answer).unwrap_or_default()
}
