//! Peer messages. Each names its recipient's cluster, node and incarnation, so that another master at the same address
//! rejects it.

use bytes::Bytes;
use openraft::raft::{
    SnapshotResponse, StreamAppendError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::raft::rebuild::Receipt;
use crate::storage::identity::Identity;
use crate::types::raft::{LogId, TypeConfig, Vote};
use crate::types::transport::TransportError;

/// The maximum message size, which transports must support. A proposal must be some kilobytes smaller.
pub const MAX_FRAME_BYTES: usize = 64 << 20;

/// A message and its recipient.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(crate) cluster_id: String,
    pub(crate) node: u64,
    pub(crate) incarnation: String,
    /// For an append, the sender's chain hash at its last entry.
    #[serde(default, with = "serde_bytes", skip_serializing_if = "Option::is_none")]
    pub(crate) hash: Option<Vec<u8>>,
    /// Whether the cluster prunes on low disk space by default. Members that join inherit it from their leader.
    #[serde(default)]
    pub(crate) auto_prune: bool,
    /// The term of the cluster's latest recovery, or 0. Members inherit it from their leader.
    #[serde(default)]
    pub(crate) recovery_term: u64,
    /// In the first message of a leader's stream, the recipient's acknowledgements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) receipt: Option<Receipt>,
    #[serde(with = "serde_bytes")]
    pub(crate) body: Vec<u8>,
}

/// Requests with a single response.
#[derive(Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    Vote(Candidacy),
    PreVote(Candidacy),
    Transfer(TransferLeaderRequest<TypeConfig>),
    /// Encoded entries from `start` to before `end`, as many as fit into a frame.
    Entries {
        start: u64,
        end: u64,
    },
    /// Checks whether the leader can commit.
    Ready,
    /// Requests the clock and membership of the master at the recipient's address, whichever node that is.
    Check,
    /// Waits until the recipient no longer leads with this vote.
    Watch {
        follower: u64,
        leader: Vote,
    },
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the leader of the previous term has authorized the election.
    pub(crate) leadership_transfer: bool,
}

impl Candidacy {
    /// Builds the request for a voter that follows `leader`. A delayed transfer from an earlier leader is an ordinary
    /// election, which cannot end the read lease of the current one.
    pub(crate) fn request(self, leader: Option<Vote>) -> VoteRequest<TypeConfig> {
        let previous_term = self.vote.leader_id.term.checked_sub(1);
        let has_authorized = |leader: &Vote| {
            self.leadership_transfer && Some(leader.leader_id.term) == previous_term
        };
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: leader.filter(has_authorized),
        }
    }
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let leadership_transfer = request.leadership_transfer_from.is_some();
        Self { vote: request.vote, last_log_id: request.last_log_id, leadership_transfer }
    }
}

/// Responses to [`PeerRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) enum PeerResponse {
    Vote(VoteResponse<TypeConfig>),
    Transfer(TransferLeaderResponse<TypeConfig>),
    Entries(Vec<(u64, serde_bytes::ByteBuf)>),
    Ready(Result<(), String>),
    Check {
        node: u64,
        /// The system clock, as Unix time.
        time_us: u64,
        /// The member's estimate of the true time.
        agreed_us: Option<u64>,
        fingerprint: Option<String>,
    },
    /// The request was rejected, for the given reason.
    Refused(String),
    /// Whether the recipient of a watch still leads.
    Leads(bool),
}

/// One response in a stream of appends.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Ok(Result<Option<LogId>, StreamAppendError<TypeConfig>>),
    Err(String),
    /// The challenge of a reverted member.
    Reverted(u64),
}

/// First frame of a snapshot; the file follows in chunks.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotStart {
    pub(crate) vote: Vote,
}

/// The response to a snapshot.
pub(crate) type SnapshotResult = Result<SnapshotResponse<TypeConfig>, String>;

