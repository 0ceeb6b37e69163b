//! Master startup and shutdown.

mod capacity;
mod discovery;
pub(crate) mod server;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use journal::{Identity, Journal, OpenError};
use protocol::access::CredentialsError;
use protocol::rpc::ConnectOptions;
use protocol::tls::TlsError;
use protocol_server::daemon::{CancellationToken, run_until};
use protocol_server::security::{Security, Sources};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{Semaphore, mpsc, watch};

use crate::auth::rate_limit::Admission;
use crate::auth::{Access, AccessError};
use crate::config::clock;
use crate::config::{Config, QuorumError, existing_journal};
use crate::frontends::quorum_auth::QuorumAuth;
use crate::leader::{Shell, WINDOW_BATCHES, inbox, lead};
use crate::quorum::bootstrap::{self, FormError};
use crate::quorum::features::{FeatureGate, fence_directory};
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::{Reader, Replica};
use crate::quorum::rpc::{JoinState, QuorumService};
use crate::quorum::threads::RaftRuntime;
use crate::quorum::transport::GrpcTransport;
use crate::run::server::{Services, serve};
use crate::service::documents::Documents;
use crate::service::effects;
use crate::service::master::Master;
use crate::service::modules::MasterModules;
use crate::service::queries::Queries;
use crate::sessions::confirmed::Confirmed;
use crate::sessions::rejection_log::RejectionLog;
use crate::sessions::render_pool::RenderPool;
use crate::sessions::streams::Streams;
use crate::telemetry::counters::Counters;

/// Connections that the system may hold before they are accepted.
const BACKLOG: u32 = 1024;

