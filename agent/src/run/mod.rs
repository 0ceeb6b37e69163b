//! Starts the agent, recovers its containers and runs it until shutdown.

pub(crate) mod check;
mod listen;
pub(crate) mod mesos;
mod native_library;
mod reconfiguration;
mod work_dir;

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use agent_config::Config;
use agent_containers::container::user::SwitchUser;
use agent_containers::containerizer::Containerizer;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_containers::download::client::HttpClient;
use agent_containers::fetcher::{Fetcher, Hadoop, Sources};
use agent_containers::images::{Images, backend};
use agent_containers::isolators::module;
use agent_containers::isolators::registry::{Isolation, IsolationError};
use agent_containers::launcher::orphans;
use agent_containers::launcher::recover::{recover, remove_unknown};
use agent_containers::launcher::shim::ShimLauncher;
use agent_containers::storage::secret_resolver::{self, SecretResolver};
use agent_containers::storage::volume_directories::{VolumeDirectories, clear_trash};
use agent_core::decide::{Input, Settings, StopReason, UuidSource};
use agent_core::state::State;
use agent_model::launch::RecoveredContainer;
use agent_model::layout;
use agent_model::tokens::Tokens;
use agent_model::volume::DiskSource;
use agent_shim::cgroups::Cgroups;
use agent_shim::container::image_root::Backend;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::rlimit::Limit;
use agent_sys::{directory_id, kernel, open_files};
use futures::future::LocalBoxFuture;
use nix::sys::stat::{Mode, umask};
use protocol::access::CredentialsError;
use protocol::tls::TlsError;
use protocol::v1;
use protocol_server::daemon::{CancellationToken, run_until};
use protocol_server::security::{Security, Sources as SecuritySources};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::checkpoint::log::{CheckpointError, Log};
use crate::checkpoint::salvage;
use crate::http::{self, Access, Api};
use crate::runtime::effects::Effects;
use crate::runtime::event_loop::{EventLoop, INPUT_LIMIT, SharedData};
use crate::runtime::gc;
use crate::runtime::history_file;
use crate::runtime::info::{self, InfoError};
use crate::runtime::modules::AgentModules;
use crate::runtime::oversubscribe::{Oversubscription, OversubscriptionError};
use crate::runtime::session::Session;

/// The reason why an agent cannot start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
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

/// Runs an agent until `shutdown` completes. Its tasks keep running, and an agent with the same work directory recovers
/// them.
///
/// On SIGUSR1 the agent unregisters, kills its tasks and returns. The next run is a new agent.
///
/// Returns an error if the agent cannot start, if its checkpoint fails, or if the master shuts it down.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    run_until(shutdown, |stop| boxed(config, stop)).await
}

#[inline(never)]
fn boxed(config: Config, stop: CancellationToken) -> LocalBoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_agent(config, stop))
}

