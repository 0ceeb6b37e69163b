//! Lists the scheduler's volumes, and the tasks that have no definition.

use std::sync::Arc;

use statemachine::resources::{Resource, Scalar};
use statemachine::task::Task;
use statemachine::{AgentId, Principal, Role};

use super::group::{is_wanted, writers};
use super::holding::{locate, locate_at, lost_volumes};
use super::name::instance_of_task;
use super::restore::former_frameworks;
use crate::host::View;
use crate::model::{
    Instance, Needs, Path, Service, State, Uuid, VolumeOwner, VolumeRecord, Workload,
};
use crate::placement::{match_volumes, size, volume_name};
use crate::template::VolumeKind;

/// One persistent volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The name in the definition.
    pub name: Arc<str>,
    pub owner: Option<Principal>,
    pub role: Role,
    /// The service that uses it, or that would take it up.
    pub service: Path,
    pub instance: Uuid,
    pub index: Option<u32>,
    /// The agent that has it, or that had it last.
    pub agent: AgentId,
    /// `None` if it is lost.
    pub persistence_id: Option<Arc<str>>,
    /// In MB; `None` if it is lost.
    pub size: Option<Scalar>,
    pub state: VolumeState,
    /// Whether it belongs to no instance, and no definition mounts it.
    pub is_retained: bool,
    /// Whether it is a group volume. `service` is then the group.
    pub is_group: bool,
    /// What a group volume stands for.
    pub origin: Option<String>,
    pub kind: VolumeKind,
    /// See [`VolumeRecord::stated_kind`].
    pub stated_kind: Option<VolumeKind>,
    /// The service whose replica has, or had, its anonymous volumes in it.
    pub replica_of: Option<Path>,
}

/// What a volume is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeState {
    /// A task has it mounted.
    InUse,
    /// Its instance is stopped, or no longer mounts it.
    Idle,
    /// It belongs to no instance, and no task uses it.
    Retained,
    /// Its agent is not connected.
    Unreachable,
    /// No agent has it.
    Lost,
    /// Its agent has an older copy than the masters have counted.
    Outdated,
    /// It is destroyed once it is unused and its agent is connected.
    Destroying,
}

/// A task of the scheduler's framework that belongs to no instance or run.
#[derive(Clone, Debug)]
pub struct Stray<'a> {
    pub task: &'a Task,
    /// The service or job that its id names.
    pub workload: Option<Workload>,
}

/// Lists all volumes by service, index and name.
pub fn list(state: &State, cluster: &statemachine::State) -> Vec<Listed> {
    collect((state, cluster), state.services.values(), state.retained.values())
}

/// Lists the volumes that a service uses or would take up.
pub fn list_of(state: &State, cluster: &statemachine::State, service: &Path) -> Vec<Listed> {
    let retained = state.retained.values().filter(|it| it.service == *service);
    collect((state, cluster), state.services.get(service).into_iter(), retained)
}

/// Returns the persistence id of each volume in an instance's definition, unless it is lost.
pub fn persistence_ids(
    cluster: &statemachine::State,
    needs: &Needs,
    instance: &Instance,
) -> Vec<Option<Arc<str>>> {
    let held = locate(cluster, instance).into_iter().flat_map(super::Holding::volumes);
    match_volumes(needs, held).into_iter().map(|it| Some(it?.volume_id()?.1.clone())).collect()
}

/// Lists the tasks that were launched after a backup, and that nothing has adopted or is killing.
pub fn stray_tasks<'a>(state: &State, view: View<'a>) -> Vec<Stray<'a>> {
    let frameworks = state.framework.into_iter().chain(former_frameworks(state, view));
    let tasks = frameworks.flat_map(|it| view.cluster.tasks_of(it));
    let unowned = tasks.filter(|it| !state.owners.contains_key(&it.key.task));
    let stray = |task: &'a Task| {
        let id = &task.key.task;
        let job = crate::model::JobTask::parse(id).map(|it| it.job);
        let service = || instance_of_task(id).map(|it| Workload::Service(it.0));
        Stray { task, workload: job.map(|it| Workload::Job(it.into())).or_else(service) }
    };
    unowned.filter(|it| !it.state.is_terminal() && it.kill.is_none()).map(|it| stray(it)).collect()
}

fn collect<'a>(
    (state, cluster): (&State, &statemachine::State),
    services: impl Iterator<Item = &'a Arc<Service>>,
    retained: impl Iterator<Item = &'a Arc<VolumeRecord>>,
) -> Vec<Listed> {
    let mut listed = Vec::new();
    for service in services.filter(|it| it.current.spec.needs.is_stateful()) {
        for instance in service.instances.values() {
            let needs = &service.version_of(instance).spec.needs;
            let Some(record) = state.volumes_of(instance.id) else { continue };
            let lost = lost_volumes(cluster, needs, instance);
            listed.extend(describe(state, cluster, &record, &lost));
        }
    }
    for record in retained {
        let is_lost = !record.is_discarded && locate_at(cluster, record.place()).is_none();
        listed.extend(describe(
            state,
            cluster,
            record,
            if is_lost { &record.volumes } else { &[] },
        ));
    }
    listed.sort_by_cached_key(|it| (it.service.clone(), it.index, it.is_retained, it.name.clone()));
    listed
}

/// Lists the `lost` volumes of a record, and those that an agent has.
fn describe(
    state: &State,
    cluster: &statemachine::State,
    record: &VolumeRecord,
    lost: &[Arc<str>],
) -> Vec<Listed> {
    let is_retained = record.owner != VolumeOwner::Instance && !is_wanted(state, record);
    let named = |name| Listed {
        name,
        owner: record.principal.clone(),
        role: record.role.clone(),
        service: record.service.clone(),
        instance: record.id,
        index: record.index,
        agent: record.agent,
        persistence_id: None,
        size: None,
        state: VolumeState::Lost,
        is_retained,
        is_group: record.owner == VolumeOwner::Group,
        origin: record.origin.clone(),
        kind: record.kind,
        stated_kind: record.stated_kind,
        replica_of: record.replica.as_ref().map(|(service, _)| service.clone()),
    };
    let lost = lost.iter().cloned().map(named);
    let Some(holding) = locate_at(cluster, record.place()) else { return lost.collect() };
    let is_outdated = |volume: &Resource| {
        let known = state.generations.get(&record.id).zip(volume.volume_id());
        let known = known.and_then(|(all, (_, id))| all.get(id));
        known.is_some_and(|it| it.outdated_on(holding.agent.id).is_some())
            && !state.platform.backups.holds(holding.labels)
    };
    let held = holding.volumes().map(|volume| Listed {
        agent: holding.agent.id,
        persistence_id: volume.volume_id().map(|(_, id)| id.clone()),
        size: Some(size(volume)),
        state: match is_retained {
            _ if record.is_discarded => VolumeState::Destroying,
            _ if is_outdated(volume) => VolumeState::Outdated,
            _ if !holding.agent.connection.is_connected() => VolumeState::Unreachable,
            _ if holding.agent.used.iter().any(|used| used == volume) => VolumeState::InUse,
            _ if !writers(state, record).is_empty() => VolumeState::InUse,
            true => VolumeState::Retained,
            false => VolumeState::Idle,
        },
        ..named(volume_name(volume).into())
    });
    lost.chain(held).collect()
}
