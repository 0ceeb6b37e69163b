//! Links a replica to the group volume that has the data of its anonymous volumes.

use statemachine::AgentId;
use task_preparation::replica::{ReplicaLaunch, ReplicaStatus};

use super::holding::locate_at;
use super::name::group_volume_id;
use crate::model::{Instance, Path, Replica, Service, Spec, State, VolumeRecord};

/// Returns the latest instance of the replica that has a volume.
pub(crate) fn user<'a>(
    state: &'a State,
    record: &VolumeRecord,
) -> Option<(&'a Service, &'a Instance)> {
    let service: &Service = state.services.get(&record.replica.as_ref()?.0)?;
    let (instance, _) = service.replicas().find(|(_, it)| it.id == record.id)?;
    Some((service, instance))
}

/// Returns the agent that has the replica of an instance, unless its volume is lost.
pub(crate) fn home(
    state: &State,
    cluster: &statemachine::State,
    instance: &Instance,
) -> Option<AgentId> {
    match state.retained.get(&instance.replica?.id) {
        Some(record) => locate_at(cluster, record.place()).map(|holding| holding.agent.id),
        None => Some(instance.agent),
    }
}

/// Describes a replica to its agent. A volume that exists keeps its role.
pub fn replica_launch(
    cluster: &statemachine::State,
    (service, spec): (&Path, &Spec),
    agent: AgentId,
    replica: &Replica,
) -> ReplicaLaunch {
    let group = service.parent().unwrap_or_else(Path::root);
    let volume = group_volume_id(&group, replica.id, &replica.volume_name(service));
    let resources = cluster.agents.get(&agent).into_iter().flat_map(|agent| agent.total.iter());
    let role = resources
        .filter_map(|it| it.volume_id())
        .find(|(_, id)| id.as_bytes() == volume.as_bytes());
    let role =
        role.map_or_else(|| spec.needs.volume_role().to_string(), |(role, _)| role.to_string());
    let Replica { id, number, container, has_data, .. } = *replica;
    let status = ReplicaStatus {
        id: id.to_string(),
        number,
        container,
        has_data,
        ..ReplicaStatus::default()
    };
    ReplicaLaunch { status, role, volume, scratch: spec.lifecycle.scratch.clone() }
}
