//! The gRPC service for Raft peers and the `mesolith quorum` commands.

use std::path::PathBuf;
use std::pin::Pin;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use journal::{
    ChangeError, FORMAT, Frames, Identity, Invitation, Journal, Leadership, Member, TransportError,
};
use protocol::quorum::quorum_server::Quorum;
use protocol::quorum::{
    self, ChangeReply, ChangeRequest, Frame, IdentifyRequest, QuorumStatus, ShowRequest,
    change_request,
};
use protocol::rpc::{self, ConnectOptions};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::audit::{self, AuditReceiver};
use super::features::{FeatureGate, JoinGuard};
use super::keys;
use super::relocation::{self, Relocations};

/// This master's progress in joining a quorum.
#[derive(Clone, Debug)]
pub(crate) enum JoinState {
    /// It waits for a node id.
    Waiting(Identity),
    /// A leader has assigned a node id.
    Invited(Identity, Invitation),
    /// The journal is open.
    Open(Box<Journal>),
}

/// The quorum service. It runs before the journal is open, because forming a quorum needs it.
#[derive(Clone, Debug)]
pub(crate) struct QuorumService {
    pub(crate) address: String,
    /// The journal's directory.
    pub(crate) dir: PathBuf,
    pub(crate) join_state: watch::Sender<JoinState>,
    pub(crate) connect_options: ConnectOptions,
    /// Whether a leader's first message may assign this master a node id.
    pub(crate) may_join: bool,
    pub(crate) features: FeatureGate,
    pub(crate) keyring: keyring::Keyring,
    pub(crate) relocations: Relocations,
    pub(crate) audit: AuditReceiver,
}

type FrameStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

impl QuorumService {
    fn journal(&self) -> Result<Journal, Status> {
        match &*self.join_state.borrow() {
            JoinState::Open(journal) => Ok((**journal).clone()),
            JoinState::Waiting(_) | JoinState::Invited(..) => {
                Err(Status::unavailable("this master has not joined a quorum yet"))
            }
        }
    }

    /// Serves entries from closed segments before the journal is open. A peer may need them to open its own.
    async fn serve_closed(&self, request: Bytes) -> Option<Bytes> {
        let (JoinState::Waiting(identity) | JoinState::Invited(identity, _)) =
            self.join_state.borrow().clone()
        else {
            return None;
        };
        let dir = self.dir.clone();
        let served = tokio::task::spawn_blocking(move || {
            journal::serve_closed_entries(&dir, &identity, &request)
        });
        served.await.ok().flatten()
    }

    /// Accepts the node id in a leader's message, if this master is joining.
    fn accept_invitation(&self, request: &Bytes) {
        if !self.may_join {
            return;
        }
        self.join_state.send_if_modified(|join_state| {
            let JoinState::Waiting(identity) = join_state else { return false };
            let Some(invitation) = journal::invitation(identity, request) else { return false };
            *join_state = JoinState::Invited(identity.clone(), invitation);
            true
        });
    }

    fn identity(&self) -> quorum::Identity {
        let (identity, is_blank) = match &*self.join_state.borrow() {
            JoinState::Waiting(identity) | JoinState::Invited(identity, _) => {
                (identity.clone(), true)
            }
            JoinState::Open(journal) => (journal.identity(), journal.status().last_index == 0),
        };
        quorum::Identity {
            cluster_id: identity.cluster_id,
            node_id: identity.node,
            incarnation: identity.incarnation,
            address: self.address.clone(),
            blank: is_blank,
            format: FORMAT,
            feature_level: self.features.supported().into(),
        }
    }
}

#[tonic::async_trait]
impl Quorum for QuorumService {
    type AppendStream = FrameStream;

    async fn identify(
        &self,
        _: Request<IdentifyRequest>,
    ) -> Result<Response<quorum::Identity>, Status> {
        Ok(Response::new(self.identity()))
    }