pub(crate) fn encode(message: &impl Serialize) -> Result<Bytes, TransportError> {
    rmp_serde::to_vec_named(message).map(Bytes::from).map_err(|error| malformed(&error))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, TransportError> {
    if bytes.len() > MAX_FRAME_BYTES {
        return Err(TransportError("the message is too long".into()));
    }
    // serde would take a bare integer for the index of a unit variant, whatever follows it.
    if matches!(bytes.first(), Some(0..=0x7f | 0xcc..=0xd3)) {
        return Err(malformed(&"it is a number"));
    }
    rmp_serde::from_slice(bytes).map_err(|error| malformed(&error))
}

fn malformed(error: &dyn std::fmt::Display) -> TransportError {
    TransportError(format!("malformed message: {error}"))
}

/// Returns whether `request` is a [`PeerRequest::Check`] from a master of this member's cluster.
pub(crate) fn is_check(identity: &Identity, request: &[u8]) -> bool {
    let Ok(envelope) = decode::<Envelope>(request) else { return false };
    envelope.cluster_id == identity.cluster_id
        && encode(&PeerRequest::Check).is_ok_and(|check| check == envelope.body)
}

impl Envelope {
    /// Returns the message if it is addressed to the member with this identity.
    pub(crate) fn open(self, identity: &Identity) -> Result<Self, TransportError> {
        let reject = |reason: String| Err(TransportError(reason));
        if self.cluster_id != identity.cluster_id {
            return reject(format!("this master belongs to cluster {:?}", identity.cluster_id));
        }
        if self.node != identity.node {
            return reject(format!("this is node {}, not node {}", identity.node, self.node));
        }
        if self.incarnation != identity.incarnation {
            return reject(format!(
                "node {} joined with another data directory: replace it",
                self.node
            ));
        }
        Ok(self)
    }
}

/// Encodes a message to the member with this identity.
#[cfg(test)]
pub(crate) fn seal(to: &Identity, body: Vec<u8>) -> Result<Bytes, TransportError> {
    seal_append(to, None, body)
}

/// Encodes a message with the chain hash of an append.
#[cfg(test)]
pub(crate) fn seal_append(
    to: &Identity,
    hash: Option<Vec<u8>>,
    body: Vec<u8>,
) -> Result<Bytes, TransportError> {
    let (cluster_id, incarnation) = (to.cluster_id.clone(), to.incarnation.clone());
    encode(&Envelope {
        cluster_id,
        node: to.node,
        incarnation,
        hash,
        auto_prune: false,
        recovery_term: 0,
        receipt: Some(Receipt::default()),
        body,
    })
}

/// The membership that a leader's first message assigns to a master that has not joined a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The assigned node ID.
    pub node: u64,
    /// The quorum to join.
    pub cluster_id: String,
}

/// Reads the membership that a peer's request assigns to the master with this identity. A master that waits to be added
/// accepts it with [`Identity::join`], and then opens its journal. Returns `None` if the request is addressed to
/// another master.
pub fn invitation(identity: &Identity, request: &[u8]) -> Option<Invitation> {
    let envelope: Envelope = decode(request).ok()?;
    let ours = envelope.incarnation == identity.incarnation && envelope.node != 0;
    ours.then_some(Invitation { node: envelope.node, cluster_id: envelope.cluster_id })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: u64, cluster_id: &str) -> Identity {
        let (cluster_id, incarnation) = (cluster_id.to_string(), "current".to_string());
        Identity { format: crate::FORMAT, node, cluster_id, incarnation }
    }

    fn envelope(cluster_id: &str, node: u64, incarnation: &str) -> Envelope {
        let (cluster_id, incarnation) = (cluster_id.to_string(), incarnation.to_string());
        Envelope {
            cluster_id,
            node,
            incarnation,
            hash: None,
            auto_prune: false,
            recovery_term: 0,
            receipt: None,
            body: b"body".to_vec(),
        }
    }

    #[test]
    fn only_the_recipient_opens_an_envelope() {
        let check = |envelope: Envelope, expected: Result<(), &str>| {
            let opened = envelope.open(&identity(2, "ours")).map(|envelope| envelope.body);
            let opened = opened.map_err(|error| error.to_string());
            match expected {
                Ok(()) => assert_eq!(opened, Ok(b"body".to_vec())),
                Err(expected) => assert!(opened.expect_err("rejected").contains(expected)),
            }
        };
        check(envelope("ours", 2, "current"), Ok(()));
        check(envelope("theirs", 2, "current"), Err("this master belongs to cluster"));
        check(envelope("", 2, "current"), Err("this master belongs to cluster"));
        check(envelope("ours", 3, "current"), Err("this is node 2, not node 3"));
        check(envelope("ours", 2, "lost"), Err("joined with another data directory"));
    }

    #[test]
    fn only_the_leader_of_the_previous_term_authorizes_a_transfer() {
        let authorizer = |leadership_transfer, leader_term| {
            let candidacy =
                Candidacy { vote: Vote::new(4, 2), last_log_id: None, leadership_transfer };
            candidacy.request(Some(Vote::new_committed(leader_term, 1))).leadership_transfer_from
        };
        assert_eq!(authorizer(true, 3), Some(Vote::new_committed(3, 1)));
        assert_eq!([authorizer(true, 2), authorizer(true, 4), authorizer(false, 3)], [None; 3]);
    }

    #[test]
    fn a_new_master_reads_its_node_id_from_the_first_message() {
        let blank = identity(0, "");
        let invited = |envelope: &Envelope| invitation(&blank, &encode(envelope).expect("encoded"));
        let assigned = Invitation { node: 4, cluster_id: "ours".into() };
        assert_eq!(invited(&envelope("ours", 4, "current")), Some(assigned));
        assert_eq!(invited(&envelope("ours", 4, "lost")), None, "meant for its predecessor");
        assert_eq!(invited(&envelope("ours", 0, "current")), None);
        assert_eq!(invitation(&blank, b"\xc1 nonsense"), None);
    }
}
