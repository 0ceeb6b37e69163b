//! Prepares the process and its directories, and builds the agent's components from the flags.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_config::Flags;
use agent_containers::container::user::SwitchUser;
use agent_containers::containerizer::Containerizer;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_containers::download::client::HttpClient;
use agent_containers::fetcher::{Fetcher, Hadoop, Sources};
use agent_containers::images::{Images, backend};
use agent_containers::isolators::module;
use agent_containers::isolators::registry::{Isolation, IsolationError};
use agent_containers::launcher::orphans;
use agent_containers::launcher::shim::ShimLauncher;
use agent_containers::storage::access::Admissions;
use agent_containers::storage::secret_resolver::{self, SecretResolver};
use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_core::decide::{Settings, UuidSource};
use agent_core::state::State;
use agent_model::layout;
use agent_model::tokens::Tokens;
use agent_shim::cgroups::Cgroups;
use agent_shim::container::image_root::Backend;
use agent_sys::rlimit::Limit;
use agent_sys::{directory_id, kernel, open_files};
use nix::sys::stat::{Mode, umask};
use protocol_server::security::Sources as SecuritySources;
use task_preparation::{Permission, Policy};
use uuid::Uuid;

use super::error::RunError;
use super::{native_library, work_dir};
use crate::runtime::modules::AgentModules;

/// Keeps inherited file descriptors and the inherited umask from affecting containers.
pub(super) fn reset_inherited_state() {
    if let Err(error) = kernel::keep_files_to_ourselves() {
        tracing::debug!(%error, "cannot set close-on-exec on inherited file descriptors; they may leak into containers");
    }
    // Task users must be able to reach their files, even if the agent was started with a stricter umask.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
}

/// Raises the open-file limit. Returns the previous one for containers, because some programs
/// misbehave with a high limit.
pub(super) fn raise_open_files() -> Option<Limit> {
    let previous = protocol_server::limits::raise_open_files();
    open_files::reserve();
    previous.map(|(soft, hard)| Limit { resource: nix::libc::RLIMIT_NOFILE, soft, hard })
}

/// Creates the agent's directories and replaces their flags with canonical paths.
pub(super) fn make_directories(config: &mut Flags) -> Result<(), RunError> {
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

/// Returns this agent's own cache directory, so that agents with the same flag do not evict each other's files.
fn fetcher_cache_dir(config: &Flags) -> Result<PathBuf, RunError> {
    let Some(shared) = &config.fetcher.fetcher_cache_dir else {
        return Ok(config.work_dir.join(layout::FETCHED));
    };
    let own = directory_id::identity(&config.work_dir);
    let own = own.map_err(|source| RunError::Directory { path: shared.clone(), source })?;
    make_directory(&shared.join(own))
}

/// Takes the locks that show other agents that this one is running.
pub(super) fn lock_directories(
    config: &Flags,
    cgroups: Option<&Cgroups>,
) -> Result<Vec<File>, RunError> {
    let path = config.runtime_dir();
    let held = orphans::hold(&path).map_err(|source| RunError::Directory { path, source })?;
    // An agent that cannot create cgroups has none to protect.
    Ok(cgroups.and_then(|it| it.hold().ok()).into_iter().chain([held]).collect())
}

pub(super) fn security_sources(config: &Flags) -> SecuritySources {
    let sources = SecuritySources {
        tls: config.tls.clone(),
        credential: config.access.credential.clone(),
        credentials: config.access.http_credentials.clone(),
        acls: config.access.operators.acls.clone(),
        is_managed: false,
    };
    super::node::sources(config, sources)
}

/// Loads the key that signs executor tokens, if one is configured.
pub(super) fn tokens(config: &Flags) -> Result<Option<Tokens>, RunError> {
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

pub(super) fn settings(
    config: &Flags,
    address: SocketAddr,
    containerizer: &MesosContainerizer,
) -> Settings {
    let no_resolver =
        config.secrets.secret_resolver.is_none().then_some(Permission::SecretResolver);
    Settings {
        limited: containerizer.limited(),
        policy: Policy::denying(containerizer.denied().into_iter().chain(no_resolver)),
        work_dir: config.work_dir.clone(),
        ip: address.ip().to_string(),
        address: address.to_string(),
        socket: None,
        confined_socket: None,
        speaks_tls: false,
        registration_timeout: config.executors.executor_registration_timeout,
        reregistration_timeout: config.executors.executor_reregistration_timeout,
        shutdown_grace: config.executors.executor_shutdown_grace_period,
        docker_stop_timeout: config.docker.docker_stop_timeout,
        ignores_stop_timeout: config
            .docker
            .docker_ignore_parameters
            .iter()
            .any(|it| it == agent_model::stop_timeout::KEY),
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

pub(super) fn backend(config: &Flags) -> Result<Backend, IsolationError> {
    let what = "--image-provisioner-backend=overlay".to_owned();
    backend::choose(config).map_err(|why| IsolationError { what, why })
}

/// Returns the host's cgroups, or the reason why they cannot be used.
pub(super) fn cgroups(config: &Flags) -> Result<Arc<Cgroups>, String> {
    let flags = &config.isolation;
    Cgroups::find(&flags.cgroups_hierarchy, &flags.cgroups_root, &config.work_dir).map(Arc::new)
}

/// Closes the existing sandboxes and volumes to other users, and returns the volumes.
pub(super) fn storage(config: &Flags, state: &State) -> Arc<VolumeDirectories> {
    let running = Admissions::of_running(&config.work_dir, &config.runtime_dir());
    running.close_sandboxes(&config.work_dir);
    let volumes = VolumeDirectories::new(&config.work_dir).closed_except(running);
    Arc::new(volumes.checkpointed_through(state.last_directive_index))
}

pub(super) fn containerizer(
    config: &Flags,
    address: SocketAddr,
    mut isolation: Isolation,
    modules: &AgentModules,
    node: images::Node,
) -> Result<MesosContainerizer, RunError> {
    isolation.isolators.extend(module::select(config, &modules.all, &modules.hooks)?);
    let executable = match &config.launcher_exe {
        Some(executable) => executable.clone(),
        None => std::env::current_exe().map_err(RunError::Executable)?,
    };
    let launcher = ShimLauncher::new(executable.clone(), config.runtime_dir(), address.to_string())
        .map_err(|source| RunError::File { path: executable, source })?;
    let launcher = Arc::new(launcher.recycling_in(config.work_dir.join(layout::RECYCLED)));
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
        images.with_node(node).with_mirrors(config.docker_registry_mirrors.clone()),
    )
    .with_leases(work_dir.join(crate::leases::DIRECTORY)))
}

fn secrets(
    config: &Flags,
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
