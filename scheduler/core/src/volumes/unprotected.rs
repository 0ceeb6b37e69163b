//! Finds the writable mounts that no backup includes, and the services that wait because of that.

use std::collections::BTreeSet;

use platform_state::backups::is_any_under;

use super::restore::has_lost_hosts;
use super::transfers::is_connected;
use super::units::{Part, Purpose, Unit, accepts_unsaved};
use crate::model::{Path, Service, Spec, State, Trigger, Workload};
use crate::template::{Backing, Medium, MountSource};

/// Why no backup has the files of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    HostPath(String),
    /// A local Docker volume with this name, as each instance of a global service has.
    AgentVolume(String),
    /// A volume with this name of a plugin or a file server.
    External(String),
    /// The definition declares that its files are no data.
    Scratch,
    Memory,
    /// Its files are deleted with the container.
    Temporary,
}

/// A writable mount that backups leave out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unprotected {
    pub workload: Workload,
    /// The path in the container.
    pub path: String,
    pub cause: Cause,
    /// Whether its files outlive the container, and the definition has not said that they need no backup.
    pub is_at_risk: bool,
}

impl Cause {
    fn describe(&self) -> String {
        match self {
            Self::HostPath(path) => format!(
                "{path} is a host path; use a named volume, or give its mount `x-mesolith: {{backup: true}}`"
            ),
            Self::AgentVolume(name) => {
                format!("each agent has its own volume {name}, which the cluster does not manage")
            }
            Self::External(name) => format!("{name} is an external volume; back up its storage"),
            Self::Scratch => "it is marked as scratch".into(),
            Self::Memory => "it is in memory".into(),
            Self::Temporary => "its files are deleted with the container".into(),
        }
    }

    fn outlives_container(&self) -> bool {
        self.is_on_host() || matches!(self, Self::External(_))
    }

    fn is_on_host(&self) -> bool {
        matches!(self, Self::HostPath(_) | Self::AgentVolume(_))
    }
}

impl Unprotected {
    /// Describes its cause, with the remedies.
    pub fn describe(&self) -> String {
        let cause = self.cause.describe();
        if self.is_at_risk {
            format!("{cause}; to accept that, set the label `mesolith.backup.skip: {}`", self.path)
        } else {
            cause
        }
    }

    /// Returns the id of its service, or the name of its job in that form.
    pub fn owner(&self) -> String {
        match &self.workload {
            Workload::Service(id) => id.to_string(),
            Workload::Job(name) => format!("/{}", name.replace('.', "/")),
        }
    }

    /// Returns whether `path` names its workload, or a group above it.
    pub fn is_under(&self, path: &str) -> bool {
        is_any_under([self.owner().into()].iter(), path)
    }
}

fn cause(spec: &Spec, is_service: bool, backing: Backing<'_>) -> Option<Cause> {
    match backing {
        Backing::HostPath(path) => {
            let is_unsaved = spec.template.unsaved_host_paths().any(|it| it == path);
            is_unsaved.then(|| Cause::HostPath(path.into()))
        }
        Backing::DockerVolume(name, Medium::AgentDisk) => Some(Cause::AgentVolume(name.into())),
        Backing::DockerVolume(name, Medium::Remote) => Some(Cause::External(name.into())),
        Backing::DockerVolume(_, Medium::Memory) | Backing::Tmpfs => Some(Cause::Memory),
        Backing::Anonymous => {
            (!(is_service && spec.keeps_containers())).then_some(Cause::Temporary)
        }
        Backing::Cluster(mount) => match &mount.source {
            _ if spec.template.volumes.iter().any(|volume| mount.shows(volume)) => None,
            MountSource::Host(_) | MountSource::Scratch(_) => Some(Cause::Temporary),
            MountSource::Directory(_) => mount.has_metadata().then_some(Cause::Temporary),
            MountSource::Volume(_)
            | MountSource::Group(_)
            | MountSource::Secret(_)
            | MountSource::File(_)
            | MountSource::External(_) => None,
        },
    }
}

