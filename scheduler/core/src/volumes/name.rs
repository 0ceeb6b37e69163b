//! The ids of volumes and tasks, which are all that identifies them after a restore.

use std::sync::Arc;

use crate::model::{Path, Uuid, VolumeOwner, VolumeRecord};

const INSTANCE: &str = ".instance-";
/// Takes the place of the index in the id of a group volume.
const GROUP: &str = "group";
const UUID_BYTES: usize = 36;

/// Formats the id of a volume, such as `prod_db.instance-<uuid>#data#0`. The index is optional.
pub(super) fn persistence_id(
    service: &Path,
    instance: Uuid,
    name: &str,
    index: Option<u32>,
) -> Arc<str> {
    let index = index.map_or_default(|it| format!("#{it}"));
    format!("{}{instance}#{name}{index}", service.task_prefix()).into()
}

/// Formats the id of one of a record's volumes. That of a group is like `shop.instance-<uuid>#data#group`.
pub(crate) fn volume_id(record: &VolumeRecord, name: &str) -> Arc<str> {
    let id = persistence_id(&record.service, record.id, name, record.index);
    if record.owner == VolumeOwner::Group { format!("{id}#{GROUP}").into() } else { id }
}

/// Formats the id that a group volume will have.
pub(super) fn group_volume_id(group: &Path, record: Uuid, name: &str) -> String {
    format!("{}#{GROUP}", persistence_id(group, record, name, None))
}

/// Returns whether an id of the scheduler is that of a group volume.
pub(super) fn is_group_volume(id: &str) -> bool {
    id.split('#').nth(2) == Some(GROUP)
}

/// Parses the output of [`persistence_id`] into the service, the instance and the index.
pub(super) fn instance_of_volume(id: &str) -> Option<(Path, Uuid, Option<u32>)> {
    let (service, instance, rest) = split(id)?;
    let index = rest.strip_prefix('#')?.split_once('#').and_then(|(_, it)| it.parse().ok());
    Some((service, instance, index))
}

/// Returns the service or group that a volume was created for.
pub(crate) fn named_owner(id: &str) -> Option<Path> {
    instance_of_volume(id).map(|it| it.0)
}

/// Parses a task id into the service, the instance, the container's name and the incarnation.
pub(crate) fn instance_of_task(id: &str) -> Option<(Path, Uuid, &str, u32)> {
    let (service, instance, rest) = split(id)?;
    let (name, incarnation) = rest.strip_prefix('.')?.rsplit_once('.')?;
    Some((service, instance, name, incarnation.parse().ok()?))
}

fn split(id: &str) -> Option<(Path, Uuid, &str)> {
    id.rmatch_indices(INSTANCE).find_map(|(at, _)| {
        let (instance, rest) = id[at + INSTANCE.len()..].split_at_checked(UUID_BYTES)?;
        Some((id[..at].replace('_', "/").parse().ok()?, Uuid::parse(instance)?, rest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::path;

    #[test]
    fn only_the_schedulers_volume_ids_are_recognized() {
        let (service, uuid) = (path("prod/db.instance-1"), Uuid::new(1, statemachine::Time(2)));
        for index in [None, Some(7)] {
            let id = persistence_id(&service, uuid, "data", index);
            assert_eq!(instance_of_volume(&id), Some((service.clone(), uuid, index)));
        }
        for other in
            [format!("db#data#{uuid}"), format!("db.instance-{uuid}"), ".instance-é".into()]
        {
            assert_eq!(instance_of_volume(&other), None, "{other}");
        }
    }
}
