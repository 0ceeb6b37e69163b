//! The rule that a second instance of a service writes to a group volume only if its mount is `shared`.

use scheduler_core::State;
use scheduler_core::model::{Scale, Service, Spec};
use scheduler_core::services::{Change, Definition};
use scheduler_core::template::{GroupVolume, Mount, MountSource, Template};
use statemachine::cluster::FeatureLevel;

use crate::context::Context;
use crate::definition::ServiceDefinition;
use crate::error::Error;

/// Returns whether every master stores `shared`. Until then, a volume can gain writers without it.
fn is_enforced(context: Context<'_>) -> bool {
    context.view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
}

/// Returns the group volume that a mount writes to, unless the mount is `shared`.
fn unshared(mount: &Mount) -> Option<&GroupVolume> {
    let MountSource::Group(volume) = &mount.source else { return None };
    (!mount.read_only && !volume.shared).then_some(&**volume)
}

/// Returns whether a template lets several instances write to a volume without saying so.
fn is_implied(template: &Template, name: &str) -> bool {
    let mounts = template.containers.iter().flat_map(|container| &container.mounts);
    mounts.filter_map(unshared).any(|volume| volume.name == name && !volume.exclusive)
}

/// Returns the highest number of instances of a definition.
fn peak(spec: &Spec, scale: Scale) -> u32 {
    match (scale, &spec.lifecycle.autoscale) {
        (Scale::Count(0), _) => 0,
        (Scale::Count(count), range) => range.as_ref().map_or(count, |it| it.max.max(count)),
        (Scale::PerAgent, _) => u32::MAX,
    }
}

/// Returns whether several instances wrote to a volume when the service last had any.
fn has_several_writers(service: &Service, name: &str) -> bool {
    let mut versions = std::iter::once(&service.current).chain(service.versions.values().rev());
    versions.find(|version| version.scale != Scale::Count(0)).is_some_and(|version| {
        peak(&version.spec, version.scale) > 1
            && version.spec.template.written_volumes().any(|volume| volume.name == name)
    })
}

/// Makes the only instance of a service the exclusive writer of each volume that it does not share, so that neither an update
/// nor a replacement overlaps it. A mount that is deployed without either setting stays as it is.
pub(crate) fn complete(context: Context<'_>, given: &mut ServiceDefinition, own: Option<&Service>) {
    let deployed = own.and_then(|service| match service.current.scale {
        Scale::Count(count) => Some(count),
        Scale::PerAgent => None,
    });
    let is_single = given.instances.or(deployed).unwrap_or(1) <= 1
        && !given.per_agent
        && !given.lifecycle.step
        && given.lifecycle.autoscale.is_none();
    for mount in given.template.containers.iter_mut().flat_map(|container| &mut container.mounts) {
        let MountSource::Group(volume) = &mut mount.source else { continue };
        if !is_enforced(context) {
            volume.shared = false;
        } else if is_single && !mount.read_only && !volume.shared {
            volume.exclusive |=
                own.is_none_or(|service| !is_implied(&service.current.spec.template, &volume.name));
        }
    }
}

/// Rejects a definition that gives a volume a second writing instance. A rollback only restores what was admitted before.
pub fn check(context: Context<'_>, change: &Change) -> Result<(), Error> {
    if !is_enforced(context) || change.undoes.is_some() {
        return Ok(());
    }
    let mut definitions = change.services.iter().enumerate();
    definitions.try_for_each(|(index, service)| check_service(context.state, index, service))
}

fn check_service(state: &State, index: usize, service: &Definition) -> Result<(), Error> {
    let Definition { id, spec, scale, .. } = service;
    if peak(spec, *scale) <= 1 {
        return Ok(());
    }
    let is_new = |volume: &&GroupVolume| {
        state.services.get(id).is_none_or(|own| !has_several_writers(own, &volume.name))
    };
    for (number, container) in spec.template.containers.iter().enumerate() {
        for (position, mount) in container.mounts.iter().enumerate() {
            let Some(volume) = unshared(mount).filter(is_new) else { continue };
            let path =
                format!("/services({index})/template/containers({number})/mounts({position})");
            let remedy =
                if spec.is_compose() { "x-mesolith: {shared: true}" } else { "shared: true" };
            let cause = format!(
                "several instances of {id} would write to the volume '{}', which corrupts a database; run one instance, mount it \
                 read-only, or set `{remedy}` on the mount if the program allows several writers",
                volume.name
            );
            return Err(Error::invalid(path, cause));
        }
    }
    Ok(())
}
