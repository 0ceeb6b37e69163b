//! Runs journals over the masters' gRPC transport without a master, for benchmarks.

#[cfg(feature = "simulation")]
pub mod discovery;
#[cfg(feature = "simulation")]
pub mod leader;
#[cfg(feature = "simulation")]
pub mod wire;

use std::sync::Arc;

use journal::{Config, Journal, Machine, OpenError};
use protocol::rpc::ConnectOptions;
use protocol_server::exposure::{ExposureFlags, Gate};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::frontends::quorum_auth::QuorumAuth;
use crate::quorum::features::FeatureGate;
use crate::quorum::relocation::Relocations;
use crate::quorum::rpc::{JoinState, QuorumService};
use crate::quorum::threads::RaftRuntime;
use crate::quorum::transport::GrpcTransport;
use crate::run::server::{Services, serve};

/// Opens a journal that applies its entries to `machine`, and serves its peers on `listener`.
///
/// # Errors
/// The directory cannot be used.
pub async fn open_journal(
    listener: TcpListener,
    config: Config,
    machine: Box<dyn Machine>,
) -> Result<Journal, OpenError> {
    let address = listener.local_addr().map_or_else(|_| String::new(), |it| it.to_string());
    let threads = RaftRuntime::start()
        .map_err(|source| OpenError::Io { path: config.dir.clone(), source })?;
    let dir = config.dir.clone();
    let journal = threads
        .host(Journal::open(
            config,
            machine,
            Arc::new(GrpcTransport(ConnectOptions::default(), Relocations::default())),
        ))
        .await?;
    let (join_state, _) = watch::channel(JoinState::Open(Box::new(journal.clone())));
    let features = FeatureGate::new(None, ConnectOptions::default());
    let service = QuorumService {
        keyring: keyring::Keyring::load(&dir).map_err(|error| OpenError::Io {
            path: dir.clone(),
            source: std::io::Error::other(error.to_string()),
        })?,
        address,
        dir,
        join_state,
        connect_options: ConnectOptions::default(),
        may_join: false,
        features,
        relocations: Relocations::default(),
        audit: crate::quorum::audit::AuditReceiver::default(),
    };
    let gate = Gate::new(&ExposureFlags::default().without_authentication(), None);
    tokio::spawn(async move {
        serve(
            listener,
            None,
            Services::new(QuorumAuth::Open, service, gate, 256 << 20),
            threads.handle(),
        )
        .await;
        drop(threads);
    });
    Ok(journal)
}
