//! The errors with which an agent exits.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use agent_containers::isolators::registry::IsolationError;
use protocol::access::CredentialsError;
use protocol::tls::TlsError;
use protocol_server::exposure::Exposed;

use crate::checkpoint::log::CheckpointError;
use crate::runtime::info::InfoError;
use crate::runtime::oversubscribe::OversubscriptionError;

/// The reason why an agent cannot start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The agent has no authentication, and is configured for other hosts.
    #[error(transparent)]
    Exposed(#[from] Exposed),
    /// The port cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// A directory of the agent cannot be used.
    #[error("cannot use the directory {path}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file that a flag names cannot be used.
    #[error("cannot use the file {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The work directory is not empty and does not belong to an agent.
    #[error("{path} is neither empty nor an agent work directory: it contains {name}")]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// One of the unexpected entries.
        name: String,
    },
    /// The executable that runs as the shim cannot be located.
    #[error("cannot locate the agent executable")]
    Executable(#[source] io::Error),
    /// The host's boot id cannot be read.
    #[error("cannot read the host's boot ID")]
    BootId(#[source] io::Error),
    /// The signal handler cannot be installed.
    #[error("cannot install the SIGUSR1 handler")]
    Signal(#[source] io::Error),
    /// The resources or attributes are invalid.
    #[error(transparent)]
    Info(#[from] InfoError),
    /// The configuration changed without a reboot.
    #[error("{cause} ({changes}); restore the old values, or pass --reconfiguration-policy=any")]
    Reconfigured {
        /// The rule that forbids the change.
        cause: InfoError,
        /// The old and new values.
        changes: String,
    },
    /// The oversubscription flags are invalid.
    #[error(transparent)]
    Oversubscription(#[from] OversubscriptionError),
    /// A module cannot be loaded.
    #[error(transparent)]
    Module(#[from] modules::LoadError),
    /// A credentials file is invalid.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// Executor authentication is required, but there is no signing key.
    #[error("--authenticate-http-executors requires --jwt-secret-key")]
    NoKey,
    /// The TLS configuration is invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The requested isolation is unavailable.
    #[error(transparent)]
    Isolation(#[from] IsolationError),
    /// The checkpoint cannot be read or written.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The master shut down this agent.
    #[error("the master shut down this agent: {0}")]
    Removed(String),
    /// The agent of this work directory was marked gone.
    #[error("this agent was marked gone: clear {0} to register this host as a new agent")]
    Gone(PathBuf),
}
