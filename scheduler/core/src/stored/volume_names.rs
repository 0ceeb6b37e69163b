//! Imports from a volume's name what its stored record, or its entry in a backup, does not state.

use platform_state::backups::Volume;
use task_preparation::replica::ANONYMOUS_SUFFIX;

use crate::model::{Path, Uuid, VolumeOwner, VolumeRecord};
use crate::template::VolumeKind;

/// Completes the record of a group volume with its kind and its replica.
pub(crate) fn identify(mut record: VolumeRecord) -> VolumeRecord {
    if let (VolumeOwner::Group, Some(name)) = (record.owner, record.volumes.first()) {
        let implied = || VolumeKind::of_unrecorded(name, record.origin.as_deref());
        record.kind = record.stated_kind.unwrap_or_else(implied);
        record.replica = replica_of(&record.service, record.id, name);
    }
    record
}

/// Reverses [`Replica::volume_name`](crate::model::Replica::volume_name) into the service and the number.
pub(crate) fn replica_of(group: &Path, id: Uuid, name: &str) -> Option<(Path, u32)> {
    let (rest, start) = split_anonymous(name)?;
    let (service, number) =
        rest.rsplit_once('-').filter(|_| id.to_string().get(..8) == Some(start))?;
    Some((group.join(service).ok()?, number.parse().ok()?))
}

/// Returns whether a saved volume has the place of the volume with this name, although another replica may have had it.
pub(crate) fn is_saved_as(saved: &Volume, name: &str) -> bool {
    let stem = |name| split_anonymous(name).map(|(stem, _)| stem);
    *saved.name == *name
        || !saved.owner.is_empty() && stem(name).is_some_and(|it| Some(it) == stem(&saved.name))
}

/// Returns whether a saved volume is the anchor of a group.
pub(crate) fn is_saved_anchor(saved: &Volume) -> bool {
    !saved.owner.is_empty() && VolumeKind::of_unrecorded(&saved.name, None) == VolumeKind::Anchor
}

/// Splits the start of the replica's id from the name of an anonymous volume.
fn split_anonymous(name: &str) -> Option<(&str, &str)> {
    name.strip_suffix(ANONYMOUS_SUFFIX)?.rsplit_once('-')
}
