//! Divides all volumes into those that are backed up, moved and restored together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::{Volume, is_any_under, path_of};
use statemachine::AgentId;
use statemachine::resources::Resource;

use super::holding::locate_at;
use super::restore::is_importable;
use super::users::{group_records, reservations};
use crate::model::{Path, Place, Spec, State, StopCause, Uuid, VolumeOwner, Workload};
use crate::placement::{reserved_by, size, volume_name};
use crate::template::VolumeKind;

/// The label that keeps a service's volumes out of backups, with the value `off`.
pub const LABEL: &str = "mesolith.backup";
/// The label with the comma-separated container paths of the mounts that need no backup.
const SKIP_LABEL: &str = "mesolith.backup.skip";
/// The label with a shell command that runs in a service's containers before each backup.
const DUMP_LABEL: &str = "mesolith.backup.dump";

/// The volumes of one reservation, or one volume of another framework.
#[derive(Clone, Debug, Default)]
pub struct Part {
    /// The id of the reservation, if it is the scheduler's.
    pub id: Option<Uuid>,
    pub labels: Bytes,
    pub owner: Arc<str>,
    pub index: Option<u32>,
    /// Whether its owner is a group.
    pub is_group: bool,
    /// The names in its definition.
    pub names: Vec<Arc<str>>,
    /// `None` if no agent has it.
    pub agent: Option<AgentId>,
    pub resources: Vec<Resource>,
    /// The services that mount it.
    pub users: BTreeSet<Arc<str>>,
    /// The host of another framework's volume.
    pub host: Option<Arc<str>>,
    pub purpose: Purpose,
}

/// What the volumes of a [`Part`] are for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    #[default]
    Data,
    /// It is empty, and keeps its users on the agent of their host paths.
    Anchor,
    /// It is empty, and keeps the users of a tmpfs on one agent.
    Tmpfs,
    /// Its data is in this path of its agent.
    HostPath(Arc<str>),
}

/// Volumes that are connected through the workloads that mount them.
#[derive(Clone, Debug, Default)]
pub struct Unit {
    pub parts: Vec<Part>,
    /// Those workloads, each with its definition.
    pub users: BTreeMap<Workload, Arc<Spec>>,
}

impl Part {
    /// Iterates over the volumes that an agent has.
    pub fn volumes(&self) -> impl Iterator<Item = Volume> {
        self.resources.iter().map(|it| self.describe(it.clone()))
    }

    /// Lists its volumes on an agent, which is their owner or has a former copy.
    pub(crate) fn volumes_on(&self, cluster: &statemachine::State, agent: AgentId) -> Vec<Volume> {
        if self.agent == Some(agent) {
            return self.volumes().collect();
        }
        // Another framework's volume has no former copies, and its labels need not be unique.
        let agent = self.id.and(cluster.agents.get(&agent));
        let holding = agent.and_then(|it| super::Holding::on(it, &self.labels));
        let resources = holding.into_iter().flat_map(super::Holding::volumes);
        resources.map(|it| self.describe(it.clone())).collect()
    }

    pub(super) fn describe(&self, resource: Resource) -> Volume {
        let name = if self.owner.is_empty() {
            resource.volume_id().map_or("", |it| it.1)
        } else {
            volume_name(&resource)
        }
        .into();
        Volume {
            resource,
            owner: self.owner.clone(),
            name,
            index: self.index,
            users: self.users.iter().cloned().collect(),
            host: self.host.clone(),
        }
    }

    /// Returns whether it has no data, and only places its users. Nothing reports it as saved.
    pub fn is_marker(&self) -> bool {
        matches!(self.purpose, Purpose::Anchor | Purpose::Tmpfs)
    }

    /// Returns whether `path` names its owner, one of its users, or a group above them.
    pub fn is_under(&self, path: &str) -> bool {
        is_any_under(self.users.iter().chain([&self.path()]), path)
    }

    /// Returns the [path](Volume::path) of its volumes.
    pub fn path(&self) -> Arc<str> {
        path_of(&self.owner, self.resources.first())
    }
}

fn label<'a>(spec: &'a Spec, key: &str) -> Option<&'a str> {
    let containers = spec.template.containers.iter().map(|it| &it.labels);
    containers
        .chain(spec.template.pod.as_ref().map(|it| &it.labels))
        .find_map(|it| it.get(key))
        .map(|it| &**it)
}

/// Returns whether a definition keeps its data out of backups.
fn has_opted_out(spec: &Spec) -> bool {
    label(spec, LABEL) == Some("off")
}

