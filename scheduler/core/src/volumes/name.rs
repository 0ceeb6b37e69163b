//! The ids of volumes and tasks. A restore imports a volume that has no record from its id.

use std::sync::Arc;

use crate::model::{Path, Uuid, VolumeOwner, VolumeRecord};

const INSTANCE: &str = ".instance-";
/// Takes the place of the index in the id of a group volume.
pub(super) const GROUP: &str = "group";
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

/// Parses a task id into the service, the instance, the container's name and the incarnation.
pub(crate) fn instance_of_task(id: &str) -> Option<(Path, Uuid, &str, u32)> {
    let (service, instance, rest) = split(id)?;
    let (name, incarnation) = rest.strip_prefix('.')?.rsplit_once('.')?;
    Some((service, instance, name, incarnation.parse().ok()?))
}

/// Splits the id of a task or a volume into the service, the instance and the rest.
pub(super) fn split(id: &str) -> Option<(Path, Uuid, &str)> {
    id.rmatch_indices(INSTANCE).find_map(|(at, _)| {
        let (instance, rest) = id[at + INSTANCE.len()..].split_at_checked(UUID_BYTES)?;
        Some((id[..at].replace('_', "/").parse().ok()?, Uuid::parse(instance)?, rest))
    })
}
