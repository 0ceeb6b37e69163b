//! The route that starts an isolated copy of a project on one of its backups or kept copies.

use backup::api::Selection;
use platform_state::backups::Transfer;
use routes::types::CopyProject;
use scheduler_admission::definition::ServiceDefinition;
use scheduler_admission::permissions::check_change_path;
use scheduler_admission::{Context, Error, Intent, Reader, Request, Source, StatedOrigin};
use scheduler_core::model::Path;
use scheduler_core::model::operations::{CopyStage, ProjectCopy, Work};
use scheduler_core::template::{MountSource, Network, VolumeKind};
use scheduler_core::volumes::kept::Kept;
use scheduler_core::volumes::trials::plan_duplication;
use scheduler_core::volumes::units::units;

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
    let kept =
        snapshot.as_deref().and_then(|id| plan_kept(context, request, &from, id)).transpose()?;
    reader.origin = StatedOrigin::Compose;
    for service in context.state.project_services(&from) {
        let (id, current) = (&service.id, &service.current);
        let original = ServiceDefinition::of(id, &current.spec, current.scale);
        let mut isolated = isolate(original, (from.as_str(), to.as_str()))
            .map_err(|cause| Error::Conflict(format!("{id} cannot be isolated: {cause}")))?;
        place(context, &mut isolated, kept.as_deref().unwrap_or_default());
        let locate = |field: &str| format!("{id}/{field}");
        copy.services
            .extend(reader.service(isolated, Source { document: Vec::new(), locate: &locate }));
    }
    let selection = Selection { at_ms, snapshot, ..Selection::default() };
    let (restores, skipped) = match kept {
        Some(transfers) => (transfers, Vec::new()),
        None => restores::plan(context, from.as_str(), &selection)?,
    };
    (copy.restores, copy.skipped) = (restores, skipped.into_iter().map(Into::into).collect());
    Ok(operations::submit(request, Work::Copy(Box::new(copy))))
}

/// Plans the transfers from a kept copy, if the project has one with this id.
fn plan_kept(
    context: Context<'_>,
    request: &Request,
    project: &Path,
    id: &str,
) -> Option<Result<Vec<Transfer>, Error>> {
    let (state, since) = (context.state, restores::earliest(context, project.as_str()));
    let all = units(state, context.view.cluster);
    let is_own =
        |copy: &&Kept| copy.at >= since && *copy.describe(state, &all).0 == *project.as_str();
    let own: Vec<&Kept> = request.kept_copies.iter().filter(is_own).collect();
    let named = own.iter().find(|copy| copy.is_named(id))?;
    Some(plan_duplication((state, context.view), &all, named, &own).map_err(Error::Conflict))
}

/// Has each volume of a definition created on the host of the kept copy that fills it.
fn place(context: Context<'_>, service: &mut ServiceDefinition, transfers: &[Transfer]) {
    for mount in service.template.containers.iter_mut().flat_map(|it| &mut it.mounts) {
        let MountSource::Group(volume) = &mut mount.source else { continue };
        let own =
            transfers.iter().find(|it| it.volumes.iter().any(|(it, _)| *it.name == *volume.name));
        if let Some(agent) = own.and_then(|transfer| transfer.phase.target()) {
            volume.host = Some(context.hostname(agent).into());
        }
    }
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