/// Returns whether a definition accepts that backups leave out its mount at a path.
pub(super) fn accepts_unsaved(spec: &Spec, path: &str) -> bool {
    let mut skipped = label(spec, SKIP_LABEL).into_iter().flat_map(|paths| paths.split(','));
    has_opted_out(spec)
        || skipped.any(|it| it.trim().trim_end_matches('/') == path.trim_end_matches('/'))
}

impl Unit {
    /// Returns the agent that has its volumes, unless all are lost.
    pub fn agent(&self) -> Option<AgentId> {
        self.parts.iter().find_map(|it| it.agent)
    }

    /// Returns whether backups leave out a part: if every service that mounts it has opted out, or if it
    /// [cannot be restored](Self::is_unrestorable).
    pub fn is_excluded(&self, part: &Part) -> bool {
        let spec = |id: &Arc<str>| self.users.get(&Workload::Service(id.parse().ok()?));
        self.is_unrestorable(part)
            || !part.users.is_empty()
                && part.users.iter().all(|id| spec(id).is_some_and(|it| has_opted_out(it)))
    }

    /// Returns whether a restore must leave a part alone. An anchor of files that no backup has would start its users empty.
    /// The writers of a host path can be stopped only while they mount its volume.
    pub fn is_unrestorable(&self, part: &Part) -> bool {
        let has_unsaved = |spec: &Arc<Spec>| spec.template.unsaved_host_paths().next().is_some();
        match part.purpose {
            Purpose::Anchor => {
                self.host_paths().next().is_none() || self.users.values().any(has_unsaved)
            }
            Purpose::HostPath(_) => self.users.is_empty(),
            Purpose::Data | Purpose::Tmpfs => false,
        }
    }

    /// Iterates over the host paths that backups include, each after the part that stands for it.
    pub fn host_paths(&self) -> impl Iterator<Item = (&Part, &Arc<str>)> {
        self.parts.iter().filter_map(|part| match &part.purpose {
            Purpose::HostPath(path) => Some((part, path)),
            _ => None,
        })
    }

    /// Lists the volumes that a backup on an agent includes. A definition that cannot run may connect those of several agents.
    pub fn protected(&self, agent: AgentId) -> Vec<Volume> {
        let parts = self.parts.iter().filter(|it| !self.is_excluded(it) && it.agent == Some(agent));
        parts.flat_map(Part::volumes).collect()
    }

    /// Lists the dump commands, each after the prefix of its service's task ids.
    pub fn dumps(&self) -> Vec<(String, String)> {
        let dump = |(workload, spec): (&Workload, &Arc<Spec>)| match workload {
            Workload::Service(id) => Some((id.task_prefix(), label(spec, DUMP_LABEL)?.to_owned())),
            Workload::Job(_) => None,
        };
        self.users.iter().filter_map(dump).collect()
    }
}

/// Iterates over everything that has a reservation and is not given up, with its owner and the names of its volumes.
pub(crate) fn owners(state: &State) -> impl Iterator<Item = (&Path, Place<'_>, Vec<Arc<str>>)> {
    let services = state.services.values().filter(|it| it.current.spec.needs.is_stateful());
    let instances = services.flat_map(|service| {
        let kept = service.instances.values().filter(|it| !it.is_stopped_for(StopCause::Wiped));
        kept.map(|it| {
            (
                &service.id,
                it.place(),
                service
                    .version_of(it)
                    .spec
                    .needs
                    .volumes
                    .iter()
                    .map(|it| it.name.clone())
                    .collect(),
            )
        })
    });
    let records = state.retained.values().filter(|it| !it.is_discarded);
    instances.chain(records.map(|it| (&it.service, it.place(), it.volumes.clone())))
}

/// Lists all units. The volumes of other frameworks form one for each agent and role.
pub fn units(state: &State, cluster: &statemachine::State) -> Vec<Unit> {
    let mut builder = Builder::default();
    for (owner, place, names) in owners(state) {
        let Some(labels) = place.labels.cloned() else { continue };
        let holding = locate_at(cluster, place);
        let (agent, resources) = (
            holding.map(|it| it.agent.id),
            holding.into_iter().flat_map(super::Holding::volumes).cloned().collect(),
        );
        let mut part = Part {
            id: Some(place.id),
            labels: labels.clone(),
            owner: owner.as_str().into(),
            index: place.index,
            is_group: state
                .retained
                .get(&place.id)
                .is_some_and(|it| it.owner == VolumeOwner::Group),
            names,
            agent,
            resources,
            ..Part::default()
        };
        part.purpose = purpose(state, (owner, place.id), &part);
        builder.positions.insert(labels, builder.units.len());
        builder.units.push(Unit { parts: vec![part], ..Unit::default() });
    }
    if builder.units.is_empty() {
        return of_frameworks(state, cluster, &builder.positions).collect();
    }
    let labels_of = |spec: &'_ Spec| -> Vec<Bytes> {
        group_records(state, &spec.template).filter_map(|it| it.labels.clone()).collect()
    };
    for service in state.services.values() {
        let (user, spec) = (Workload::Service(service.id.clone()), &service.current.spec);
        builder.connect(&user, spec, &labels_of(spec));
        for instance in service
            .instances
            .values()
            .map(AsRef::as_ref)
            .chain(service.dormant_replicas().map(|it| it.0))
        {
            builder.connect(
                &user,
                spec,
                &reservations(state, service, instance).cloned().collect::<Vec<_>>(),
            );
        }
    }
    for job in state.jobs.values() {
        builder.connect(
            &Workload::Job(job.name.clone()),
            &job.spec.task,
            &labels_of(&job.spec.task),
        );
    }
    builder.units.retain(|it| !it.parts.is_empty());
    builder.units.extend(of_frameworks(state, cluster, &builder.positions));
    builder.units
}

