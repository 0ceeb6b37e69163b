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

/// Why an agent cannot start, or had to end.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The address cannot be listened on.
    #[error("cannot listen on {address}")]
    Listen {
        /// What was tried.
        address: SocketAddr,
        /// Why not.
        source: io::Error,
    },
    /// A directory of the agent cannot be used.
    #[error("cannot use the directory {path}")]
    Directory {
        /// Which one.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A file that a flag names cannot be used.
    #[error("cannot use the file {path}")]
    File {
        /// Which one.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A directory that holds something, and nothing of an agent's.
    #[error("{path} is neither empty nor an agent work directory: it contains {name}")]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// What is there, for example.
        name: String,
    },
    /// The program that is to run as shim is not known.
    #[error("cannot locate the agent executable")]
    Executable(#[source] io::Error),
    /// The machine does not say which boot this is.
    #[error("cannot read the host's boot ID")]
    BootId(#[source] io::Error),
    /// The system does not let the agent take a signal.
    #[error("cannot install the SIGUSR1 handler")]
    Signal(#[source] io::Error),
    /// What the agent is to offer makes no sense.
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
    /// What the agent is to lend out makes no sense.
    #[error(transparent)]
    Oversubscription(#[from] OversubscriptionError),
    /// A module cannot be loaded.
    #[error(transparent)]
    Module(#[from] modules::LoadError),
    /// Nobody can prove who he is.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// No executor could prove who it is, and all are to.
    #[error("--authenticate-http-executors requires --jwt-secret-key")]
    NoKey,
    /// TLS cannot be spoken as the flags say.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Containers cannot be held to what the flags say.
    #[error(transparent)]
    Isolation(#[from] IsolationError),
    /// What the agent must remember cannot be read or written.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The master wants this agent to end.
    #[error("the master shut down this agent: {0}")]
    Removed(String),
    /// The agent of this work directory was marked gone, and stays it.
    #[error("this agent was marked gone: clear {0} to register this host as a new agent")]
    Gone(PathBuf),
}

/// Runs an agent until `shutdown` comes. Its tasks run on: an agent with the same work directory
/// takes them up.
///
/// SIGUSR1 ends it for good: it unregisters, kills its tasks and returns; the next
/// run is a new agent.
///
/// Ends with an error if it cannot start, if its checkpoint fails, or if the master wants it gone.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    run_until(shutdown, |stop| boxed(config, stop)).await
}

#[inline(never)]
fn boxed(config: Config, stop: CancellationToken) -> LocalBoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_agent(config, stop))
}

#[expect(clippy::too_many_lines, reason = "the startup sequence, in its required order")]
async fn run_agent(mut config: Config, stop: CancellationToken) -> Result<(), RunError> {
    let goodbyes = signal(SignalKind::user_defined1()).map_err(RunError::Signal)?;
    keep_apart();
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
    let _held = hold(&config, cgroups.as_deref().ok())?;
    config.images.image_provisioner_backend = Some(backend(&config)?);
    let (socket, socket_path) = listen::socket(&config).await?.unzip();
    let volumes = volume_directories(&config, &state);
    let isolation = Isolation::choose(&config, &cgroups, raise_open_files(), Arc::clone(&volumes))?;
    let containerizer = Arc::new(containerizer(&config, address, isolation, &modules)?);
    let oversubscription =
        oversubscription.with_modules(&config.oversubscription, &modules, containerizer.clone())?;
    let mut turns = EventLoop {
        known: SharedData::with_history(state, history),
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
    take_up(&mut turns, &info, &config.runtime_dir(), cgroups.as_deref().ok(), &containerizer)?;
    let estimate = oversubscription.estimate(&turns.known);
    turns.decide(|turn| turn.estimated(estimate))?;
    let pruned = gc::prune_images(&config, containerizer.clone());
    let api = Api::new(config.clone(), address, turns.known.clone(), containerizer, inputs.clone())
        .recovered_in(began.elapsed())
        .guarded_by(access);
    let collected = gc::run(&config, turns.known.clone(), api.sandboxes());
    let saved = history_file::run(config.work_dir.clone(), turns.known.clone());
    let lent = oversubscription.run(turns.known.clone(), inputs.clone());
    tracing::info!(%address, work_dir = %config.work_dir.display(), "agent started");
    let goodbyes = unregister_on(goodbyes, inputs.clone());
    let masters = (config.master.0.clone(), security.connect_options());
    let session = Session::new(inputs, masters, config.registration_backoff_factor, modules)
        .with_zookeeper(config.master.zookeeper());
    let ended = tokio::select! {
        ended = turns.run() => match ended? {
            StopReason::Left => Ok(()),
            StopReason::Removed(reason) => Err(RunError::Removed(reason)),
            StopReason::Gone => Err(RunError::Gone(config.work_dir)),
        },
        () = goodbyes => Ok(()),
        () = reloads => Ok(()),
        () = protect_memory(cgroups.as_deref().ok()) => Ok(()),
        () = http::serve(listener, socket, tls, Arc::new(api)) => Ok(()),
        () = session.run() => Ok(()),
        () = collected => Ok(()),
        () = pruned => Ok(()),
        () = saved => Ok(()),
        () = lent => Ok(()),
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

/// Has programs that this process runs take nothing after it that somebody has given it alone.
fn keep_apart() {
    if let Err(error) = kernel::keep_files_to_ourselves() {
        tracing::debug!(%error, "cannot set close-on-exec on inherited file descriptors; they may leak into containers");
    }
    // Other users than the agent's have to find their way to their files, whatever its own are to be closed to.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
}

/// What earlier runs of the agent have left, if it may go on from there.
fn open_checkpoint(config: &Config, info: &v1::AgentInfo) -> Result<(Log, State), RunError> {
    let path = config.work_dir.join(layout::CHECKPOINT);
    let directory = path.parent().unwrap_or(&path);
    // It holds what tasks were given, secrets too.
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

/// Passes the operator's wish on, until nobody is left to hear it.
async fn unregister_on(mut goodbyes: Signal, inputs: mpsc::Sender<Input>) {
    while goodbyes.recv().await.is_some() && inputs.send(Input::Unregister).await.is_ok() {}
}

/// Makes the agent's directories, and has the flags name them as they are.
fn make_directories(config: &mut Config) -> Result<(), RunError> {
    config.work_dir = make_directory(&config.work_dir)?;
    work_dir::check_own(&config.work_dir, &work_dir::configured_paths(config))?;
    config.runtime_dir = Some(make_directory(&config.runtime_dir())?);
    config.fetcher.fetcher_cache_dir = Some(fetcher_cache_dir(config)?);
    Ok(())
}

/// Makes a directory; its whole path, since containers work elsewhere.
fn make_directory(path: &Path) -> Result<PathBuf, RunError> {
    fs::create_dir_all(path)
        .and_then(|()| path.canonicalize())
        .map_err(|source| RunError::Directory { path: path.to_owned(), source })
}

/// What executors prove by who they are, if there is a key for it.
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

/// The fetcher's own directory: agents that are given the same one must not clear away each other's files.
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

/// The machine's cgroups, or why they cannot be used.
fn cgroups(config: &Config) -> Result<Arc<Cgroups>, String> {
    let flags = &config.isolation;
    Cgroups::find(&flags.cgroups_hierarchy, &flags.cgroups_root, &config.work_dir).map(Arc::new)
}

/// Shows other agents that this one runs, for as long as these files are open.
fn hold(config: &Config, cgroups: Option<&Cgroups>) -> Result<Vec<File>, RunError> {
    let path = config.runtime_dir();
    let held = orphans::hold(&path).map_err(|source| RunError::Directory { path, source })?;
    // Who may make no cgroups has none to lose.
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

/// Names the machine's boot and the runtime directory as it was made: of what ran with others nothing can be known.
fn boot_id(runtime_dir: &Path) -> Result<String, RunError> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").map_err(RunError::BootId)?;
    let made = fs::metadata(runtime_dir).and_then(|directory| directory.created());
    // few file systems do not know
    let made = made.ok().and_then(|made| made.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    Ok(format!("{}/{}", boot.trim(), made.as_nanos()))
}

/// Takes up what an earlier run of the agent left: its containers are adopted, or their ends are
/// told.
fn take_up(
    turns: &mut EventLoop,
    info: &v1::AgentInfo,
    runtime_dir: &Path,
    cgroups: Option<&Cgroups>,
    containerizer: &MesosContainerizer,
) -> Result<(), RunError> {
    let failed = |source| RunError::Directory { path: runtime_dir.to_owned(), source };
    let boot_id = boot_id(runtime_dir)?;
    turns.decide(|turn| turn.forget_identity_if_renamed(info))?;
    let (containers, guests, is_same_boot) = {
        let known = turns.known.read();
        let guests: Vec<String> = known.state.guests.keys().cloned().collect();
        // older agents know the machine's alone
        let is_same = !known.state.boot_id.is_empty() && boot_id.starts_with(&known.state.boot_id);
        (known.state.containers(), guests, is_same)
    };
    let ids = containers.iter().map(|(_, id)| id).chain(&guests);
    let ids: BTreeSet<String> = ids.cloned().collect();
    let alive = if is_same_boot { ids.clone() } else { BTreeSet::new() };
    orphans::end(&turns.settings.address, runtime_dir, &alive);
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
        clear_trash(turns.settings.work_dir.clone(), disk);
    }
    let look = |id: &str| recover(&RuntimeDirectory(runtime_dir.join(id)), is_same_boot);
    let look_at = |(executor, id): (_, String)| {
        let found = look(&id)?;
        if let RecoveredContainer::Adopted { process: Some(process) } = &found {
            containerizer.isolate(&id, *process);
        }
        let networks = containerizer.networks(&id);
        Ok((executor, id, found, networks))
    };
    let containers = containers.into_iter().map(look_at).collect::<io::Result<Vec<_>>>();
    let guests = guests.into_iter().map(|id| look(&id).map(|found| (id, found)));
    let (containers, guests) = containers
        .and_then(|it| Ok((it, guests.collect::<io::Result<Vec<_>>>()?)))
        .map_err(failed)?;
    let errors = u64::from(turns.log.is_salvaged);
    // All at once: an agent that is killed meanwhile has taken up none.
    Ok(turns.decide(|turn| {
        turn.live.counts.recovery_errors = errors;
        turn.start(&boot_id, info);
        for (executor, id, found, networks) in containers {
            turn.take_up(&executor, &id, found, networks);
        }
        for (id, found) in guests {
            turn.take_up_guest(&id, found);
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
    fn executors_prove_nothing_without_a_key() {
        let config = parse("--master a:1 --work_dir /w --authenticate_http_executors");
        assert!(matches!(tokens(&config.expect("valid flags")), Err(RunError::NoKey)));
    }
}
