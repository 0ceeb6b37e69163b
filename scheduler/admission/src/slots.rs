//! Guards what belongs to the slots of a service: the volume and the host name of each replica.

use std::collections::BTreeMap;

use container_model::{Flag, TASK_SLOT};
use scheduler_core::State;
use scheduler_core::members::host_name;
use scheduler_core::model::{Instance, Path, Scale, Spec, Uuid};
use scheduler_core::services::{Change, Definition};
use scheduler_core::template::{Container, MountSource, VolumeKind};
use scheduler_core::volumes::{Listed, VolumeState, list};
use statemachine::{AgentId, Time};

use crate::context::Context;
use crate::error::Error;

/// The definitions of the services in one group.
type Siblings<'a> = BTreeMap<&'a Path, (&'a Spec, Scale)>;

/// A Compose service's mount of a volume for each replica.
struct SlotMount<'a> {
    /// The path of its errors in a definition.
    field: String,
    path: &'a str,
    volume: &'a str,
}

/// Rejects replicas that would start empty beside their data, and a service with the host name of a member.
/// A rollback only restores what was admitted before.
pub fn check(context: Context<'_>, change: &Change) -> Result<(), Error> {
    if change.undoes.is_some() {
        return Ok(());
    }
    for (index, service) in change.services.iter().enumerate() {
        check_volumes(context, index, service)?;
    }
    check_host_names(context.state, change)
}

/// Lists the mounts of a Compose service's own volumes. An anchor has no data.
fn slot_mounts(spec: &Spec) -> Vec<SlotMount<'_>> {
    let mut found = Vec::new();
    let containers = spec.template.containers.iter().filter(|_| spec.is_compose());
    for (number, container) in containers.enumerate() {
        for (position, mount) in container.mounts.iter().enumerate() {
            if let MountSource::Volume(volume) = &mount.source
                && volume != VolumeKind::ANCHOR_PREFIX
            {
                let field = format!("template/containers({number})/mounts({position})");
                found.push(SlotMount { field, path: &mount.path, volume });
            }
        }
    }
    found
}

fn check_volumes(context: Context<'_>, index: usize, service: &Definition) -> Result<(), Error> {
    let (id, deployed) = (&service.id, context.state.service(&service.id));
    let earlier = deployed.map(|own| &*own.current.spec);
    let mut new = slot_mounts(&service.spec);
    new.retain(|mount| {
        earlier.is_none_or(|spec| spec.needs.volumes.iter().all(|old| *old.name != *mount.volume))
    });
    let Some(project) = id.parent().filter(|_| !new.is_empty()) else { return Ok(()) };
    let mut existing = list(context.state, context.view.cluster);
    existing.retain(|old| {
        let is_near = if old.is_group {
            old.service == project
        } else {
            old.service.parent().as_ref() == Some(&project)
        };
        is_near && old.state != VolumeState::Destroying && context.may_view_volume(old)
    });
    let has_plain_instances = deployed
        .is_some_and(|own| !own.instances.is_empty() && !own.current.spec.needs.is_stateful());
    for SlotMount { field, path, volume } in new {
        let replaced = earlier.and_then(|spec| group_volume_at(spec, path));
        let has_data =
            |old: &&Listed| *old.name == *volume || old.is_group && replaced == Some(&*old.name);
        let is_taken_up = existing.iter().any(|old| old.service == *id && *old.name == *volume);
        let cause = match existing.iter().find(has_data).filter(|_| !is_taken_up) {
            Some(old) if old.is_group => describe_shared(id, old),
            Some(old) => describe_renamed(context.state, id, old),
            None if has_plain_instances => format!(
                "{id} has instances, which cannot get a volume each; run `mesolith compose down {}` first",
                name_of(id)
            ),
            None => continue,
        };
        return Err(Error::invalid(format!("/services({index})/{field}"), cause));
    }
    Ok(())
}

/// Returns the name of the group volume that a definition mounts at a path.
fn group_volume_at<'a>(spec: &'a Spec, path: &str) -> Option<&'a str> {
    let mut mounts = spec.template.containers.iter().flat_map(|container| &container.mounts);
    let MountSource::Group(volume) = &mounts.find(|mount| mount.path == path)?.source else {
        return None;
    };
    Some(&volume.name)
}

