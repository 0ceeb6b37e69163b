//! Rebuilds the records of the volumes that the journal lacks: first from their ids, and then from their agent's records.

use std::collections::BTreeMap;

use statemachine::Time;
use statemachine::agent::Agent;
use task_preparation::volume::{Owner, Record};

use crate::model::{LastUse, Path, State, Uuid, VolumeOwner, VolumeRecord};
use crate::placement::volume_name;
use crate::volumes::group::find;
use crate::volumes::holding::{Holding, locate_at};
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
        let is_group = volume.volume_id().is_some_and(|(_, id)| is_group_volume(id));
        let retained = VolumeRecord {
            service: user.map_or(created_by, |(service, ..)| service),
            principal: reservation.principal.clone(),
            role: reservation.role.clone(),
            volumes: holding.volumes().map(|it| volume_name(it).into()).collect(),
            id,
            index,
            agent: agent.id,
            labels: Some(reservation.labels.clone()),
            home: None,
            since: Time(0),
            last_use: LastUse::counted(state.kept_launch_count.unwrap_or(1)),
            is_found: true,
            is_discarded: false,
            owner: if is_group { VolumeOwner::Group } else { VolumeOwner::Service },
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
    let known = find(state, &found.service, name)?.place();
    let is_destroyed = known.agent == found.agent
        && !known.awaits_restore()
        && !state.platform.backups.holds(known.labels?)
        && locate_at(cluster, known).is_none();
    is_destroyed.then_some(known.id)
}