#[expect(clippy::too_many_lines, reason = "the startup sequence, in its required order")]
async fn run_agent(mut config: Config, stop: CancellationToken) -> Result<(), RunError> {
    let unregister_signal = signal(SignalKind::user_defined1()).map_err(RunError::Signal)?;
    reset_inherited_state();
    let security = Arc::new(Security::load::<RunError>(security_sources(&config))?);
    let (tls, reloads) = (security.connect_options().tls, Arc::clone(&security).watch());
    let (listener, port, address) = listen::port(&config).await?;
    make_directories(&mut config)?;
    let mut info = info::describe(&config, address.ip(), port)?;
    let modules = AgentModules::start(&config, &mut info)?;
    let oversubscription = Oversubscription::new(&config.oversubscription)?;
    let tokens = tokens(&config)?;
    let access = Access::new(&config, tokens.clone(), Arc::clone(&security), modules.clone());
    mesos::import(&config.work_dir, &info)?;
    let (mut log, state) = open_checkpoint(&config, &info)?;
    let history =
        history_file::restore(&config.work_dir, &state, std::mem::take(&mut log.replayed));
    let (inputs, received) = mpsc::channel(INPUT_LIMIT);
    let cgroups = cgroups(&config);
    let _held = lock_directories(&config, cgroups.as_deref().ok())?;
    config.images.image_provisioner_backend = Some(backend(&config)?);
    let (socket, socket_path) = listen::socket(&config).await?.unzip();
    let volumes = volume_directories(&config, &state);
    let isolation = Isolation::choose(&config, &cgroups, raise_open_files(), Arc::clone(&volumes))?;
    let containerizer = Arc::new(containerizer(&config, address, isolation, &modules)?);
    let oversubscription =
        oversubscription.with_modules(&config.oversubscription, &modules, containerizer.clone())?;
    let mut event_loop = EventLoop {
        data: SharedData::with_history(state, history),
        settings: Settings {
            tokens: tokens.clone(),
            speaks_tls: tls.is_some(),
            socket: socket_path,
            ..settings(&config, address, containerizer.limited())
        },
        log,
        modules: modules.clone(),
        inputs: received,
        security: Arc::clone(&security),
        effects: Effects::new(containerizer.clone(), inputs.clone(), &config.work_dir, volumes),
        parked: VecDeque::new(),
    };
    let began = Instant::now();
    recover_containers(
        &mut event_loop,
        &info,
        &config.runtime_dir(),
        cgroups.as_deref().ok(),
        &containerizer,
    )?;
    let estimate = oversubscription.estimate(&event_loop.data);
    event_loop.decide(|transition| transition.estimated(estimate))?;
    let pruned = gc::prune_images(&config, containerizer.clone());
    let api =
        Api::new(config.clone(), address, event_loop.data.clone(), containerizer, inputs.clone())
            .recovered_in(began.elapsed())
            .guarded_by(access);
    let collected = gc::run(&config, event_loop.data.clone(), api.sandboxes());
    let saved = history_file::run(config.work_dir.clone(), event_loop.data.clone());
    let estimates = oversubscription.run(event_loop.data.clone(), inputs.clone());
    tracing::info!(%address, work_dir = %config.work_dir.display(), "agent started");
    let unregister_signal = unregister_on(unregister_signal, inputs.clone());
    let masters = (config.master.0.clone(), security.connect_options());
    let session = Session::new(inputs, masters, config.registration_backoff_factor, modules)
        .with_zookeeper(config.master.zookeeper());
    let ended = tokio::select! {
        ended = event_loop.run() => match ended? {
            StopReason::Left => Ok(()),
            StopReason::Removed(reason) => Err(RunError::Removed(reason)),
            StopReason::Gone => Err(RunError::Gone(config.work_dir)),
        },
        () = unregister_signal => Ok(()),
        () = reloads => Ok(()),
        () = protect_memory(cgroups.as_deref().ok()) => Ok(()),
        () = http::serve(listener, socket, tls, Arc::new(api)) => Ok(()),
        () = session.run() => Ok(()),
        () = collected => Ok(()),
        () = pruned => Ok(()),
        () = saved => Ok(()),
        () = estimates => Ok(()),
        () = stop.cancelled() => Ok(()),
    };
    if let Ok(cgroups) = cgroups {
        cgroups.leave();
    }
    ended
}

fn volume_directories(config: &Config, state: &State) -> Arc<VolumeDirectories> {
    let volumes = VolumeDirectories::new(&config.work_dir);
    Arc::new(volumes.checkpointed_through(state.last_directive_index))
}

fn security_sources(config: &Config) -> SecuritySources {
    SecuritySources {
        tls: config.tls.clone(),
        credential: config.access.credential.clone(),
        credentials: config.access.http_credentials.clone(),
        acls: config.access.operators.acls.clone(),
    }
}

/// Raises the open-file limit. Returns the previous one for containers, because some programs
/// misbehave with a high limit.
fn raise_open_files() -> Option<Limit> {
    let previous = protocol_server::limits::raise_open_files();
    open_files::reserve();
    previous.map(|(soft, hard)| Limit { resource: nix::libc::RLIMIT_NOFILE, soft, hard })
}

