//! Verifies Raft peers that share no `--credential` (`docs/internals/decisions/security.md#raft-peers`).
//!
//! Each master sends a random token with its calls and publishes the token's hash. The receiver
//! fetches the hashes from the members' addresses, so a token is valid only if its owner controls
//! such an address. A joining master knows no members, and also accepts proof that the caller has
//! the same `--credentials`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use blake3::Hash;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use journal::Journal;
use protocol::access::Credential;
use protocol::quorum::IdentifyRequest;
use protocol::reloadable::Reloadable;
use protocol::rpc;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use crate::auth::Access;
use crate::quorum::rpc::JoinState;

/// Request header that asks for the response headers below.
pub(super) const PROBE: &str = "mesolith-peer-probe";
const TOKEN_HASH: &str = "mesolith-token-hash";
const MEMBERS: &str = "mesolith-members";
/// Lets a master of a superseded quorum, whose Raft messages are rejected, find out why.
const FINGERPRINT: &str = "mesolith-quorum-fingerprint";

const PRINCIPAL: &str = "mesolith-peer";
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Limits the probe rate that unverified callers can cause.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(100);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call waits for a probe to confirm its sender.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(1);
const ADDRESSES_MAX: usize = 32;

#[derive(Debug, Default)]
struct VerifiedPeers {
    /// Token hashes by member address.
    tokens: BTreeMap<String, Hash>,
    /// The token hash of the leader that added this master.
    inviter: Option<Hash>,
    /// Running members that neither send nor require a token.
    unauthenticated: BTreeSet<String>,
}

#[derive(Debug)]
pub(crate) struct PeerVerifier {
    pub(super) access: Access,
    /// The credential sent to peers. Its secret is `token.proof`.
    pub(super) credential: Credential,
    token: String,
    /// The initial masters, used until the journal names the members.
    configured: Reloadable<Vec<String>>,
    join_state: watch::Receiver<JoinState>,
    verified: watch::Sender<VerifiedPeers>,
    probe_now: Notify,
    /// Whether anonymous Raft traffic is accepted while a member has no authentication.
    accepts_anonymous: bool,
}

impl PeerVerifier {
    pub(super) fn new(
        access: Access,
        configured: Reloadable<Vec<String>>,
        join_state: watch::Receiver<JoinState>,
        accepts_anonymous: bool,
    ) -> Self {
        let token = Hash::from_bytes(rand::random()).to_string();
        let credential = Credential::new(PRINCIPAL, "");
        let (verified, probe_now) = Default::default();
        let peers = Self {
            access,
            credential,
            token,
            configured,
            join_state,
            verified,
            probe_now,
            accepts_anonymous,
        };
        peers.refresh_credential();
        peers
    }

    /// Checks whether an `Authorization` header, which may be empty, identifies a peer.
    pub(super) async fn verify(&self, header: &str) -> bool {
        let secret = Credential::from_header(header).map_or_default(|it| it.secret());
        let (token, proof) = secret.split_once('.').unwrap_or_default();
        let hash = blake3::hash(token.as_bytes());
        let admits = |peers: &VerifiedPeers| {
            (self.accepts_anonymous && !peers.unauthenticated.is_empty())
                || peers.tokens.values().chain(&peers.inviter).any(|known| *known == hash)
        };
        if admits(&self.verified.borrow()) {
            return true;
        }
        let has_secrets = self.access.credentials().entries().any(|(_, secret)| !secret.is_empty());
        if has_secrets
            && self.members().is_empty()
            && Hash::from_hex(proof).is_ok_and(|it| it == self.proof(token))
        {
            self.verified.send_modify(|peers| peers.inviter = Some(hash));
            return true;
        }
        self.probe_now.notify_one();
        let mut verified = self.verified.subscribe();
        timeout(VERIFY_TIMEOUT, verified.wait_for(admits)).await.is_ok_and(|peers| peers.is_ok())
    }

