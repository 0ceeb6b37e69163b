//! Finds the reservations whose volumes an instance or a definition mounts.

use bytes::Bytes;

use super::group::{find, group_of};
use crate::model::{Instance, Place, Service, State, VolumeRecord};
use crate::template::Template;

/// Iterates over the existing group volumes of a template.
pub(crate) fn group_records<'a>(
    state: &'a State,
    template: &'a Template,
) -> impl Iterator<Item = &'a VolumeRecord> {
    let group = group_of(template);
    template.group_volumes().filter_map(move |it| Some(&**find(state, group.as_ref()?, &it.name)?))
}

/// Iterates over the reservations of an instance's own volumes, its group volumes and its anonymous ones.
pub(crate) fn mounted<'a>(
    state: &'a State,
    service: &'a Service,
    instance: &'a Instance,
) -> impl Iterator<Item = Place<'a>> {
    let anonymous = instance.replica.and_then(|it| state.retained.get(&it.id)).map(AsRef::as_ref);
    let records =
        group_records(state, &service.version_of(instance).spec.template).chain(anonymous);
    let own = instance.reservation.as_ref().map(|_| instance.place());
    own.into_iter().chain(records.map(VolumeRecord::place))
}

/// Iterates over the labels of the reservations that an instance has [`mounted`].
pub(crate) fn reservations<'a>(
    state: &'a State,
    service: &'a Service,
    instance: &'a Instance,
) -> impl Iterator<Item = &'a Bytes> {
    mounted(state, service, instance).filter_map(|it| it.labels)
}

/// Returns whether a transfer of one of an instance's volumes has begun.
pub(crate) fn is_transferred(state: &State, service: &Service, instance: &Instance) -> bool {
    let mut all = state.platform.backups.active();
    all.any(|(_, transfer)| reservations(state, service, instance).any(|it| transfer.includes(it)))
}

/// Returns whether a transfer keeps an instance from one of its volumes.
pub(crate) fn is_held(state: &State, service: &Service, instance: &Instance) -> bool {
    let backups = &state.platform.backups;
    backups.active().next().is_some()
        && reservations(state, service, instance).any(|it| backups.holds(it))
}
