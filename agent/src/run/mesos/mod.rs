//! Takes over the work directory of an Apache Mesos agent, without changing Mesos's files.

mod liveness;
mod records;

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_containers::storage::root_volumes;
use agent_containers::storage::volume_directories::forget;
use agent_core::state::wire::Wire;
use agent_core::state::{Identity, State};
use agent_model::layout::CHECKPOINT;
use agent_model::volume::{DiskSource, Volume};
use durable_file::Writer;
use prost::Message;
use protocol::v1::{AgentInfo, Resource};

use super::RunError;
use crate::checkpoint;

/// A copy of the imported state, to detect that Mesos has changed it since.
const IMPORTED: &str = "meta/mesos-import";

/// What an agent imports from a Mesos work directory.
#[derive(Debug)]
pub struct MesosAgent {
    /// The agent's id and configuration. Mesos discards them when the master shuts the agent down.
    pub info: Option<AgentInfo>,
    /// Dynamic reservations and persistent volumes.
    pub resources: Vec<Resource>,
    /// Volumes of an interrupted CREATE, whose directories may not exist yet.
    pending: Vec<Volume>,
    work_dir: PathBuf,
}

impl MesosAgent {
    /// Reads Mesos's checkpoint. Returns `None` if the directory has none.
    pub fn read(work_dir: &Path) -> io::Result<Option<Self>> {
        if !is_work_dir(work_dir) {
            return Ok(None);
        }
        let meta = work_dir.join("meta");
        let (committed, target) = records::resources(&meta.join("resources"))?;
        let existing: Vec<_> = committed.iter().filter_map(Volume::of).collect();
        let resources = target.unwrap_or(committed);
        let volumes = resources.iter().filter_map(Volume::of);
        let pending = volumes.filter(|it| !existing.contains(it)).collect();
        let info = records::agent_info(&meta)?;
        Ok(Some(Self { info, resources, pending, work_dir: work_dir.to_owned() }))
    }

    /// Returns the agent id, if Mesos has kept one.
    pub fn id(&self) -> Option<&str> {
        Some(&self.info.as_ref()?.id.as_ref()?.value)
    }

    /// Returns the directory with a resource's data, if the resource is a persistent volume.
    pub fn directory(&self, resource: &Resource) -> Option<PathBuf> {
        Volume::of(resource).map(|volume| self.path(&volume))
    }

    /// Returns every reason why the directory cannot be taken over now.
    pub fn blockers(&self) -> Vec<String> {
        let meta = self.work_dir.join("meta");
        let mut blockers = liveness::running_executors(&meta);
        blockers.extend(liveness::running_agent(&meta));
        for resource in &self.resources {
            let persistence = resource.disk.as_ref().and_then(|disk| disk.persistence.as_ref());
            if let Some(persistence) = persistence
                && let Err(error) = self.check_volume(resource)
            {
                blockers.push(format!("cannot use volume {}: {error}", persistence.id));
            }
        }
        blockers
    }

    fn check_volume(&self, resource: &Resource) -> io::Result<()> {
        let volume = Volume::of(resource)
            .ok_or_else(|| io::Error::other("its role, id or disk type is not supported"))?;
        let path = self.path(&volume);
        match volume.disk {
            DiskSource::Whole(_) => root_volumes::open(&path).map(drop),
            DiskSource::Shared(_) if path.is_dir() || self.pending.contains(&volume) => Ok(()),
            DiskSource::Shared(_) => Err(io::Error::other(format!(
                "{} is missing: mount its disk, or create the directory",
                path.display()
            ))),
        }
    }

    fn path(&self, volume: &Volume) -> PathBuf {
        match &volume.disk {
            DiskSource::Whole(root) => self.work_dir.join(root),
            DiskSource::Shared(root) => {
                self.work_dir.join(root).join("volumes").join(volume.place())
            }
        }
    }

    /// Encodes the id and the resources, independently of their order.
    fn fingerprint(&self) -> Vec<u8> {
        let mut parts: Vec<_> = self.resources.iter().map(Message::encode_to_vec).collect();
        parts.sort();
        parts.push(self.id().unwrap_or_default().into());
        parts.concat()
    }

    /// Writes everything but the checkpoint. Every step can be repeated.
    fn prepare(&self) -> io::Result<()> {
        let blockers = self.blockers();
        if !blockers.is_empty() {
            return Err(io::Error::other(blockers.join("; ")));
        }
        self.pending.iter().try_for_each(|volume| fs::create_dir_all(self.path(volume)))?;
        let volumes = self.resources.iter().filter_map(Volume::of);
        let in_root = volumes.filter(|it| matches!(it.disk, DiskSource::Whole(_)));
        root_volumes::record(&self.work_dir, &in_root.collect::<Vec<_>>())?;
        forget(&self.work_dir)?;
        Writer::durable().replace(&self.work_dir.join(IMPORTED), &self.fingerprint())
    }
}