/// Keeps `memory.low` of the cgroups above the containers current. Never completes.
async fn protect_memory(cgroups: Option<&Cgroups>) {
    while let Some(cgroups) = cgroups.filter(|cgroups| cgroups.is_unified()).cloned() {
        // Joining fails only at shutdown.
        let _ = tokio::task::spawn_blocking(move || cgroups.propagate_memory_protection()).await;
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    }
    std::future::pending::<()>().await;
}

/// Keeps inherited file descriptors and the inherited umask from affecting containers.
fn reset_inherited_state() {
    if let Err(error) = kernel::keep_files_to_ourselves() {
        tracing::debug!(%error, "cannot set close-on-exec on inherited file descriptors; they may leak into containers");
    }
    // Task users must be able to reach their files, even if the agent was started with a stricter umask.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
}

/// Opens the checkpoint and checks that the agent may resume from it.
fn open_checkpoint(config: &Config, info: &v1::AgentInfo) -> Result<(Log, State), RunError> {
    let path = config.work_dir.join(layout::CHECKPOINT);
    let directory = path.parent().unwrap_or(&path);
    // It holds the task definitions, including secrets.
    fs::create_dir_all(directory)
        .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o700)))
        .map_err(|source| RunError::Directory { path: directory.to_owned(), source })?;
    let (log, state) = salvage::open(&path, config.strict)?;
    if state.is_gone {
        return Err(RunError::Gone(config.work_dir.clone()));
    }
    reconfiguration::check(config, &state, info)?;
    Ok((log, state))
}

/// Requests unregistration on each signal, until the event loop stops.
async fn unregister_on(mut unregister_signal: Signal, inputs: mpsc::Sender<Input>) {
    while unregister_signal.recv().await.is_some() && inputs.send(Input::Unregister).await.is_ok() {
    }
}

/// Creates the agent's directories and replaces their flags with canonical paths.
fn make_directories(config: &mut Config) -> Result<(), RunError> {
    config.work_dir = make_directory(&config.work_dir)?;
    work_dir::check_own(&config.work_dir, &work_dir::configured_paths(config))?;
    config.runtime_dir = Some(make_directory(&config.runtime_dir())?);
    config.fetcher.fetcher_cache_dir = Some(fetcher_cache_dir(config)?);
    Ok(())
}

/// Creates a directory and returns its absolute path, since containers have other working directories.
fn make_directory(path: &Path) -> Result<PathBuf, RunError> {
    fs::create_dir_all(path)
        .and_then(|()| path.canonicalize())
        .map_err(|source| RunError::Directory { path: path.to_owned(), source })
}

/// Loads the key that signs executor tokens, if one is configured.
fn tokens(config: &Config) -> Result<Option<Tokens>, RunError> {
    let Some(path) = &config.secrets.jwt_secret_key else {
        return if config.secrets.authenticate_http_executors {
            Err(RunError::NoKey)
        } else {
            Ok(None)
        };
    };
    let failed = |source| RunError::File { path: path.clone(), source };
    let key = fs::read(path).map_err(failed)?;
    let empty = || failed(io::Error::new(io::ErrorKind::InvalidData, "the key file is empty"));
    Tokens::new(&key).map(Some).ok_or_else(empty)
}

/// Returns this agent's own cache directory, so that agents with the same flag do not evict each other's files.
fn fetcher_cache_dir(config: &Config) -> Result<PathBuf, RunError> {
    let Some(shared) = &config.fetcher.fetcher_cache_dir else {
        return Ok(config.work_dir.join(layout::FETCHED));
    };
    let own = directory_id::identity(&config.work_dir);
    let own = own.map_err(|source| RunError::Directory { path: shared.clone(), source })?;
    make_directory(&shared.join(own))
}