fn purpose(state: &State, (owner, id): (&Path, Uuid), part: &Part) -> Purpose {
    let [name] = &part.names[..] else { return Purpose::Data };
    let Some(record) = state.retained.get(&id).filter(|it| it.owner == VolumeOwner::Group) else {
        let defined = || Some(state.services.get(owner)?.current.spec.needs.volumes.first()?.size);
        let megabytes = part.resources.first().map(size).or_else(defined);
        let is_anchor = megabytes.is_some_and(|it| VolumeKind::anchors_instance(name, it.to_f64()));
        return if is_anchor { Purpose::Anchor } else { Purpose::Data };
    };
    // A restore of the journal can lose the kind, which the definitions then have.
    let mounted = || {
        let users = super::group::users(state, owner).into_iter();
        let mut all = users.flat_map(|(_, spec, _)| spec.template.group_volumes());
        all.find(|it| it.name == **name && it.kind == Some(VolumeKind::HostPath))?.origin.as_deref()
    };
    let origin = record.origin.as_deref();
    let path =
        record.stated_kind.map_or_else(mounted, |it| origin.filter(|_| it == VolumeKind::HostPath));
    match (path, record.kind) {
        (Some(path), _) => Purpose::HostPath(path.into()),
        (None, VolumeKind::Anchor) => Purpose::Anchor,
        (None, kind) if kind.joins_tmpfs(name) => Purpose::Tmpfs,
        (None, _) => Purpose::Data,
    }
}

fn of_frameworks(
    state: &State,
    cluster: &statemachine::State,
    own: &BTreeMap<Bytes, usize>,
) -> impl Iterator<Item = Unit> + use<> {
    let mut found: BTreeMap<_, Unit> = BTreeMap::new();
    for agent in cluster.agents.values().filter(|it| !it.description.is_apache_mesos()) {
        for resource in &agent.total {
            let Some((role, id)) = resource.volume_id() else { continue };
            let labels = resource.dynamic_reservation().map_or_default(|it| it.labels.clone());
            let is_released = state.releases.values().any(|it| reserved_by(resource, &it.labels));
            if !own.contains_key(&labels) && !is_released && !is_importable(id) {
                let part = Part {
                    labels,
                    names: vec![id.clone()],
                    agent: Some(agent.id),
                    resources: vec![resource.clone()],
                    host: Some(agent.description.hostname.clone()),
                    ..Part::default()
                };
                found.entry((agent.id, role.clone())).or_default().parts.push(part);
            }
        }
    }
    found.into_values()
}

#[derive(Default)]
struct Builder {
    units: Vec<Unit>,
    /// The unit of each reservation.
    positions: BTreeMap<Bytes, usize>,
}

impl Builder {
    /// Merges the units of the reservations that one container mounts.
    fn connect(&mut self, user: &Workload, spec: &Arc<Spec>, labels: &[Bytes]) {
        let positions: BTreeSet<usize> =
            labels.iter().filter_map(|it| self.positions.get(it).copied()).collect();
        let Some(first) = positions.first().copied() else { return };
        let mut merged = Unit::default();
        for unit in
            positions.into_iter().filter_map(|it| self.units.get_mut(it).map(std::mem::take))
        {
            merged.parts.extend(unit.parts);
            merged.users.extend(unit.users);
        }
        merged.users.insert(user.clone(), spec.clone());
        for part in &mut merged.parts {
            self.positions.insert(part.labels.clone(), first);
            if let Workload::Service(id) = user
                && labels.contains(&part.labels)
            {
                part.users.insert(id.as_str().into());
            }
        }
        self.units[first] = merged;
    }
}
