//! Validates requests from peers and passes them to openraft.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, RwLock};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream;
use openraft::alias::SnapshotOf;
use openraft::raft::AppendEntriesRequest;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::message::{
    AppendResult, Envelope, PeerRequest, PeerResponse, SnapshotResult, SnapshotStart, decode,
    encode,
};
use super::receive::receive;
use crate::raft::Raft;
use crate::raft::closed_entries::answer;
use crate::raft::election::Elections;
use crate::raft::leader_contact::LeaderContact;
use crate::raft::membership;
use crate::raft::replica::Replica;
use crate::runtime;
use crate::storage::identity::{Identity, read};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::space::DiskSpace;
use crate::storage::store::ChainCheck;
use crate::types::chain::Hash;
use crate::types::raft::TypeConfig;
use crate::types::transport::{Frames, TransportError};

/// Answers peers as long as one run of openraft lasts.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) raft: Raft,
    pub(crate) replica: Replica,
    pub(crate) identity: Arc<RwLock<Identity>>,
    pub(crate) split: Divergence,
    pub(crate) heard: LeaderContact,
    pub(crate) elections: Elections,
    pub(crate) auto_prune: Arc<AtomicBool>,
}

/// Why a leader's entries were refused, when its journal is another; logged once in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Divergence(Arc<OnceLock<String>>);

impl Divergence {
    /// What was refused first, if anything was.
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
        match self.try_ask(request).await {
            Ok(answer) => answer,
            Err(error) => PeerResponse::Refused(error.to_string()),
        }
    }

    async fn try_ask(&self, request: &[u8]) -> Result<PeerResponse, TransportError> {
        let refused = |error: &dyn std::fmt::Display| TransportError(error.to_string());
        let DecodedMessage { message, hash, .. } = open(&self.identity, request)?;
        match message {
            PeerRequest::Vote(request) => {
                self.elections.vote(&self.raft, request).await.map(PeerResponse::Vote)
            }
            PeerRequest::PreVote(request) => {
                self.elections.pre_vote(&self.raft, request).await.map(PeerResponse::Vote)
            }
            PeerRequest::Append(request) => {
                let mut follow = self.replica.store.downgrade().follow();
                let request = fitting(request, hash, &mut follow, &self.split)?;
                self.heard.note(&request.vote);
                self.elections.leader_contact(request.vote).await;
                let response = self.raft.append_entries(request).await;
                response.map(PeerResponse::Append).map_err(|error| refused(&error))
            }
            PeerRequest::Transfer(request) => {
                let response = self.raft.handle_transfer_leader(request).await;
                response.map(PeerResponse::Transfer).map_err(|error| refused(&error))
            }
            PeerRequest::Ready => Ok(PeerResponse::Ready(self.can_commit().await)),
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

    /// Gives appends to openraft in order; ends with the reason at the first that is not for us.
    pub(crate) fn append(&self, requests: Frames) -> Frames {
        let (refuse, refused) = oneshot::channel();
        // not the server: an idle stream would hold the files of a journal that is shut down
        let (mut refuse, identity) = (Some(refuse), self.identity.clone());
        let (mut follow, split) = (self.replica.store.downgrade().follow(), self.split.clone());
        let heard = self.heard.clone();
        let inherited = self.auto_prune.clone();
        let elections = self.elections.clone();
        let opened = requests
            .map(move |request| -> Option<AppendEntriesRequest<TypeConfig>> {
                let opened = request.and_then(|request| open(&identity, &request));
                let opened = opened.and_then(|DecodedMessage { message, hash, auto_prune }| {
                    inherited.fetch_or(auto_prune, Ordering::Relaxed);
                    fitting(message, hash, &mut follow, &split)
                });
                opened
                    .inspect(|append| heard.note(&append.vote))
                    .inspect_err(|error| {
                        if let Some(refuse) = refuse.take() {
                            // nobody listens any more when the peer hung up
                            let _ = refuse.send(error.to_string());
                        }
                    })
                    .ok()
            })
            .take_while(|request| std::future::ready(request.is_some()))
            .filter_map(std::future::ready)
            .then(move |append| {
                let elections = elections.clone();
                async move {
                    elections.leader_contact(append.vote).await;
                    append
                }
            });
        let answers = self.raft.stream_append(opened).map(|answer| {
            let answer: AppendResult = answer.map_err(|error| error.to_string());
            encode(&answer)
        });
        let last = stream::once(refused).filter_map(|refused| {
            let refused: Option<AppendResult> = refused.ok().map(Err);
            std::future::ready(refused.map(|refused| encode(&refused)))
        });
        Box::pin(answers.chain(last))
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
        let SnapshotStart { vote } = open(&self.identity, &first)?.message;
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

/// A message, and where an append says that the chain is after it.
struct DecodedMessage<T> {
    message: T,
    auto_prune: bool,
    hash: Option<Hash>,
}

/// The message in `request`, if it is for us.
fn open<T: DeserializeOwned>(
    identity: &RwLock<Identity>,
    request: &[u8],
) -> Result<DecodedMessage<T>, TransportError> {
    let envelope = decode::<Envelope>(request)?.open(&read(identity))?;
    let hash = envelope.hash.and_then(|hash| hash.try_into().ok()).map(Hash);
    Ok(DecodedMessage { message: decode(&envelope.body)?, hash, auto_prune: envelope.auto_prune })
}

/// The message in `request`, if it is for the member with this identity.
pub(crate) fn opened<T: DeserializeOwned>(
    identity: &Identity,
    request: &[u8],
) -> Result<T, TransportError> {
    decode(&decode::<Envelope>(request)?.open(identity)?.body)
}

/// Refuses appends whose entries do not follow one another, or do not fit the chain of what is here:
/// openraft compares indexes and terms only, and believes the rest.
fn fitting(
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

/// The answer as bytes; an answer that cannot be encoded becomes an empty one, which the peer
/// refuses as malformed.
pub(crate) fn to_bytes(answer: &impl serde::Serialize) -> Bytes {
    encode(answer).unwrap_or_default()
}