fn settings(config: &Config, address: SocketAddr, limited: Vec<&'static str>) -> Settings {
    Settings {
        limited,
        work_dir: config.work_dir.clone(),
        ip: address.ip().to_string(),
        address: address.to_string(),
        socket: None,
        speaks_tls: false,
        registration_timeout: config.executors.executor_registration_timeout,
        reregistration_timeout: config.executors.executor_reregistration_timeout,
        shutdown_grace: config.executors.executor_shutdown_grace_period,
        docker_stop_timeout: config.docker.docker_stop_timeout,
        default_container: config.docker.default_container_info.clone(),
        recovery_timeout: config.executors.recovery_timeout,
        environment: config.executors.environment(),
        host_environment: native_library::variables(),
        session_id: Uuid::new_v4().to_string(),
        tokens: None,
        uuids: Arc::new(RandomUuids),
        acls: config.access.operators.acls.clone().map(Arc::new),
    }
}

fn backend(config: &Config) -> Result<Backend, IsolationError> {
    let what = "--image-provisioner-backend=overlay".to_owned();
    backend::choose(config).map_err(|why| IsolationError { what, why })
}

/// Returns the host's cgroups, or the reason why they cannot be used.
fn cgroups(config: &Config) -> Result<Arc<Cgroups>, String> {
    let flags = &config.isolation;
    Cgroups::find(&flags.cgroups_hierarchy, &flags.cgroups_root, &config.work_dir).map(Arc::new)
}

/// Takes the locks that show other agents that this one is running.
fn lock_directories(config: &Config, cgroups: Option<&Cgroups>) -> Result<Vec<File>, RunError> {
    let path = config.runtime_dir();
    let held =
        orphans::hold(&path).map_err(|source| RunError::Directory { path, source })?;
    // An agent that cannot create cgroups has none to protect.
    Ok(cgroups.and_then(|it| it.hold().ok()).into_iter().chain([held]).collect())
}

fn containerizer(
    config: &Config,
    address: SocketAddr,
    mut isolation: Isolation,
    modules: &AgentModules,
) -> Result<MesosContainerizer, RunError> {
    isolation.isolators.extend(module::select(config, &modules.all, &modules.hooks)?);
    let executable = match &config.launcher_exe {
        Some(executable) => executable.clone(),
        None => std::env::current_exe().map_err(RunError::Executable)?,
    };
    let launcher = ShimLauncher::new(executable.clone(), config.runtime_dir(), address.to_string())
        .map_err(|source| RunError::File { path: executable, source })?;
    let launcher = Arc::new(launcher);
    let cache = config.fetcher.fetcher_cache_dir.clone().unwrap_or_default();
    let secrets = secrets(config, &modules.all)?;
    let stall_timeout = config.fetcher.fetcher_stall_timeout;
    let web = HttpClient::new(Some(&config.tls), stall_timeout)?;
    let work_dir = &config.work_dir;
    let hadoop = Hadoop::new(launcher.clone(), work_dir, &config.fetcher);
    let sources = Sources { web: web.clone(), hadoop, hidden: isolation.hidden.clone() };
    let fetcher = Fetcher::new(sources, &cache, config.fetcher.fetcher_cache_size)
        .map_err(|source| RunError::Directory { path: cache, source })?;
    let images = Images::new(work_dir, config.images.clone(), web)
        .map_err(|source| RunError::Directory { path: work_dir.clone(), source })?;
    Ok(MesosContainerizer::new(
        launcher,
        isolation,
        SwitchUser::new(config.switch_user),
        secrets,
        fetcher,
        images,
    ))
}

fn secrets(
    config: &Config,
    modules: &modules::Modules,
) -> Result<Box<dyn SecretResolver>, RunError> {
    let path = config.secrets.secret_resolver.clone();
    if let Some(name) = path.as_deref().and_then(Path::to_str).filter(|it| modules.contains(it)) {
        let method = modules::api::SecretResolver::RESOLVE.name;
        return Ok(Box::new(modules.select("secret-resolver", name, method)?));
    }
    secret_resolver::resolver(path.clone())
        .map_err(|source| RunError::File { path: path.unwrap_or_default(), source })
}

