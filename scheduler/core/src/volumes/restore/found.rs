//! Rebuilds the records of the volumes that the journal lacks: first from their ids, and then from their agent's records.

use std::collections::BTreeMap;

use statemachine::Time;
use statemachine::agent::Agent;
use task_preparation::volume::{Owner, Record};

use crate::model::{LastUse, Path, State, Uuid, VolumeOwner, VolumeRecord};
use crate::placement::volume_name;
use crate::stored::{identify, replica_of};
use crate::template::VolumeKind;
use crate::volumes::group::find;
use crate::volumes::holding::{Holding, locate_at};
use crate::volumes::name::{GROUP, group_volume_id, instance_of_task, split};

/// What the persistence id of one of the scheduler's volumes says.
#[derive(Debug, PartialEq, Eq)]
struct ParsedId<'a> {
    /// The service or group that it was created for.
    creator: Path,
    reservation: Uuid,
    name: &'a str,
    index: Option<u32>,
    owner: VolumeOwner,
}

fn parse(id: &str) -> Option<ParsedId<'_>> {
    let (creator, reservation, rest) = split(id)?;
    let rest = rest.strip_prefix('#')?;
    let (name, end) = rest.split_once('#').unwrap_or((rest, ""));
    let owner = if end == GROUP { VolumeOwner::Group } else { VolumeOwner::Service };
    Some(ParsedId { creator, reservation, name, index: end.parse().ok(), owner })
}

/// Returns whether a volume with this persistence id gets a record once its agent is surveyed.
pub(crate) fn is_importable(id: &str) -> bool {
    parse(id).is_some()
}

/// Returns the service, the replica and the volume's name of anonymous data that an agent has without a volume.
pub(crate) fn unclaimed_data(id: &str) -> Option<(Path, Uuid, &str)> {
    let ParsedId { creator, reservation, name, .. } = parse(id)?;
    let (service, _) = replica_of(&creator, reservation, name)?;
    (group_volume_id(&creator, reservation, name) == id).then_some((service, reservation, name))
}

/// Describes every reservation that the scheduler made on an agent, as if it belonged to no instance.
pub(crate) fn found_on(
    state: &State,
    cluster: &statemachine::State,
    agent: &Agent,
) -> BTreeMap<Uuid, VolumeRecord> {
    let mut found = BTreeMap::new();
    for volume in &agent.total {
        let named = volume.volume_id().and_then(|(_, id)| parse(id));
        let Some((parsed, reservation)) = named.zip(volume.dynamic_reservation()) else {
            continue;
        };
        let ParsedId { creator, reservation: id, index, owner, .. } = parsed;
        let holding = Holding { agent, labels: &reservation.labels };
        if reservation.labels.is_empty() || found.contains_key(&id) {
            continue;
        }
        // A volume keeps its id when a service with another name takes it up.
        let user = holding.tasks(cluster).find_map(|it| instance_of_task(&it.key.task));
        let retained = VolumeRecord {
            service: user.map_or(creator, |(service, ..)| service),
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
            owner,
            origin: None,
            kind: VolumeKind::Named,
            stated_kind: None,
            replica: None,
        };
        found.insert(id, identify(retained));
    }
    found
}

/// Returns a found volume with what only its agent's record has, unless that adds nothing.
pub(crate) fn completed(found: &VolumeRecord, stored: &Record) -> Option<VolumeRecord> {
    let service = match &stored.owner {
        Owner::Instance { service, .. } => service.parse::<Path>().ok(),
        Owner::Group { .. } | Owner::Replica { .. } => None,
    };
    let completed = identify(VolumeRecord {
        service: service.unwrap_or_else(|| found.service.clone()),
        stated_kind: found.stated_kind.or(stored.kind),
        origin: found.origin.clone().or_else(|| stored.origin.clone()),
        ..found.clone()
    });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::path;
    use crate::volumes::name::persistence_id;

    #[test]
    fn only_the_schedulers_volume_ids_are_imported() {
        let (creator, reservation) = (path("prod/db.instance-1"), Uuid::new(1, Time(2)));
        let own = |index| persistence_id(&creator, reservation, "data", index).to_string();
        for (id, index, owner) in [
            (own(None), None, VolumeOwner::Service),
            (own(Some(7)), Some(7), VolumeOwner::Service),
            (group_volume_id(&creator, reservation, "data"), None, VolumeOwner::Group),
        ] {
            let creator = creator.clone();
            let expected = ParsedId { creator, reservation, name: "data", index, owner };
            assert_eq!(parse(&id), Some(expected));
        }
        let foreign = [format!("db#data#{reservation}"), format!("db.instance-{reservation}")];
        for other in foreign.into_iter().chain([".instance-é".into()]) {
            assert_eq!(parse(&other), None, "{other}");
        }
    }
}
