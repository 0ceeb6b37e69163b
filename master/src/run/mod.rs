//! Master startup and shutdown.

mod capacity;
mod discovery;
mod dns_port;
mod error;
mod node;
mod plaintext;
pub(crate) mod server;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use journal::{Identity, Journal, OpenError};
use protocol::rpc::ConnectOptions;
use protocol_server::daemon::{CancellationToken, run_until};
use protocol_server::exposure::Gate;
use protocol_server::security::{Security, Sources};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{Semaphore, mpsc, watch};

use self::dns_port::DnsPort;
pub use self::error::RunError;
use crate::auth::Access;
use crate::auth::rate_limit::Admission;
use crate::config::clock;
use crate::config::{Flags, existing_journal};
use crate::frontends::quorum_auth::QuorumAuth;
use crate::leader::{AgentFaults, Discovery, Shell, WINDOW_BATCHES, inbox, lead};
use crate::quorum::bootstrap;
use crate::quorum::features::{FeatureGate, fence_directory};
use crate::quorum::keys::KeySender;
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::{Reader, Replica};
use crate::quorum::rpc::{JoinState, QuorumService};
use crate::quorum::threads::RaftRuntime;
use crate::quorum::transport::GrpcTransport;
use crate::run::server::{Services, serve};
use crate::service::builtin::Builtin;
use crate::service::documents::Documents;
use crate::service::effects;
use crate::service::master::Master;
use crate::service::modules::MasterModules;
use crate::service::names::Names;
use crate::service::queries::Queries;
use crate::sessions::confirmed::Confirmed;
use crate::sessions::rejection_log::RejectionLog;
use crate::sessions::render_pool::RenderPool;
use crate::sessions::streams::Streams;
use crate::telemetry::counters::Counters;

/// The listen backlog.
const BACKLOG: u32 = 1024;

impl Flags {
    /// Runs a master until `shutdown` completes. The port of a `listener` replaces `--port`.
    ///
    /// # Errors
    /// The flags are invalid, the port or the directory cannot be used, or the master cannot join the quorum.
    pub async fn run(
        self,
        listener: Option<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), RunError> {
        if let Some(problem) = self.problems().into_iter().next() {
            return Err(RunError::Flags(problem));
        }
        let listener = listener.map_or_else(|| listen(&self), Ok)?;
        run_until(shutdown, |stop| boxed(listener, self, stop)).await
    }

    /// Validates the flags without changing anything, and returns every problem.
    pub fn check(&self) -> Vec<RunError> {
        let mut problems = startup_problems(self);
        if self.node_dir.is_some() {
            problems.extend(Security::check::<RunError>(&node::sources(self, Sources::default())));
        }
        problems.extend(self.problems().into_iter().map(RunError::Flags));
        problems
    }
}

#[inline(never)]
fn boxed(
    listener: TcpListener,
    config: Flags,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_master(listener, config, stop))
}

#[expect(clippy::too_many_lines, reason = "the startup sequence, in its required order")]
async fn run_master(
    listener: TcpListener,
    mut config: Flags,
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
    let sources = node::sources(&config, security_sources(&config));
    let security = Arc::new(Security::load::<RunError>(sources)?);
    let access = Access::new(&config.access, &config.modules, Arc::clone(&security))?;
    let modules = MasterModules::start(&config.modules)?;
    let access = node::access(&config, access.with_modules(&config.modules, &modules.all)?);
    config.exposure().log();
    let is_rejected = Arc::clone(&access.is_rejected_node);
    let reloads = Arc::clone(&security).watch();
    let identity = Identity::load_or_create(&config.work_dir).map_err(RunError::Journal)?;
    let (join_state, join_updates) = watch::channel(JoinState::Waiting(identity.clone()));
    let (quorum_auth, connect_options) = QuorumAuth::new(&config, &access, join_updates.clone());
    let services = Services::new(
        quorum_auth.clone(),
        QuorumService {
            address: config.address(),
            dir: config.work_dir.clone(),
            join_state: join_state.clone(),
            connect_options: connect_options.clone(),
            may_join: config.join,
            features: FeatureGate::new(config.max_feature_level, connect_options.clone()),
            keyring: load_keys(&config)?,
            relocations: crate::quorum::relocation::Relocations::default(),
            audit: crate::quorum::audit::AuditReceiver::default(),
        },
        Gate::new(&config.exposure(), config.hostname.as_deref()),
        config.max_request_memory,
    )
    .rejecting(node::removals(&config)?);
    let bound = SocketAddr::new(config.ip(), config.port);
    tracing::info!(address = %config.address(), %bound, "master listening");
    let served = tokio::spawn(serve(
        listener,
        connect_options.tls.clone(),
        services.clone(),
        threads.handle(),
    ));
    let _node = node::spawn(
        &config,
        security,
        is_rejected,
        join_updates.clone(),
        services.relocations.clone(),
    );
    let result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        () = reloads => Ok(()),
        () = config.allowlists.watch() => Ok(()),
        () = quorum_auth.run() => Ok(()),
        failed = join_and_serve(
            (&config, &threads),
            (&connect_options, access, modules),
            identity,
            (join_state, join_updates),
            &services,
        ) => failed,
    };
    served.abort();
    // The port is free only after the aborted task has ended.
    let _ = served.await;
    services.close().await;
    result
}

