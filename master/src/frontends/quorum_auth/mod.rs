//! Authenticates and authorizes calls to the quorum service.

mod peers;

use std::sync::Arc;

use http::HeaderMap;
use protocol::access::{Action, Credential, authorization};
use protocol::reloadable::Reloadable;
use protocol::rpc::ConnectOptions;
use tokio::sync::watch;
use tonic::Status;

use crate::auth::{Access, Realm, peer, tokens};
use crate::config::Flags;
use crate::quorum::rpc::JoinState;
use peers::PeerVerifier;

/// The policy that protects the quorum service.
#[derive(Clone, Debug)]
pub(crate) enum QuorumAuth {
    /// This master authenticates no client.
    Open,
    /// Every call requires the masters' `--credential`.
    SharedCredential(Credential),
    /// Authentication is enabled without `--credential`. Peers are verified by callback, and
    /// operators by `--credentials` and the ACLs.
    Callback(Arc<PeerVerifier>),
    /// This master has `--node-dir`. Peers present masters' certificates, and operators need `change_quorum`.
    Certificates(Box<Access>),
}

/// Checks whether a gRPC path carries Raft messages.
pub(crate) fn is_raft(path: &str) -> bool {
    matches!(path.rsplit('/').next(), Some("Ask" | "Append" | "Snapshot"))
}

impl QuorumAuth {
    /// Selects the policy, and returns it with the options for calls to other masters.
    pub(crate) fn new(
        config: &Flags,
        access: &Access,
        join_state: watch::Receiver<JoinState>,
    ) -> (Self, ConnectOptions) {
        let mut options = access.security.connect_options();
        let policy = match &options.credential {
            _ if access.is_managed() => Self::Certificates(Box::new(access.clone())),
            Some(credential) => Self::SharedCredential(credential.clone()),
            None if access.requires_any() => {
                if config.join || config.masters.len() > 1 || config.zookeeper.quorum > Some(1) {
                    tracing::warn!(
                        "--credential is not set: verifying other masters by calling back their addresses"
                    );
                }
                let initial = match config.rendezvous() {
                    Some(_) => config.zookeeper.discovered.clone(),
                    None => Reloadable::new(config.masters.clone()),
                };
                let accepts_anonymous = config.access.exposure.allow_unauthenticated
                    || config.exposure().is_restricted();
                let peers =
                    PeerVerifier::new(access.clone(), initial, join_state, accepts_anonymous);
                options.credential = Some(peers.credential.clone());
                Self::Callback(Arc::new(peers))
            }
            None => Self::Open,
        };
        (policy, options)
    }

    /// Keeps the set of verified peers current. Never completes.
    pub(crate) async fn run(&self) {
        match self {
            Self::Callback(peers) => peers.run().await,
            _ => std::future::pending().await,
        }
    }

    /// Admits or rejects one call.
    pub(crate) async fn check(&self, path: &str, headers: &HeaderMap) -> Result<(), Status> {
        let header = authorization(headers);
        let peers = match self {
            Self::Open => return Ok(()),
            Self::SharedCredential(own) if own.is_proven_by(header) => return Ok(()),
            Self::SharedCredential(_) => {
                return Err(Status::unauthenticated(
                    "authentication required: pass the masters' --credential file",
                ));
            }
            Self::Certificates(access) => return check_certificate(access, path, headers).await,
            Self::Callback(peers) => peers,
        };
        if headers.contains_key(peers::PROBE) {
            return Err(peers.probe_response());
        }
        let required =
            || Status::unauthenticated("authentication required: pass --credential FILE");
        let access = &peers.access;
        let is_read = matches!(path.rsplit('/').next(), Some("Identify" | "Show"));
        if is_read && access.authenticate(Realm::ReadOnly, headers).await.is_ok() {
            return Ok(());
        }
        if let Some(Err(error)) = tokens::presented(headers).map(|it| access.verify(&it?)) {
            return Err(Status::unauthenticated(error.to_string()));
        }
        if is_read || is_raft(path) {
            return if peers.verify(header).await { Ok(()) } else { Err(required()) };
        }
        let principal = access.principal_of(headers).ok_or_else(required)?;
        access
            .permissions(Some(&principal))
            .check(Action::ChangeQuorum, None)
            .map_err(Status::permission_denied)
    }
}

async fn check_certificate(access: &Access, path: &str, headers: &HeaderMap) -> Result<(), Status> {
    if peer::is_master(headers) {
        return Ok(());
    }
    if is_raft(path) {
        return Err(Status::unauthenticated("Raft requires the certificate of a master"));
    }
    if let Some(Err(error)) = tokens::presented(headers).map(|it| access.verify(&it?)) {
        return Err(Status::unauthenticated(error.to_string()));
    }
    let principal = access.authenticate(Realm::ReadWrite, headers).await;
    let principal = principal
        .map_err(|_| Status::unauthenticated("authentication required: run `mesolith login`"))?;
    access
        .permissions(principal.as_ref())
        .check(Action::ChangeQuorum, None)
        .map_err(Status::permission_denied)
}
