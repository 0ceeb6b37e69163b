//! The route that starts an isolated copy of a project on one of its backups.

use backup::api::Selection;
use routes::types::CopyProject;
use scheduler_admission::definition::ServiceDefinition;
use scheduler_admission::permissions::check_change_path;
use scheduler_admission::{Error, Intent, Reader, Request, Source, StatedOrigin};
use scheduler_core::model::operations::{CopyStage, ProjectCopy, Work};
use scheduler_core::template::{MountSource, Network, VolumeKind};

use super::projects::group;
use super::{Route, operations, restores};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::change(routes::COPY_PROJECT, copy)]
}

fn copy(
    reader: &mut Reader<'_>,
    request: &Request,
    id: &str,
    CopyProject { into, at_ms, snapshot }: CopyProject,
) -> Result<Intent, Error> {
    let (context, from, to) = (reader.context, group(id)?, group(&into)?);
    for project in [&from, &to] {
        check_change_path(context.permissions, project.as_str()).map_err(Error::Forbidden)?;
    }
    let mut copy = ProjectCopy {
        from: from.clone(),
        to: to.clone(),
        services: Vec::new(),
        restores: Vec::new(),
        skipped: Vec::new(),
        stage: CopyStage::Starting,
    };
    copy.check_unused(context.state)?;
    if context.state.project_services(&from).next().is_none() {
        return Err(Error::Conflict(format!("{from} has no services to copy")));
    }
    reader.origin = StatedOrigin::Compose;
    for service in context.state.project_services(&from) {
        let (id, current) = (&service.id, &service.current);
        let original = ServiceDefinition::of(id, &current.spec, current.scale);
        let isolated = isolate(original, (from.as_str(), to.as_str()))
            .map_err(|cause| Error::Conflict(format!("{id} cannot be isolated: {cause}")))?;
        let locate = |field: &str| format!("{id}/{field}");
        copy.services
            .extend(reader.service(isolated, Source { document: Vec::new(), locate: &locate }));
    }
    let selection = Selection { at_ms, snapshot, ..Selection::default() };
    let (restores, skipped) = restores::plan(context, from.as_str(), &selection)?;
    (copy.restores, copy.skipped) = (restores, skipped.into_iter().map(Into::into).collect());
    Ok(operations::submit(request, Work::Copy(Box::new(copy))))
}

/// Moves a definition from one group to another, and removes all that connects it to anything outside that group.
fn isolate(
    mut service: ServiceDefinition,
    (from, to): (&str, &str),
) -> Result<ServiceDefinition, String> {
    let rename = |id: &str| Some(format!("{to}/{}", id.strip_prefix(from)?.strip_prefix('/')?));
    service.id = rename(&service.id).ok_or("it is not in the project")?;
    service.dependencies = service.dependencies.iter().filter_map(|it| rename(it)).collect();
    (service.lifecycle.autoscale, service.lifecycle.homes) = (None, None);
    service.lifecycle.failover = None;
    service.template.routes.clear();
    match &mut service.template.network {
        Network::Cluster(network) => {
            let admits = |allowed: &&String| {
                format!("{to}/").starts_with(&format!("{}/", allowed.trim_end_matches('/')))
            };
            if let Some(allowed) = network.allow.iter().find(admits) {
                return Err(format!(
                    "the original allows connections from {allowed}, which includes the copy; narrow its `allow`"
                ));
            }
            (network.allow, network.shared, network.published) =
                (Vec::new(), Vec::new(), Vec::new());
            // A sidecar has the network of its owner.
            if network.joins.is_none() {
                (network.private, network.internal) = (true, true);
            }
        }
        Network::Named(networks) if networks.iter().all(|it| it.name == "none") => {}
        _ => return Err("it is not on the cluster network".into()),
    }
    // The original may have had its writers before its mounts had to say so.
    let has_several = service.instances.is_some_and(|count| count > 1);
    for container in &mut service.template.containers {
        // The original's backups have this data.
        container.labels.insert(scheduler_core::volumes::units::LABEL.into(), "off".into());
        container.ports.iter_mut().for_each(|port| (port.host, port.service) = (None, None));
        for mount in &mut container.mounts {
            match &mut mount.source {
                MountSource::Group(volume) if volume.kind == Some(VolumeKind::HostPath) => {
                    return Err("its backups have a host path, which the copy would share with the original".into());
                }
                MountSource::Group(volume) => {
                    to.clone_into(&mut volume.group);
                    volume.shared |= has_several && !mount.read_only;
                }
                MountSource::Host(path) if path.starts_with('/') && !mount.read_only => {
                    return Err(format!("it would write to the host's {path}, like the original"));
                }
                MountSource::External(volume) if !mount.read_only => {
                    return Err(format!(
                        "it would write to the volume {}, like the original",
                        volume.name
                    ));
                }
                _ => {}
            }
        }
    }
    Ok(service)
}
