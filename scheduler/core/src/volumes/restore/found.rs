//! Rebuilds the records of the volumes that the journal lacks: first from their ids, and then from their agent's records.

use std::collections::BTreeMap;

use statemachine::Time;
use statemachine::agent::Agent;
use task_preparation::volume::{Owner, Record};

use crate::model::{Instance, Path, State, Uuid, VolumeOwner, VolumeRecord};
use crate::placement::volume_name;
use crate::volumes::group::find;
use crate::volumes::holding::{Holding, locate};
use crate::volumes::name::{instance_of_task, instance_of_volume, is_group_volume};

/// Describes every reservation that the scheduler made on an agent, as if it belonged to no instance.
pub(crate) fn found_on(
    state: &State,
    cluster: &statemachine::State,
    agent: &Agent,
) -> BTreeMap<Uuid, VolumeRecord> {
    let mut found = BTreeMap::new();
    for volume in &agent.total {
        let named = volume.volume_id().and_then(|(_, id)| instance_of_volume(id));
        let Some(((created_by, id, index), reservation)) = named.zip(volume.dynamic_reservation())
        else {
            continue;
        };
        let holding = Holding { agent, labels: &reservation.labels };
        if reservation.labels.is_empty() || found.contains_key(&id) {
            continue;
        }
        // A volume keeps its id when a service with another name takes it up.
        let user = holding.tasks(cluster).find_map(|it| instance_of_task(&it.key.task));
        let retained = VolumeRecord {
            service: user.map_or(created_by, |(service, ..)| service),
            principal: reservation.principal.clone(),
            role: reservation.role.clone(),
            volumes: holding.volumes().map(|it| volume_name(it).into()).collect(),
            instance: Instance {
                index,
                incarnation: state.kept_launch_count.unwrap_or(1),
                reservation: Some(reservation.labels.clone()),
                ..Instance::new(id, agent.id, Time(0), Time(0))
            },
            is_found: true,
            is_discarded: false,
            owner: volume.volume_id().is_some_and(|(_, id)| is_group_volume(id)).into(),
            origin: None,
            kind: None,
        };
        found.insert(id, retained);
    }
    found
}

/// Returns a found volume with what only its agent's record has, unless that adds nothing.
pub(crate) fn completed(found: &VolumeRecord, stored: &Record) -> Option<VolumeRecord> {
    let service = match &stored.owner {
        Owner::Instance { service, .. } => service.parse::<Path>().ok(),
        Owner::Group { .. } | Owner::Replica { .. } => None,
    };
    let completed = VolumeRecord {
        service: service.unwrap_or_else(|| found.service.clone()),
        kind: found.kind.or(stored.kind),
        origin: found.origin.clone().or_else(|| stored.origin.clone()),
        ..found.clone()
    };
    (found.is_found && completed != *found).then_some(completed)
}

/// Returns the group volume whose place a found one has taken on its agent. It was destroyed after a restored backup.
pub(crate) fn destroyed_namesake(
    state: &State,
    cluster: &statemachine::State,
    found: &VolumeRecord,
) -> Option<Uuid> {
    let name = found.volumes.first().filter(|_| found.owner == VolumeOwner::Group)?;
    let known = &find(state, &found.service, name)?.instance;
    let is_destroyed = known.agent == found.instance.agent
        && !known.awaits_restore()
        && !state.platform.backups.holds(known.reservation.as_ref()?)
        && locate(cluster, known).is_none();
    is_destroyed.then_some(known.id)
}
