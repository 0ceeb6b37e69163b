//! Renders volumes, and what exists without a definition.

use std::collections::BTreeMap;

use routes::types::{self, Undefined, WorkloadKind};
use scheduler_admission::Context;
use scheduler_core::model::Workload;
use scheduler_core::services::container_data::spare_replicas;
use scheduler_core::template::{Template, Volume};
use scheduler_core::volumes::{Listed, VolumeState, list, stray_tasks};

pub(crate) fn visible(context: Context<'_>) -> impl Iterator<Item = Listed> {
    let all = list(context.state, context.view.cluster).into_iter();
    all.filter(move |it| context.may_view_volume(it))
}

pub(crate) fn kept_containers(context: Context<'_>) -> Vec<types::KeptContainer> {
    let services = context.state.services.values().filter(|it| context.may_view_service(it));
    let all = services.flat_map(|service| {
        spare_replicas(service).map(move |(last, replica)| types::KeptContainer {
            service: service.id.to_string(),
            replica: replica.number,
            host: context.hostname(last.agent).into(),
        })
    });
    all.collect()
}

pub(crate) fn volume(context: Context<'_>, volume: &Listed) -> types::Volume {
    let id = volume.persistence_id.as_deref().filter(|_| context.may_view_role(&volume.role));
    let generations = context.state.generations.get(&volume.instance);
    let generations = generations.and_then(|all| all.get(volume.persistence_id.as_ref()?));
    types::Volume {
        name: volume.name.to_string(),
        owner: volume.owner.as_deref().map(str::to_owned),
        role: volume.role.to_string(),
        service: volume.service.to_string(),
        index: volume.index,
        instance: volume.instance.to_string(),
        agent_id: context.view.cluster.agent_text(volume.agent),
        host: context.hostname(volume.agent).into(),
        persistence_id: id.map(str::to_owned),
        size: volume.size.map(statemachine::resources::Scalar::to_f64),
        state: match volume.state {
            VolumeState::InUse => types::VolumeState::InUse,
            VolumeState::Idle => types::VolumeState::Idle,
            VolumeState::Retained => types::VolumeState::Retained,
            VolumeState::Unreachable => types::VolumeState::Unreachable,
            VolumeState::Lost => types::VolumeState::Lost,
            VolumeState::Outdated => types::VolumeState::Outdated,
            VolumeState::Destroying => types::VolumeState::Destroying,
        },
        retained: volume.is_retained,
        shared: volume.is_group,
        origin: volume
            .origin
            .clone()
            .or_else(|| volume.replica_of.as_ref().map(ToString::to_string)),
        // Compose copies this into the definitions that mount the volume, so an imported kind would restart them.
        kind: volume.stated_kind.or(volume.replica_of.as_ref().map(|_| volume.kind)),
        generation: generations.map(|it| it.newest),
        copy: scheduler_core::volumes::kept::copy_of(context.state, context.view.cluster, volume),
    }
}

/// Groups the tasks and volumes that belong to no instance or run by the name in their ids.
pub(crate) fn undefined(context: Context<'_>) -> Vec<Undefined> {
    let mut groups: BTreeMap<Option<Workload>, Undefined> = BTreeMap::new();
    if context.may_view_strays() {
        for it in stray_tasks(context.state, context.view) {
            groups.entry(it.workload).or_default().tasks.push(it.task.key.task.to_string());
        }
    }
    for it in visible(context).filter(|it| it.is_retained && it.state != VolumeState::Destroying) {
        groups.entry(Some(Workload::Service(it.service))).or_default().volumes += 1;
    }
    let named = |(workload, group): (Option<Workload>, Undefined)| match workload {
        Some(Workload::Service(id)) => {
            Undefined { id: id.to_string(), kind: WorkloadKind::Service, ..group }
        }
        Some(Workload::Job(name)) => {
            Undefined { id: name.to_string(), kind: WorkloadKind::Job, ..group }
        }
        None => group,
    };
    groups.into_iter().map(named).collect()
}

/// Warns of volumes that are only in the sandbox, which is not the working directory in an image.
pub(crate) fn warnings(template: &Template) -> Vec<String> {
    let has_image = template.containers.iter().any(|it| it.image.is_some());
    let is_unmounted = |volume: &&Volume| {
        has_image
            && !template.containers.iter().flat_map(|it| &it.mounts).any(|it| it.shows(volume))
    };
    let warning = |Volume { name, .. }: &Volume| {
        format!(
            "volume '{name}' is only at $MESOS_SANDBOX/{name}, not in the image's working directory, \
             and files elsewhere are lost at a restart; mount it at an absolute path"
        )
    };
    template.volumes.iter().filter(is_unmounted).map(warning).collect()
}

/// Warns of an instance whose agent cannot keep its container.
pub(crate) fn unkept(
    context: Context<'_>,
    service: &scheduler_core::model::Service,
) -> Option<String> {
    let mut instances = service.instances.values().take_while(|_| service.needs_replicas());
    let instance =
        instances.find(|it| !scheduler_core::services::keeps_containers(context.view, it.agent))?;
    let host = context.hostname(instance.agent);
    Some(format!(
        "agent {host} keeps no containers, so it deletes anonymous volumes with each instance"
    ))
}

/// Lists the hosts of the instances that are to be replicas, and are not yet.
pub(super) fn unkept_hosts(
    context: Context<'_>,
    service: &scheduler_core::model::Service,
) -> Vec<String> {
    let instances = service.instances.values().take_while(|_| service.needs_replicas());
    let unkept = instances.filter(|it| it.replica.is_none() && !it.is_stopped());
    let hosts: std::collections::BTreeSet<_> =
        unkept.map(|it| context.hostname(it.agent)).collect();
    hosts.into_iter().map(str::to_owned).collect()
}
