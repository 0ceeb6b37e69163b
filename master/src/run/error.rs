//! The errors that stop a master.

use std::io;
use std::net::SocketAddr;

use journal::OpenError;
use protocol::access::CredentialsError;
use protocol::tls::TlsError;

use crate::auth::AccessError;
use crate::config::QuorumError;
use crate::quorum::bootstrap::FormError;
use crate::quorum::features::OutdatedPeer;

/// Why a master could not run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A flag has an invalid value.
    #[error("{0}")]
    Flags(String),
    /// The list of initial members is invalid.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The port cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The system error.
        #[source]
        source: io::Error,
    },
    /// The TLS configuration is invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The authentication configuration is invalid.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// A file in `--node-dir` is unreadable or invalid.
    #[error(transparent)]
    Node(#[from] pki::Error),
    /// A module cannot be loaded.
    #[error(transparent)]
    Module(#[from] modules::LoadError),
    /// Threads cannot be created.
    #[error("cannot start the journal's threads")]
    Threads(#[source] io::Error),
    /// The data directory cannot be used.
    #[error("cannot open the journal")]
    Journal(#[source] OpenError),
    /// Another master is too old for a rolling upgrade.
    #[error(transparent)]
    OutdatedPeer(#[from] OutdatedPeer),
    /// This master cannot join the quorum.
    #[error(transparent)]
    Form(#[from] FormError),
}

impl From<CredentialsError> for RunError {
    fn from(error: CredentialsError) -> Self {
        Self::Access(error.into())
    }
}