    /// Publishes this master's token hash and the members that it knows.
    pub(super) fn probe_response(&self) -> Status {
        let mut status = Status::unauthenticated("authentication required");
        let hash = blake3::hash(self.token.as_bytes()).to_string();
        let fingerprint = self.journal().and_then(|it| it.fingerprint()).unwrap_or_default();
        for (name, value) in
            [(TOKEN_HASH, hash), (MEMBERS, self.members().join(",")), (FINGERPRINT, fingerprint)]
        {
            if let Ok(value) = value.parse() {
                status.metadata_mut().insert(name, value);
            }
        }
        status
    }

    /// Probes the members periodically, and when an unknown caller appears.
    pub(super) async fn run(&self) {
        loop {
            self.refresh_credential();
            self.probe_all().await;
            sleep(PROBE_INTERVAL_MIN).await;
            let _ = timeout(PROBE_INTERVAL, self.probe_now.notified()).await;
        }
    }

    /// Probes the known members and the members that they report: this master may have missed a
    /// membership change.
    async fn probe_all(&self) {
        let members = Some(self.members()).filter(|members| !members.is_empty());
        let mut found = members.unwrap_or_else(|| self.configured.get().to_vec());
        let (mut addresses, mut probes) = (BTreeSet::new(), FuturesUnordered::new());
        loop {
            for address in found {
                if addresses.len() < ADDRESSES_MAX && addresses.insert(address.clone()) {
                    probes.push(self.probe(address));
                }
            }
            let Some(reported) = probes.next().await else { break };
            found = reported;
        }
        self.verified.send_modify(|peers| {
            peers.tokens.retain(|address, _| addresses.contains(address));
            peers.unauthenticated.retain(|address| addresses.contains(address));
        });
    }

    /// Records how the master at `address` authenticates, and returns the members that it reports.
    async fn probe(&self, address: String) -> Vec<String> {
        let Ok(channel) = rpc::channel(&address, &self.access.security.connect_options()) else {
            return Vec::new();
        };
        let mut request = Request::new(IdentifyRequest {});
        request.metadata_mut().insert(PROBE, MetadataValue::from_static("1"));
        let response = timeout(PROBE_TIMEOUT, rpc::quorum_client(channel).identify(request)).await;
        let is_open = matches!(response, Ok(Ok(_)));
        let status = response.ok().and_then(Result::err);
        let header = |name: &str| status.as_ref()?.metadata().get(name)?.to_str().ok();
        if let (Some(journal), Some(fingerprint)) = (self.journal(), header(FINGERPRINT)) {
            journal.compare_fingerprint(&address, fingerprint);
        }
        self.verified.send_modify(|peers| {
            if !is_open {
                peers.unauthenticated.remove(&address);
            } else if peers.unauthenticated.insert(address.clone()) {
                let effect = if self.accepts_anonymous {
                    "accepting anonymous Raft traffic until it has authentication enabled"
                } else {
                    "rejecting its Raft traffic; enable its authentication, or pass --allow-unauthenticated here"
                };
                tracing::warn!(address, "a member does not authenticate its peers; {effect}");
            }
            if let Some(Ok(hash)) = header(TOKEN_HASH).map(Hash::from_hex) {
                peers.tokens.insert(address, hash);
            }
        });
        header(MEMBERS).unwrap_or_default().split_terminator(',').map(str::to_owned).collect()
    }

    fn journal(&self) -> Option<Journal> {
        let JoinState::Open(journal) = &*self.join_state.borrow() else { return None };
        Some(Journal::clone(journal))
    }

    fn members(&self) -> Vec<String> {
        let Some(journal) = self.journal() else { return Vec::new() };
        journal.status().members.into_iter().map(|member| member.address).collect()
    }

    fn refresh_credential(&self) {
        self.credential.set_secret(format!("{}.{}", self.token, self.proof(&self.token)));
    }

    /// Binds a token to the entire content of `--credentials`.
    fn proof(&self, token: &str) -> Hash {
        let mut hasher = blake3::Hasher::new_derive_key("mesolith quorum join proof v1");
        let credentials = self.access.credentials();
        for part in credentials.entries().flat_map(<[&str; 2]>::from).chain([token]) {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
        }
        hasher.finalize()
    }
}
