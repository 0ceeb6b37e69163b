//! The rule that a second instance of a service writes to a group volume or a host path only if its mount is `shared`.

use std::path::Path;

use container_model::TASK_SLOT;
use scheduler_core::State;
use scheduler_core::model::{Operator, Scale, Service, Spec, Version};
use scheduler_core::services::{Change, Definition};
use scheduler_core::template::{
    Backing, Container, GroupVolume, Mount, MountSource, Rule, Template, VolumeKind, is_system_path,
};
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

/// Returns whether a path of a host or a container is meant for many writers: it has logs, temporary files or a socket.
fn is_for_many(path: &Path) -> bool {
    path.starts_with("/var/log")
        || path == Path::new("/tmp")
        || path.starts_with("/tmp/.X11-unix")
        || path.extension().is_some_and(|it| it == "sock")
}

/// Iterates over the host paths in which a container can keep data, and which it does not share.
fn unshared_paths(container: &Container) -> impl Iterator<Item = &str> {
    container.mount_points().filter_map(|point| {
        let Backing::HostPath(path) = point.backing else { return None };
        let has_data =
            !(is_system_path(path) || is_for_many(Path::new(path)) || is_for_many(point.path));
        let is_shared = container.shared_paths.iter().any(|it| Path::new(it) == Path::new(path));
        (has_data && !is_shared && !point.is_read_only).then_some(path)
    })
}

/// Returns whether constraints allow only one instance on each host, which then has that host's paths to itself.
fn is_one_per_host(constraints: &[Rule]) -> bool {
    constraints.iter().any(|rule| {
        rule.operator == "UNIQUE"
            || rule.operator == "MAX_PER" && rule.value.as_deref() == Some("1")
    })
}

/// Returns whether two instances of a definition can run on one host.
fn can_meet(spec: &Spec, scale: Scale) -> bool {
    let is_unique = spec.needs.constraints.iter().any(|it| it.operator == Operator::MaxPer(1));
    scale != Scale::PerAgent && peak(spec, scale) > 1 && !is_unique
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

/// Returns the latest version of a service that had instances.
fn last_running(service: &Service) -> Option<&Version> {
    let mut versions = std::iter::once(&service.current).chain(service.versions.values().rev());
    versions.find(|version| version.scale != Scale::Count(0)).map(AsRef::as_ref)
}

/// Returns whether several instances wrote to a volume when the service last had any.
fn has_several_writers(service: &Service, name: &str) -> bool {
    last_running(service).is_some_and(|version| {
        peak(&version.spec, version.scale) > 1
            && version.spec.template.written_volumes().any(|volume| volume.name == name)
    })
}

/// Returns whether a definition has at most one instance.
fn is_single(given: &ServiceDefinition, own: Option<&Service>) -> bool {
    let deployed = own.and_then(|service| match service.current.scale {
        Scale::Count(count) => Some(count),
        Scale::PerAgent => None,
    });
    given.instances.or(deployed).unwrap_or(1) <= 1
        && !given.per_agent
        && !given.lifecycle.step
        && given.lifecycle.autoscale.is_none()
}

/// Has an update stop the only writer of a host path first, unless its definition chooses the order.
pub(crate) fn stop_only_writer_first(given: &mut ServiceDefinition, own: Option<&Service>) {
    let is_writer = given.template.containers.iter().flat_map(unshared_paths).next().is_some();
    let is_chosen = given.update.minimum_healthy.is_some()
        || given.update.maximum_surge.is_some()
        || given.update.canaries > 0;
    if is_writer
        && !is_chosen
        && is_single(given, own)
        && !is_one_per_host(&given.placement.constraints)
    {
        (given.update.minimum_healthy, given.update.maximum_surge) = (Some(0.0), Some(0.0));
    }
}

/// Makes the only instance of a service the exclusive writer of each volume that it does not share, so that neither an update
/// nor a replacement overlaps it. A mount that is deployed without either setting stays as it is.
pub(crate) fn complete(context: Context<'_>, given: &mut ServiceDefinition, own: Option<&Service>) {
    let is_single = is_single(given, own);
    if !is_enforced(context) {
        given.template.containers.iter_mut().for_each(|it| it.shared_paths.clear());
    }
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
    definitions.try_for_each(|(index, service)| {
        check_volumes(context.state, index, service)?;
        check_host_paths(context.state, index, service)
    })
}

fn check_volumes(state: &State, index: usize, service: &Definition) -> Result<(), Error> {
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
            let is_named = volume.kind.is_none_or(|kind| kind == VolumeKind::Named);
            let own = if spec.is_compose() && is_named {
                format!(
                    "declare it with `name: \"{}-{TASK_SLOT}\"` to give each its own, ",
                    volume.name
                )
            } else {
                String::new()
            };
            let cause = format!(
                "several instances of {id} would write to the volume '{}', which corrupts a database; {own}run one instance, \
                 mount it read-only, or set `{remedy}` on the mount if the program allows several writers",
                volume.name
            );
            return Err(Error::invalid(path, cause));
        }
    }
    Ok(())
}

/// Marathon's format cannot say that a path is shared, and its apps expect that every path is.
fn check_host_paths(state: &State, index: usize, service: &Definition) -> Result<(), Error> {
    let Definition { id, spec, scale, .. } = service;
    if !spec.definition.is_empty() || !can_meet(spec, *scale) {
        return Ok(());
    }
    let earlier = state.services.get(id).and_then(|own| last_running(own));
    let earlier = earlier.filter(|version| can_meet(&version.spec, version.scale));
    let is_new = |path: &&str| {
        earlier.is_none_or(|it| it.spec.template.written_host_paths().all(|own| own != *path))
    };
    for (number, container) in spec.template.containers.iter().enumerate() {
        let Some(path) = unshared_paths(container).find(is_new) else { continue };
        let is_it = |mount: &Mount| matches!(&mount.source, MountSource::Host(own) if own == path);
        let mount =
            container.mounts.iter().position(is_it).map_or_default(|it| format!("/mounts({it})"));
        let remedy = if spec.is_compose() {
            "set `x-mesolith: {shared: host}` on the mount"
        } else {
            "add `:shared` to --mount, or the path to `sharedPaths`,"
        };
        let cause = format!(
            "several instances of {id} could write to {path} on one host, which corrupts a database; run one instance per host, \
             mount it read-only, or {remedy} if the program allows several writers"
        );
        return Err(Error::invalid(
            format!("/services({index})/template/containers({number}){mount}"),
            cause,
        ));
    }
    Ok(())
}