/// Identifies the host's boot and the runtime directory's creation. If either changes, earlier containers are lost.
fn boot_id(runtime_dir: &Path) -> Result<String, RunError> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").map_err(RunError::BootId)?;
    let created = fs::metadata(runtime_dir).and_then(|directory| directory.created());
    // A few filesystems record no creation time.
    let created = created
        .ok()
        .and_then(|created| created.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default();
    Ok(format!("{}/{}", boot.trim(), created.as_nanos()))
}

/// Recovers the containers of the previous run: adopts the running ones and reports the terminated ones.
fn recover_containers(
    event_loop: &mut EventLoop,
    info: &v1::AgentInfo,
    runtime_dir: &Path,
    cgroups: Option<&Cgroups>,
    containerizer: &MesosContainerizer,
) -> Result<(), RunError> {
    let failed = |source| RunError::Directory { path: runtime_dir.to_owned(), source };
    let boot_id = boot_id(runtime_dir)?;
    event_loop.decide(|transition| transition.forget_identity_if_renamed(info))?;
    let (containers, client_containers, is_same_boot) = {
        let data = event_loop.data.read();
        let client_containers: Vec<String> = data.state.client_containers.keys().cloned().collect();
        // Older checkpoints hold only the host's boot id.
        let is_same = !data.state.boot_id.is_empty() && boot_id.starts_with(&data.state.boot_id);
        (data.state.containers(), client_containers, is_same)
    };
    let ids = containers.iter().map(|(_, id)| id).chain(&client_containers);
    let ids: BTreeSet<String> = ids.cloned().collect();
    let alive = if is_same_boot { ids.clone() } else { BTreeSet::new() };
    orphans::end(&event_loop.settings.address, runtime_dir, &alive);
    remove_unknown(runtime_dir, &ids).map_err(failed)?;
    let remove_cgroups = |cgroups: &Cgroups| {
        cgroups.remove_unknown(&alive)?;
        cgroups.remove_abandoned(orphans::containers)
    };
    if let Some(Err(error)) = cgroups.map(remove_cgroups) {
        tracing::warn!(%error, "cannot remove unknown cgroups");
    }
    containerizer.recover(runtime_dir, &ids);
    let own = DiskSource::Shared(PathBuf::new());
    for disk in info.resources.iter().filter_map(DiskSource::of).chain([own]) {
        clear_trash(event_loop.settings.work_dir.clone(), disk);
    }
    let inspect = |id: &str| recover(&RuntimeDirectory(runtime_dir.join(id)), is_same_boot);
    let inspect_executor = |(executor, id): (_, String)| {
        let found = inspect(&id)?;
        if let RecoveredContainer::Adopted { process: Some(process) } = &found {
            containerizer.isolate(&id, *process);
        }
        let networks = containerizer.networks(&id);
        Ok((executor, id, found, networks))
    };
    let containers = containers.into_iter().map(inspect_executor).collect::<io::Result<Vec<_>>>();
    let client_containers =
        client_containers.into_iter().map(|id| inspect(&id).map(|found| (id, found)));
    let (containers, client_containers) = containers
        .and_then(|it| Ok((it, client_containers.collect::<io::Result<Vec<_>>>()?)))
        .map_err(failed)?;
    let errors = u64::from(event_loop.log.is_salvaged);
    // One transition, so that an agent that is killed during recovery has checkpointed none of it.
    Ok(event_loop.decide(|transition| {
        transition.live.counts.recovery_errors = errors;
        transition.start(&boot_id, info);
        for (executor, id, found, networks) in containers {
            transition.recover_container(&executor, &id, found, networks);
        }
        for (id, found) in client_containers {
            transition.recover_client_container(&id, found);
        }
    })?)
}

#[derive(Debug)]
struct RandomUuids;

impl UuidSource for RandomUuids {
    fn generate(&self) -> Uuid {
        Uuid::new_v4()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    #[test]
    fn executor_authentication_requires_a_key() {
        let config = parse("--master a:1 --work_dir /w --authenticate_http_executors");
        assert!(matches!(tokens(&config.expect("valid flags")), Err(RunError::NoKey)));
    }
}