/// Returns whether a Mesos agent has used this directory.
pub(super) fn is_work_dir(directory: &Path) -> bool {
    ["meta/slaves", "meta/resources", "meta/boot_id"].iter().any(|it| directory.join(it).exists())
}

/// Creates the agent's checkpoint from Mesos's, unless it exists. Creating it commits the import.
pub(super) fn import(work_dir: &Path) -> Result<(), RunError> {
    let failed = |error: io::Error| RunError::Directory {
        path: work_dir.to_owned(),
        source: io::Error::other(format!("cannot take over from Mesos: {error}")),
    };
    let path = work_dir.join(CHECKPOINT);
    if path.exists() {
        return check_unchanged(work_dir).map_err(failed);
    }
    let Some(mesos) = MesosAgent::read(work_dir).map_err(failed)? else { return Ok(()) };
    mesos.prepare().map_err(failed)?;
    // An id without a cluster makes the agent send its inventory for adoption.
    let identity = mesos.id().map(|id| Identity { cluster_id: String::new(), agent_id: id.into() });
    let total = mesos.resources.iter().cloned().map(Wire).collect();
    checkpoint::create(&path, State { identity, total, ..State::default() })?;
    let (agent_id, resources) = (mesos.id(), mesos.resources.len());
    tracing::info!(agent_id, resources, "imported the Mesos agent's checkpoint");
    Ok(())
}

/// Gives an imported agent the hostname that it had in Mesos, which placement constraints and maintenance schedules name.
pub(super) fn keep_hostname(config: &Flags, state: &State, now: &mut AgentInfo) {
    // The import has reported an unreadable checkpoint, and later starts do not depend on it.
    if let Ok(Some(mesos)) = records::agent_info(&config.work_dir.join("meta")) {
        inherit_hostname(&mesos, state, config.hostname.is_some(), now);
    }
}

fn inherit_hostname(mesos: &AgentInfo, state: &State, is_configured: bool, now: &mut AgentInfo) {
    let mesos_id = mesos.id.as_ref().map(|id| id.value.as_str());
    let is_imported =
        state.identity.as_ref().is_some_and(|it| mesos_id == Some(it.agent_id.as_str()));
    let previous = state.taken.as_ref().or(state.info.as_ref());
    // The masters tie the id to the name that the agent has used since the import.
    let is_renamed = previous.is_some_and(|it| it.hostname != mesos.hostname);
    if !is_imported || is_renamed || mesos.hostname == now.hostname {
        return;
    }
    // An address is not kept, because it may no longer lead to this host.
    if is_configured || mesos.hostname.parse::<IpAddr>().is_ok() {
        tracing::warn!(
            before = mesos.hostname,
            now = now.hostname,
            "hostname differs from the Mesos agent's; placement constraints and maintenance schedules may not match"
        );
    } else {
        tracing::info!(
            detected = now.hostname,
            "keeping the Mesos agent's hostname {}; set --hostname to choose another",
            mesos.hostname
        );
        now.hostname.clone_from(&mesos.hostname);
    }
}

/// Fails if Mesos is running again after a rollback, or has made the import stale.
fn check_unchanged(work_dir: &Path) -> io::Result<()> {
    let (Ok(imported), Ok(Some(mesos))) =
        (fs::read(work_dir.join(IMPORTED)), MesosAgent::read(work_dir))
    else {
        return Ok(());
    };
    if let Some(blocker) = liveness::running_agent(&work_dir.join("meta")) {
        return Err(io::Error::other(blocker));
    }
    let is_deleted = mesos.info.is_none() && mesos.resources.is_empty();
    if is_deleted || imported == mesos.fingerprint() {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "Mesos's checkpoint has changed since it was imported; delete {CHECKPOINT} to import it \
         again, or {IMPORTED} to ignore the change"
    )))
}

#[cfg(test)]
mod tests {
    use protocol::v1::AgentId;

    use super::*;

    fn named(hostname: &str) -> AgentInfo {
        AgentInfo { hostname: hostname.to_owned(), ..AgentInfo::default() }
    }

    #[test]
    fn an_imported_agent_keeps_its_hostname() {
        for (in_mesos, id, registered, is_configured, expected) in [
            ("node1.example", "S0", None, false, "node1.example"),
            ("node1.example", "S0", Some("node1.example"), false, "node1.example"),
            ("node1.example", "S0", None, true, "node1"),
            ("node1.example", "S0", Some("node1"), false, "node1"),
            ("node1.example", "S1", None, false, "node1"),
            ("10.0.0.1", "S0", None, false, "node1"),
        ] {
            let mesos =
                AgentInfo { id: Some(AgentId { value: "S0".to_owned() }), ..named(in_mesos) };
            let identity = Some(Identity { cluster_id: String::new(), agent_id: id.to_owned() });
            let taken = registered.map(named).map(Wire);
            let state = State { identity, taken, ..State::default() };
            let mut now = named("node1");
            inherit_hostname(&mesos, &state, is_configured, &mut now);
            assert_eq!(now.hostname, expected, "{in_mesos} {id} {registered:?} {is_configured}");
        }
    }
}