/// Describes how the data of a single store gets into the first member of a set.
fn describe_shared(id: &Path, Listed { service: project, name: volume, .. }: &Listed) -> String {
    format!(
        "the replicas of {id} would start empty, because the data is in the project's volume '{volume}'; remove its service with \
         `mesolith compose down`, run `mesolith service export-volume {project} data.tar --volume {volume}` and \
         `mesolith service wipe {project} {volume}`, deploy one replica, stop it, and run \
         `mesolith service import-volume {id} data.tar --replace`"
    )
}

/// Describes how a renamed service takes up the volumes of its former name.
fn describe_renamed(
    state: &State,
    id: &Path,
    Listed { service: former, name: volume, .. }: &Listed,
) -> String {
    let removal = state
        .service(former)
        .map_or_default(|_| format!("`mesolith service remove {former}` and "));
    format!(
        "the replicas of {id} would start empty, because the volumes '{volume}' belong to {former}; to keep the data, run \
         {removal}`mesolith service move-volumes {former} {id}` first, or else give the volume another key"
    )
}

fn name_of(id: &Path) -> &str {
    id.segments().next_back().unwrap_or_default()
}

/// A name resolves to a service before it resolves to a member. Services that share one already keep it.
fn check_host_names(state: &State, change: &Change) -> Result<(), Error> {
    let mut groups = BTreeMap::<Path, Vec<&Definition>>::new();
    for service in &change.services {
        let group =
            service.id.parent().filter(|_| service.spec.template.network.cluster().is_some());
        if let Some(group) = group {
            groups.entry(group).or_default().push(service);
        }
    }
    for (group, defined) in groups {
        let deployed =
            state.services_in(&group).filter(|own| own.id.parent().as_ref() == Some(&group));
        let before: Siblings<'_> =
            deployed.map(|own| (&own.id, (&*own.current.spec, own.current.scale))).collect();
        let mut after = before.clone();
        after.retain(|id, _| !change.deleted.contains(id) && !change.dropped.contains(id));
        after.extend(defined.into_iter().map(|own| (&own.id, (&*own.spec, own.scale))));
        let known = clashes(&before);
        if let Some((name, owner, set)) = clashes(&after).into_iter().find(|it| !known.contains(it))
        {
            let position = |id: &Path| change.services.iter().position(|own| own.id == *id);
            let index = position(&owner).or_else(|| position(&set)).unwrap_or_default();
            let cause = format!(
                "the name '{name}' of {owner} is the host name of a member of {set}; choose another name, or another `hostname`"
            );
            return Err(Error::invalid(format!("/services({index})/id"), cause));
        }
    }
    Ok(())
}

/// Lists each host name of a member that is a name or an alias of another service, with that service and the member's.
fn clashes(siblings: &Siblings<'_>) -> Vec<(String, Path, Path)> {
    let sets: Vec<_> = siblings.iter().filter(|(_, (spec, _))| has_slot_names(spec)).collect();
    if sets.is_empty() {
        return Vec::new();
    }
    let mut owners = BTreeMap::<String, &Path>::new();
    for (&id, &(spec, _)) in siblings {
        let Some(network) = spec.template.network.cluster() else { continue };
        let names = network.aliases.iter().map(String::as_str).chain([name_of(id)]);
        owners.extend(names.map(|name| (name.to_ascii_lowercase(), id)));
    }
    let mut member = Instance::new(Uuid::new(0, Time(0)), AgentId(0), Time(0), Time(0));
    let mut found = Vec::new();
    for (&id, &(spec, scale)) in sets {
        let Scale::Count(count) = scale else { continue };
        for index in 0..count {
            member.index = Some(index);
            if let Some(name) = host_name(id, spec, &member)
                && let Some(&owner) = owners.get(&name).filter(|owner| **owner != id)
            {
                found.push((name, owner.clone(), id.clone()));
            }
        }
    }
    found
}

/// Returns whether a definition on the cluster network asks for a host name or a volume for each slot.
fn has_slot_names(spec: &Spec) -> bool {
    let mut parameters = spec.template.containers.iter().flat_map(Container::parameters);
    spec.template.network.cluster().is_some()
        && (!slot_mounts(spec).is_empty()
            || parameters.any(|given| {
                given.flag() == Some(Flag::Hostname) && given.spelling().1.contains(TASK_SLOT)
            }))
}