/// Returns the errors that would stop the startup, as far as they can be found without changing anything.
fn startup_problems(config: &Flags) -> Vec<RunError> {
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

fn load_keys(config: &Flags) -> Result<keyring::Keyring, RunError> {
    keyring::Keyring::load(&config.work_dir).map_err(|error| {
        let source = std::io::Error::other(error.to_string());
        RunError::Journal(OpenError::Io { path: config.work_dir.clone(), source })
    })
}

fn security_sources(config: &Flags) -> Sources {
    Sources {
        tls: config.tls.clone(),
        credential: config.access.credential.clone(),
        credentials: config.access.credentials.clone(),
        acls: config.access.operators.acls.clone(),
        is_managed: false,
    }
}

fn listen(config: &Flags) -> Result<TcpListener, RunError> {
    let address = SocketAddr::new(config.ip(), config.port);
    let listen = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    listen().map_err(|source| RunError::Listen { address, source })
}

/// Joins the quorum, starts serving clients, and leads when elected.
async fn join_and_serve(
    (config, threads): (&Arc<Flags>, &RaftRuntime),
    (connect_options, access, modules): (&ConnectOptions, Access, MasterModules),
    mut identity: Identity,
    (join_state, mut join_updates): (watch::Sender<JoinState>, watch::Receiver<JoinState>),
    services: &Services,
) -> Result<(), RunError> {
    let dns_port = DnsPort::open(config, &config.dns)?;
    let assignment =
        bootstrap::assign_node((config, connect_options), &mut identity, &mut join_updates).await?;
    let (replica, committed) = Replica::new();
    services.features.attach(&committed);
    let settings = config.journal.settings(&config.work_dir, assignment.node);
    let (counters, began) = (Counters::default(), Instant::now());
    let opening = Journal::open(
        settings,
        Box::new(replica),
        Arc::new(GrpcTransport(connect_options.clone(), services.relocations.clone())),
    );
    let journal = threads.host(opening).await.map_err(RunError::Journal)?;
    counters.fetch.record(began.elapsed());
    // A stopped journal logs its own error.
    let members = journal.members().await.unwrap_or_default();
    let checked = match bootstrap::check_address(config, assignment.node, &members) {
        Err(error) if !node::can_relocate(config) => Err(error.into()),
        _ => services.features.check_peers(&journal).await.map_err(RunError::from),
    };
    if checked.is_err() {
        journal.shutdown().await;
        return checked;
    }
    join_state.send_replace(JoinState::Open(Box::new(journal.clone())));
    let dns = dns_port.map(|port| port.serve(&journal, &committed)).transpose()?;
    let (_dns, names) = dns.unzip();
    let tasks =
        start((config, access, modules), journal.clone(), (committed, counters, names), services);
    bootstrap::form((config, connect_options), &journal, assignment).await?;
    tokio::select! {
        () = Box::pin(tasks) => Ok(()),
        peer = services.features.watch_peers(&journal) => Err(peer.into()),
        what = journal.superseded() => {
            Err(RunError::Journal(OpenError::Raft { dir: config.work_dir.clone(), what }))
        }
    }
}

/// Starts the leader and effect tasks. The future completes when they end.
fn start(
    (config, access, modules): (&Arc<Flags>, Access, MasterModules),
    journal: Journal,
    (committed, counters, names): (Reader, Counters, Option<Arc<dyn Names>>),
    services: &Services,
) -> impl Future<Output = ()> + use<> {
    let (inbox, requests) = inbox();
    let (outgoing_sender, outgoing) = mpsc::channel(2 * WINDOW_BATCHES);
    let leadership = LeadershipWatch::new(journal.leadership(), journal.lease(), journal.heard());
    let shell = Shell {
        journal: journal.clone(),
        committed: committed.clone(),
        settings: Arc::new(config.settings()),
        accepts_mesos_agents: config.migration.accepts_mesos_agents(),
        whitelist: config.allowlists.whitelist.clone(),
        faults: AgentFaults::default(),
        discovery: Discovery::new(&config.migration),
        features: services.features.clone(),
        leadership: leadership.clone(),
        requests,
        outgoing: outgoing_sender,
        meter: counters.meter.clone(),
        allocator: modules.allocator.clone(),
        hooks: crate::wire::hooks::Decorator::of(&modules.hooks),
        scheduler: config.services.scheduler(config.ping_timeout()),
        led: None,
        directory: Some(config.work_dir.clone()),
        public: Some(config.public_address()).filter(|it| *it != config.address()).map(Into::into),
    };
    let fencing = fence_directory(committed.clone(), config.work_dir.clone());
    let tls = services.features.connect_options().tls;
    let master = Arc::new(Master {
        config: config.clone(),
        builtin: Builtin::new(config),
        queries: Queries::of_master(config, &journal, committed.clone()),
        journal,
        keyring: services.keyring.clone(),
        key_sender: KeySender::new(services.features.connect_options()),
        audit: crate::service::audit_backlog::Auditor::new(services.features.connect_options()),
        next_key: tokio::sync::Mutex::default(),
        leadership,
        documents: Documents::start(committed.clone()),
        committed,
        streams: Streams::new(inbox.clone()),
        inbox,
        counters,
        access,
        modules,
        admission: Admission::new(config.rate_limits.as_ref()),
        confirmed: Confirmed::default(),
        agent_faults: shell.faults.clone(),
        nodes: crate::service::nodes_observed::Observations::default(),
        feed: crate::service::feed::Hub::default(),
        checked_hosts: crate::service::checked_hosts::CheckedHosts::default(),
        discovery: shell.discovery.clone(),
        ingress: crate::service::proxies::SharedProxies::default(),
        images: images::Coordinator::new(config.services.image_quota, tls),
        rejected_agents: RejectionLog::default(),
        render_pool: RenderPool::for_host(),
        names,
        budget: services.budget.clone(),
        listeners: Arc::new(Semaphore::new(config.max_operator_event_stream_subscribers as usize)),
        started: clock::wall(),
    });
    services.open(master.clone());
    let auditing = crate::service::audit::spawn(master.clone(), services.audit.open());
    let background = (spawn_background(&master), auditing);
    let (leading, sending) = (lead(shell), effects::send(master, outgoing));
    async {
        tokio::select! {
            _ = async { tokio::join!(leading, sending) } => {}
            () = fencing.then(|()| std::future::pending()) => {}
        }
        drop(background);
    }
}

/// Starts the background tasks, which run until the result is dropped.
fn spawn_background(master: &Arc<Master>) -> impl Send + use<> {
    let runner = crate::service::builtin::runner(master.clone());
    (
        discovery::spawn(master.clone()),
        runner.spawn(crate::service::conditions::Reporter(master.clone())),
        runner.spawn(crate::service::probes::ProbeAdapter(master.clone())),
        runner.spawn(crate::service::overuse::OveruseAdapter(master.clone())),
        crate::service::feed_publisher::spawn(master.clone()),
        runner.spawn(crate::service::network::assign::SubnetAdapter(master.clone())),
        runner.spawn(crate::service::network::assign::AddressAdapter),
        crate::service::secrets::spawn_sharing(master.clone()),
        runner.spawn(crate::service::secrets::SecretAdapter(master.clone())),
        runner.spawn(crate::service::images_adapter::ImageAdapter(master.clone())),
        runner.spawn(crate::service::retirements::RetirementAdapter(master.clone())),
        crate::service::nodes::authority::spawn_adoption(master.clone()),
        runner.spawn(crate::service::nodes::authority::AuthorityAdapter(master.clone())),
        runner.spawn(crate::service::ingress::certificates::CertificateAdapter(master.clone())),
        runner.spawn(crate::service::ingress::renewals::RenewalAdapter::new(master.clone())),
        runner.spawn(crate::service::ingress::reports::WithdrawalAdapter(master.clone())),
        runner.spawn(crate::service::autoscale::LoadAdapter(master.clone())),
        runner.spawn(crate::service::webhooks::WebhookAdapter::new(master.clone())),
        runner.spawn(crate::service::backups::BackupAdapter(master.clone())),
        runner.spawn(crate::service::failover::FailoverAdapter(master.clone())),
        crate::service::backups::stale_locks::spawn_removal(master.clone()),
        crate::service::backups::local::spawn(master.clone()),
        crate::quorum::origin::spawn_marking(
            master.config.work_dir.clone(),
            master.leadership.clone(),
        ),
    )
}