/// Lists the mounts of a definition that backups leave out, by their paths.
fn mounts(spec: &Spec, is_service: bool) -> Vec<(String, Cause)> {
    let scratch = spec.lifecycle.scratch.iter().map(|path| (path.clone(), Cause::Scratch));
    let written = spec.template.mount_points().filter(|point| !point.is_read_only);
    let unsaved = written.filter_map(|point| {
        Some((point.path.display().to_string(), cause(spec, is_service, point.backing)?))
    });
    scratch.chain(unsaved).collect()
}

/// Lists the mounts of all services and jobs that backups leave out. Volumes that have opted out are [excluded](Unit::is_excluded).
pub fn unprotected(state: &State) -> Vec<Unprotected> {
    let services = state.services.values().filter(|it| !it.is_removed);
    let services = services.map(|it| (Workload::Service(it.id.clone()), &*it.current.spec, true));
    let jobs = state.jobs.values().filter(|it| !it.is_removed);
    // The definition of a single run stays after it has ended, and must not fail all later backups.
    let jobs = jobs.map(|it| {
        (Workload::Job(it.name.clone()), &*it.spec.task, it.spec.trigger != Trigger::Manual)
    });
    let mut found = Vec::new();
    for (workload, spec, is_lasting) in services.chain(jobs) {
        let is_service = matches!(workload, Workload::Service(_));
        found.extend(mounts(spec, is_service).into_iter().map(|(path, cause)| Unprotected {
            workload: workload.clone(),
            is_at_risk: is_lasting && cause.outlives_container() && !accepts_unsaved(spec, &path),
            path,
            cause,
        }));
    }
    found
}

/// Returns whether the restore of the whole cluster has left a service without files that only its former hosts had, and
/// no operator has restarted it since. A service with an anchor waits for that volume instead.
pub(crate) fn lacks_unsaved_data(state: &State, service: &Service) -> bool {
    let spec = &service.current.spec;
    has_lost_hosts(state, service)
        && !spec.template.has_anchor()
        && mounts(spec, true).iter().any(|(_, cause)| cause.is_on_host())
}

/// Describes why a service waits that [`lacks_unsaved_data`].
pub(crate) fn unsaved_data_hold(service: &str) -> String {
    format!(
        "the cluster was restored, and no backup has its host paths or per-agent volumes; copy their files to the \
         host or accept that they are empty, then run `mesolith service restart {service}`"
    )
}

/// Describes why the users of a lost anchor wait.
pub(crate) fn lost_anchor_hold(group: &str, name: &str) -> String {
    format!(
        "the host of its host paths is lost, and no backup has their files; start that host, or copy the files to \
         another or accept that they are empty, then run `mesolith service wipe {group} {name}`"
    )
}

/// Lists the services and groups under `path` that no restore can start because their files have no backup, with the remedy.
pub fn unrestorable(
    (state, cluster): (&State, &statemachine::State),
    units: &[Unit],
    path: &str,
) -> BTreeSet<(String, String)> {
    let is_selected = |id: &Path| is_any_under([id.as_str().into()].iter(), path);
    let services = state.services.values().filter(|it| !it.is_removed && is_selected(&it.id));
    let held = services.filter(|it| lacks_unsaved_data(state, it));
    let mut found: BTreeSet<_> =
        held.map(|it| (it.id.to_string(), unsaved_data_hold(it.id.as_str()))).collect();
    let is_lost = |part: &&Part| {
        part.purpose == Purpose::Anchor
            && !part.users.is_empty()
            && part.is_under(path)
            && !part.agent.is_some_and(|it| is_connected(cluster, it))
    };
    for unit in units {
        for part in unit.parts.iter().filter(is_lost).filter(|it| unit.is_unrestorable(it)) {
            let name = part.index.map_or_else(|| part.names.join(""), |it| it.to_string());
            found.insert((part.owner.to_string(), lost_anchor_hold(&part.owner, &name)));
        }
    }
    found
}
