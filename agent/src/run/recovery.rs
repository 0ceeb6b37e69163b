//! Opens the checkpoint and recovers the containers of the agent's previous run.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_containers::launcher::orphans;
use agent_containers::launcher::recover::{recover, remove_unknown};
use agent_containers::storage::volume_directories::clear_trash;
use agent_core::state::State;
use agent_model::launch::RecoveredContainer;
use agent_model::layout;
use agent_model::volume::DiskSource;
use agent_shim::cgroups::Cgroups;
use agent_shim::runtime_directory::RuntimeDirectory;
use protocol::v1;

use super::error::RunError;
use super::{mesos, reconfiguration, registered_address};
use crate::checkpoint::log::Log;
use crate::checkpoint::salvage;
use crate::runtime::event_loop::EventLoop;
use crate::runtime::info::hostname;

/// Opens the checkpoint and checks that the agent may resume from it. Restores the registered address and hostname.
pub(super) fn open_checkpoint(
    config: &Flags,
    info: &mut v1::AgentInfo,
    address: &mut SocketAddr,
) -> Result<(Log, State), RunError> {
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
    let has_rebooted = reconfiguration::has_rebooted(config, &state)?;
    if let Some(ip) = registered_address::kept(config, &state, address.ip(), has_rebooted) {
        tracing::warn!(
            detected = %address.ip(),
            "keeping the registered address {ip}, because the masters tie the agent's tasks to it"
        );
        address.set_ip(ip);
        info.hostname = hostname(config, ip);
    }
    mesos::keep_hostname(config, &state, info);
    reconfiguration::check(config, &state, info)?;
    let has_tasks = !has_rebooted && state.identity.is_some() && !state.containers().is_empty();
    // The masters follow a node to its new address.
    registered_address::record(config, address.ip(), has_tasks && config.node_dir.is_none())?;
    Ok((log, state))
}

/// Identifies the host's boot and the runtime directory's creation. If either changes, earlier containers are lost.
pub(super) fn boot_id(runtime_dir: &Path) -> Result<String, RunError> {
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
pub(super) fn recover_containers(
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
        // A checkpoint may hold only the first part, which is the host's boot id.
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
