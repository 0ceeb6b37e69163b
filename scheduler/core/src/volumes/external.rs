//! Keeps two services from writing to one exclusive external volume.

use crate::model::{Scale, Service, Spec, State};
use crate::template::{ExternalVolume, MountSource};

/// Iterates over the external volumes that only one instance at a time may use.
pub(super) fn exclusive(spec: &Spec) -> impl Iterator<Item = &ExternalVolume> {
    let mounts = spec.template.containers.iter().flat_map(|it| &it.mounts);
    mounts.filter_map(|it| match &it.source {
        MountSource::External(volume) if !volume.shared => Some(volume),
        _ => None,
    })
}

/// Returns whether another service has an instance on one of `spec`'s exclusive volumes, or gets the volume first. Of
/// two services without instances, that is the one with the lower id.
pub(crate) fn is_taken(state: &State, service: &Service, spec: &Spec) -> bool {
    if exclusive(spec).next().is_none() {
        return false;
    }
    let is_own = |other: &ExternalVolume| {
        exclusive(spec).any(|it| (&it.name, &it.driver) == (&other.name, &other.driver))
    };
    let shares = |other: &Spec| other.is_exclusive && exclusive(other).any(is_own);
    state.services.values().filter(|it| it.id != service.id).any(|other| {
        let mut running = other.instances.values().filter(|it| !it.is_stopped());
        let mut versions = other.target().into_iter().chain([&other.current]);
        running.any(|it| shares(&other.version_of(it).spec))
            || other.id < service.id
                && !other.is_removed
                && versions.any(|it| it.scale != Scale::Count(0) && shares(&it.spec))
    })
}