/// Why a master could not run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The list of founders makes no sense.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The port cannot be had.
    #[error("cannot listen on {address}")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// TLS cannot be spoken as the flags say.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Nobody could prove who he is.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// A module cannot be loaded.
    #[error(transparent)]
    Module(#[from] modules::LoadError),
    /// The system gives no threads.
    #[error("cannot start the journal's threads")]
    Threads(#[source] io::Error),
    /// The data directory cannot be used.
    #[error("cannot open the journal")]
    Journal(#[source] OpenError),
    /// No place in a quorum can be taken.
    #[error(transparent)]
    Form(#[from] FormError),
}

impl From<CredentialsError> for RunError {
    fn from(error: CredentialsError) -> Self {
        Self::Access(error.into())
    }
}

/// Runs a master until `shutdown` is done.
///
/// # Errors
/// When the flags make no sense, the port or the directory cannot be used, or the master cannot
/// take its place in the quorum.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    let listener = listen(&config)?;
    run_on(listener, config, shutdown).await
}

/// The same on a port that is open already, which is then what `config.port` says.
///
/// # Errors
/// As [`run`].
pub async fn run_on(
    listener: TcpListener,
    config: Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), RunError> {
    run_until(shutdown, |stop| boxed(listener, config, stop)).await
}

#[inline(never)]
fn boxed(
    listener: TcpListener,
    config: Config,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_master(listener, config, stop))
}

async fn run_master(
    listener: TcpListener,
    mut config: Config,
    stop: CancellationToken,
) -> Result<(), RunError> {
    if let Ok(address) = listener.local_addr() {
        config.port = address.port();
    }
    config.resolve_addresses();
    if config.work_dir.join("replicated_log").is_dir()
        && existing_journal(&config.work_dir).is_none()
    {
        tracing::warn!(
            "--work-dir holds a Mesos registry, which is neither read nor changed; see `mesolith migrate`"
        );
    }
    config.work_dir = config.journal_dir();
    if !config.join {
        config.founders()?;
    }
    config.journal.check_timing().map_err(RunError::Journal)?;
    let (config, threads) = (Arc::new(config), RaftRuntime::start().map_err(RunError::Threads)?);
    let security = Arc::new(Security::load::<RunError>(security_sources(&config))?);
    let access = Access::new(&config.access, &config.modules, Arc::clone(&security))?;
    let modules = MasterModules::start(&config.modules)?;
    let access = access.with_modules(&config.modules, &modules.all)?;
    let reloads = security.watch();
    let identity = Identity::load_or_create(&config.work_dir).map_err(RunError::Journal)?;
    let (place, seen) = watch::channel(JoinState::Waiting(identity.clone()));
    let (quorum_auth, way) = QuorumAuth::new(&config, &access, seen.clone());
    let doors = Services::new(
        quorum_auth.clone(),
        QuorumService {
            address: config.address(),
            dir: config.work_dir.clone(),
            place: place.clone(),
            way: way.clone(),
            may_join: config.join,
            features: FeatureGate::new(config.max_feature_level, way.clone()),
        },
    );
    let bound = SocketAddr::new(config.ip, config.port);
    tracing::info!(address = %config.address(), %bound, "master listening");
    let served = tokio::spawn(serve(listener, way.tls.clone(), doors.clone(), threads.handle()));
    let ran = tokio::select! {
        () = stop.cancelled() => Ok(()),
        () = reloads => Ok(()),
        () = config.allowlists.watch() => Ok(()),
        () = quorum_auth.run() => Ok(()),
        failed = work((&config, &threads), (&way, access, modules), identity, (place, seen), &doors) => failed,
    };
    served.abort();
    // its end is that it was aborted; the port is free only then
    let _ = served.await;
    doors.close().await;
    ran
}

/// Validates a configuration without changing anything, and returns every problem.
pub fn check(config: &Config) -> Vec<RunError> {
    let mut config = config.clone();
    config.resolve_addresses();
    let mut problems = Security::check(&security_sources(&config));
    problems.extend(config.modules.check().into_iter().map(RunError::from));
    problems.extend(
        Access::new(&config.access, &config.modules, Arc::default()).err().map(RunError::from),
    );
    problems.extend(config.founders().err().filter(|_| !config.join).map(RunError::from));
    problems.extend(config.journal.check_timing().err().map(RunError::Journal));
    problems
}

fn security_sources(config: &Config) -> Sources {
    Sources {
        tls: config.tls.clone(),
        credential: config.access.credential.clone(),
        credentials: config.access.credentials.clone(),
        acls: config.access.operators.acls.clone(),
    }
}

fn listen(config: &Config) -> Result<TcpListener, RunError> {
    let address = SocketAddr::new(config.ip, config.port);
    let listen = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    listen().map_err(|source| RunError::Listen { address, source })
}

/// Takes a place in the quorum, opens the doors, and leads when it is this master's turn.
async fn work(
    (config, threads): (&Arc<Config>, &RaftRuntime),
    (way, access, modules): (&ConnectOptions, Access, MasterModules),
    mut identity: Identity,
    (place, mut seen): (watch::Sender<JoinState>, watch::Receiver<JoinState>),
    doors: &Services,
) -> Result<(), RunError> {
    let taken = bootstrap::take_place((config, way), &mut identity, &mut seen).await?;
    let (replica, committed) = Replica::new();
    doors.features.attach(&committed);
    let settings = config.journal.settings(&config.work_dir, taken.node);
    let (counters, began) = (Counters::default(), Instant::now());
    let opening = Journal::open(settings, Box::new(replica), Arc::new(GrpcTransport(way.clone())));
    let journal = threads.host(opening).await.map_err(RunError::Journal)?;
    counters.fetch.record(began.elapsed());
    // a journal that has stopped already says so by itself
    let members = journal.members().await.unwrap_or_default();
    if let Err(error) = bootstrap::check_address(config, taken.node, &members) {
        journal.shutdown().await;
        return Err(error.into());
    }
    place.send_replace(JoinState::Open(Box::new(journal.clone())));
    let tasks = start((config, access, modules), journal.clone(), (committed, counters), doors);
    bootstrap::form((config, way), &journal, taken).await?;
    Box::pin(tasks).await;
    Ok(())
}

/// Starts what leads and what sends; the future ends with them.
fn start(
    (config, access, modules): (&Arc<Config>, Access, MasterModules),
    journal: Journal,
    (committed, counters): (Reader, Counters),
    doors: &Services,
) -> impl Future<Output = ()> + use<> {
    let (inbox, requests) = inbox();
    let (outgoing_sender, outgoing) = mpsc::channel(2 * WINDOW_BATCHES);
    let stand = LeadershipWatch::new(journal.leadership(), journal.lease(), journal.heard());
    let shell = Shell {
        journal: journal.clone(),
        committed: committed.clone(),
        settings: Arc::new(config.settings()),
        whitelist: config.allowlists.whitelist.clone(),
        features: doors.features.clone(),
        stand: stand.clone(),
        requests,
        outgoing: outgoing_sender,
        meter: counters.meter.clone(),
        allocator: modules.allocator.clone(),
        led: None,
        public: Some(config.public_address()).filter(|it| *it != config.address()).map(Into::into),
    };
    let documents = Documents::start(committed.clone());
    let fencing = fence_directory(committed.clone(), config.work_dir.clone());
    let master = Arc::new(Master {
        config: config.clone(),
        queries: Queries::of_master(config, &journal, committed.clone()),
        journal,
        stand,
        committed,
        streams: Streams::new(inbox.clone()),
        inbox,
        counters,
        access,
        modules,
        admission: Admission::new(config.rate_limits.as_ref()),
        confirmed: Confirmed::default(),
        rejected_agents: RejectionLog::default(),
        desk: RenderPool::of_this_machine(),
        documents,
        listeners: Arc::new(Semaphore::new(config.max_operator_event_stream_subscribers as usize)),
        started: clock::wall(),
    });
    doors.open(master.clone());
    let publisher = discovery::spawn(master.clone());
    let leading = lead(shell);
    let sending = effects::send(master, outgoing);
    async {
        tokio::select! {
            _ = async { tokio::join!(leading, sending) } => {}
            () = fencing.then(|()| std::future::pending()) => {}
        }
        drop(publisher);
    }
}