    async fn ask(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        if request.metadata().contains_key(keys::HEADER) {
            let (incarnation, body) = (self.identity().incarnation, request.into_inner().body);
            return keys::receive(&self.keyring, incarnation, body).await.map(Response::new);
        }
        if request.metadata().contains_key(audit::HEADER) {
            let event = audit::Report::Event(request.into_inner().body);
            return self.audit.receive(event).await.map(Response::new);
        }
        let request = request.into_inner().body;
        self.accept_invitation(&request);
        let body = match self.journal() {
            Ok(journal) => journal.handle_ask(request).await,
            Err(status) => self.serve_closed(request).await.ok_or(status)?,
        };
        Ok(Response::new(Frame { body }))
    }

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<FrameStream>, Status> {
        let mut incoming = request.into_inner();
        let Ok(journal) = self.journal() else {
            if let Some(first) = incoming.message().await? {
                self.accept_invitation(&first.body);
            }
            return Err(Status::unavailable("this master has not joined a quorum yet"));
        };
        let responses = journal.handle_append(frames(incoming));
        let responses = responses.map(|response| match response {
            Ok(body) => Ok(Frame { body }),
            Err(error) => Err(Status::internal(error.to_string())),
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Frame>, Status> {
        let body = self.journal()?.handle_snapshot(frames(request.into_inner())).await;
        Ok(Response::new(Frame { body }))
    }

    async fn change(
        &self,
        request: Request<ChangeRequest>,
    ) -> Result<Response<ChangeReply>, Status> {
        let journal = self.journal()?;
        if request.metadata().contains_key(relocation::HEADER) {
            self.relocations
                .accept(&journal, &self.connect_options, request.into_inner().address)
                .await?;
        } else {
            self.audit.record_change(&request).await;
            change(
                &journal,
                (&self.connect_options, &self.keyring),
                &self.features,
                request.into_inner(),
            )
            .await?;
        }
        let status = Some(show(&journal, &self.features));
        Ok(Response::new(ChangeReply { status }))
    }

    async fn show(&self, _: Request<ShowRequest>) -> Result<Response<QuorumStatus>, Status> {
        match &*self.join_state.borrow() {
            JoinState::Open(journal) => Ok(Response::new(show(journal, &self.features))),
            JoinState::Waiting(_) | JoinState::Invited(..) => {
                let state = "waiting to join a quorum".to_owned();
                Ok(Response::new(QuorumStatus { state, ..QuorumStatus::default() }))
            }
        }
    }
}

fn frames(incoming: Streaming<Frame>) -> Frames {
    let body = |frame: Result<Frame, Status>| match frame {
        Ok(frame) => Ok(frame.body),
        Err(status) => Err(TransportError(status.to_string())),
    };
    incoming.map(body).boxed()
}

async fn change(
    journal: &Journal,
    (connect_options, keyring): (&ConnectOptions, &keyring::Keyring),
    features: &FeatureGate,
    request: ChangeRequest,
) -> Result<(), Status> {
    use change_request::Kind;
    let node = request.node_id;
    let changed = match request.kind() {
        Kind::Add => {
            let guard = features.lock_for_join().await;
            let (next, member) =
                identify_joiner(journal, connect_options, &guard, &request.address).await?;
            send_keys(journal, (connect_options, keyring), &member).await?;
            journal.add(next, member).await
        }
        Kind::Replace => {
            let guard = features.lock_for_join().await;
            let (next, member) =
                identify_joiner(journal, connect_options, &guard, &request.address).await?;
            send_keys(journal, (connect_options, keyring), &member).await?;
            journal.replace(node, next, member).await
        }
        Kind::Remove => journal.remove(node).await,
        Kind::Transfer => journal.transfer(node).await,
    };
    changed.map_err(|error| match error {
        ChangeError::Deposed => Status::aborted(error.to_string()),
        ChangeError::NotLeader(_) => Status::failed_precondition(error.to_string()),
        ChangeError::Invalid(_) => Status::invalid_argument(error.to_string()),
        ChangeError::Stopped(_) => Status::unavailable(error.to_string()),
        ChangeError::TooLate(..) => Status::deadline_exceeded(error.to_string()),
    })
}

/// Gives a joining master the encryption keys before it receives a value. Only the leader can add it.
async fn send_keys(
    journal: &Journal,
    (options, keyring): (&ConnectOptions, &keyring::Keyring),
    Member { address, incarnation }: &Member,
) -> Result<(), Status> {
    let is_leader = matches!(&*journal.leadership().borrow(), Leadership::Leader { .. });
    if !is_leader || keyring.ids().is_empty() {
        return Ok(());
    }
    let sender = keys::KeySender::new(options.clone());
    sender.send(keyring, (address, incarnation)).await.map(drop).map_err(|error| {
        Status::unavailable(format!(
            "cannot send the encryption keys to {address}: {}",
            error.message()
        ))
    })
}

/// Identifies the master that waits at `address` with `--join`, and assigns it the next free node id.
async fn identify_joiner(
    journal: &Journal,
    connect_options: &ConnectOptions,
    guard: &JoinGuard<'_>,
    address: &str,
) -> Result<(u64, Member), Status> {
    let channel = rpc::channel(address, connect_options)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let identity = rpc::quorum_client(channel).identify(IdentifyRequest {}).await;
    let identity = identity
        .map_err(|error| {
            let message = format!("cannot reach a master at {address}: {}", error.message());
            Status::unavailable(message)
        })?
        .into_inner();
    guard.check(address, &identity)?;
    let ours = journal.identity().cluster_id;
    if !identity.cluster_id.is_empty() && identity.cluster_id != ours {
        let message = format!("the master at {address} belongs to quorum {}", identity.cluster_id);
        return Err(Status::failed_precondition(message));
    }
    let members = journal.status().members;
    // A master whose addition was interrupted keeps its node id.
    let known = members.iter().find(|member| member.incarnation == identity.incarnation);
    if known.is_none() && identity.node_id != 0 {
        let message = format!(
            "the master at {address} has the journal of a former member; restart it with --join and an empty --work-dir"
        );
        return Err(Status::failed_precondition(message));
    }
    let highest = members.iter().map(|member| member.node).max().unwrap_or(0);
    let next = known.map_or(highest + 1, |known| known.node);
    Ok((next, Member { address: address.to_owned(), incarnation: identity.incarnation }))
}

/// Returns the leader's node id as reported to clients, or 0. Unlike openraft's view, a leader without a majority does
/// not count.
fn leader(journal: &Journal, own: u64) -> u64 {
    match &*journal.leadership().borrow() {
        Leadership::Leader { .. } if journal.lease().holds() => own,
        Leadership::Follower { leader: (node, _) } => *node,
        _ => journal.heard().leader().map_or(0, |(node, _)| node),
    }
}

fn show(journal: &Journal, features: &FeatureGate) -> QuorumStatus {
    let status = journal.status();
    QuorumStatus {
        cluster_id: status.cluster_id,
        term: status.term,
        leader: leader(journal, status.node),
        last_index: status.last_index,
        committed_index: status.committed,
        applied_index: status.applied,
        members: status
            .members
            .into_iter()
            .map(|member| quorum::Member {
                node_id: member.node,
                address: member.address,
                voter: member.voter,
                matched_index: member.matched.unwrap_or(0),
                incarnation: member.incarnation,
                unreachable_ms: member.matched.map(|_| {
                    journal
                        .unreachable_for(member.node)
                        .map_or(0, |it| (it.as_millis() as u64).max(1))
                }),
            })
            .collect(),
        node_id: status.node,
        first_index: status.first_index,
        feature_level: features.current().into(),
        state: status.stopped.unwrap_or(status.state),
    }
}
