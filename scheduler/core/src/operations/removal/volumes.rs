//! Selects the volumes that a removal destroys, and finds those that are in use again.

use std::collections::BTreeSet;

use super::select::{Selection, Visibility, Volumes};
use crate::host::View;
use crate::model::operations::{Effect, Keeping, NamedVolume, Removal};
use crate::model::releases::{Release, Stage};
use crate::model::{Outcome, Path, Service, Spec, State, VolumeOwner, VolumeRecord};
use crate::services::{Rejection, volume_owner};
use crate::template::VolumeKind;
use crate::volumes::group::is_wanted;
use crate::volumes::kept::copy_of;
use crate::volumes::{Listed, VolumeState, list};

/// Adds the destroyed and the kept volumes to a removal whose workloads are selected. Returns the former.
pub(super) fn select(
    (state, view): (&State, View<'_>),
    selection: &Selection,
    visible: &dyn Visibility,
    removal: &mut Removal,
) -> Result<Vec<Listed>, Rejection> {
    let (after, project) = (super::withdrawn(state, view, removal)?, removal.project.clone());
    let (shared, mut others): (Vec<_>, Vec<_>) = list(&after, view.cluster)
        .into_iter()
        .filter(|it| it.state != VolumeState::Destroying && visible.volume(it))
        .partition(|it| it.is_group);
    let mut shared: Vec<_> = shared.into_iter().filter(|it| it.service == project).collect();
    others.retain(|it| it.service.parent().as_ref() == Some(&project));
    shared.sort_by(|one, other| one.name.cmp(&other.name));
    let (purges, mut destroyed) = (removal.deletions.project, Vec::new());
    let mounted = mounted_names(state, removal);
    for volume in &shared {
        let is_own = mounted.contains(&*volume.name)
            || volume.replica_of.as_ref().is_some_and(|service| removal.services.contains(service));
        if is_partial(selection) && !is_own {
            continue;
        }
        let is_used = after.retained.get(&volume.instance).is_some_and(|it| is_used(&after, it));
        let cause = match (is_used, purges) {
            (true, _) => Some(Keeping::Mounted),
            (false, true) => None,
            (false, false) => keeping(view, &selection.volumes, &shared, volume),
        };
        match cause {
            Some(cause) => {
                removal.kept.push(Effect::VolumeKept { volume: name(volume).into(), cause });
            }
            None => destroyed.push(volume.clone()),
        }
    }
    let services = || removal.services.iter().filter_map(|id| state.services.get(id));
    if purges || selection.volumes != Volumes::None {
        destroyed.extend(services().flat_map(|service| unrecorded(state, &project, service)));
    }
    destroyed.extend(if purges {
        others
    } else {
        select_of_instances(state, selection, &others, removal)
    });
    removal.kept.extend(destroyed.iter().filter_map(|volume| {
        let copy = copy_of(state, view.cluster, volume)?.into();
        Some(Effect::CopyKept { volume: name(volume).into(), copy })
    }));
    removal.deletions.volumes.extend(destroyed.iter().map(|volume| NamedVolume {
        owner: volume.service.clone(),
        id: volume.instance,
        name: name(volume).into(),
    }));
    Ok(destroyed)
}

/// Only a removal of the whole project considers the volumes that nothing mounts.
fn is_partial(selection: &Selection) -> bool {
    !selection.names.is_empty() || !selection.scope.has_jobs()
}

/// Returns the volumes of the project's instances that a removal destroys, and adds those that it leaves without a service.
fn select_of_instances(
    state: &State,
    selection: &Selection,
    all: &[Listed],
    removal: &mut Removal,
) -> Vec<Listed> {
    let is_left = |it: &Listed| !is_partial(selection) && state.service(&it.service).is_none();
    // An earlier removal has retained the volumes of the replicas of a service in the files.
    let is_declared = |it: &Listed| {
        let mut declared = selection.declared.iter().flatten();
        declared.any(|name| removal.project.join(name).is_ok_and(|id| id == it.service))
    };
    let (own, foreign): (Vec<&Listed>, Vec<&Listed>) = all
        .iter()
        .filter(|it| is_left(it) || removal.services.contains(&it.service))
        .partition(|it| belongs_to(state, &removal.services, it) || is_left(it) && is_declared(it));
    // An anchor returns the next instance to the files in its host paths.
    let is_anchor = |it: &Listed| *it.name == *VolumeKind::ANCHOR_PREFIX;
    let mut keep = |volumes: &[&Listed], cause: Keeping| {
        let kept =
            |it: &&Listed| Effect::VolumeKept { volume: name(it).into(), cause: cause.clone() };
        removal.kept.extend(volumes.iter().filter(|it| !is_anchor(it)).map(kept));
    };
    keep(&foreign, Keeping::Undeclared);
    if !matches!(selection.volumes, Volumes::Own(_)) {
        keep(&own, Keeping::Unrequested);
        return Vec::new();
    }
    let is_anchored =
        |volume: &Listed| own.iter().any(|it| it.instance == volume.instance && is_anchor(it));
    removal.archives = own.iter().any(|it| is_anchor(it));
    own.iter().copied().filter(|it| !is_anchored(it)).cloned().collect()
}

fn name(Listed { service, name, index, .. }: &Listed) -> String {
    format!("{service}/{name}{}", index.map_or_default(|index| format!("#{index}")))
}

/// Returns the names of the group volumes that the removed services and jobs mount.
fn mounted_names<'a>(state: &'a State, removal: &Removal) -> BTreeSet<&'a str> {
    let services = removal.services.iter().filter_map(|id| state.services.get(id));
    let jobs = removal.jobs.iter().filter_map(|name| state.jobs.get(name));
    let specs = services.map(|it| &it.current.spec).chain(jobs.map(|it| &it.spec.task));
    specs.flat_map(|spec| spec.template.group_volumes()).map(|it| it.name.as_str()).collect()
}

/// Returns why a group volume that nothing mounts is kept. As in Docker, those of paths and external ones always are.
fn keeping(view: View<'_>, wanted: &Volumes, all: &[Listed], volume: &Listed) -> Option<Keeping> {
    let exists = |it: &Listed| it.state != VolumeState::Lost;
    let is_namesake = |it: &Listed| it.name == volume.name && it.instance != volume.instance;
    if exists(volume) && all.iter().any(|it| exists(it) && is_namesake(it)) {
        let agent = view.cluster.agents.get(&volume.agent);
        let host = agent.map_or("an unknown host", |it| &it.description.hostname).into();
        return Some(Keeping::Namesake { id: volume.instance, host });
    }
    match (volume.kind, wanted) {
        (VolumeKind::Named, Volumes::Own(Some(declared))) if !declared.contains(&*volume.name) => {
            Some(Keeping::Undeclared)
        }
        (VolumeKind::Named, Volumes::Own(_))
        | (VolumeKind::Anonymous, Volumes::Own(_) | Volumes::Anonymous) => None,
        (VolumeKind::Named | VolumeKind::Anonymous, _) => Some(Keeping::Unrequested),
        _ => Some(Keeping::Undeclared),
    }
}

/// Returns whether an instance of one of these services has a volume, or would take it up.
fn belongs_to(state: &State, services: &BTreeSet<Path>, volume: &Listed) -> bool {
    let service = state.service(&volume.service).filter(|it| services.contains(&it.id));
    service.is_some_and(|service| {
        state.retained.get(&volume.instance).is_none_or(|record| {
            record.mismatch(&service.current.spec.needs, service.owner.as_ref()).is_none()
        })
    })
}

/// Lists the anonymous volumes of a service that have no record yet. One gets it with its first write, even while it stops.
fn unrecorded(state: &State, project: &Path, service: &Service) -> Vec<Listed> {
    let replicas = service.replicas().filter(|(_, replica)| {
        (replica.has_volumes || replica.has_data) && !state.retained.contains_key(&replica.id)
    });
    let listed = replicas.map(|(instance, replica)| {
        let version = service.version_of(instance);
        Listed {
            name: replica.volume_name(&service.id).into(),
            owner: volume_owner(state, project).or_else(|| version.author.clone()),
            role: version.spec.needs.volume_role(),
            service: project.clone(),
            instance: replica.id,
            index: None,
            agent: instance.agent,
            persistence_id: None,
            size: None,
            state: VolumeState::InUse,
            is_retained: false,
            is_group: true,
            origin: None,
            kind: VolumeKind::Anonymous,
            stated_kind: Some(VolumeKind::Anonymous),
            replica_of: Some(service.id.clone()),
        }
    });
    listed.collect()
}

/// Returns whether a service or job has a volume, or a release is about to give it to one.
pub(super) fn is_used(state: &State, record: &VolumeRecord) -> bool {
    let mounts = |spec: &Spec| {
        spec.template.group_volumes().any(|it| {
            it.group == record.service.as_str() && record.volumes.iter().any(|own| **own == it.name)
        })
    };
    if record.owner == VolumeOwner::Group {
        let mut releases = state.releases_of(Some(&record.service));
        is_wanted(state, record)
            || releases.any(|release| coming(state, release).any(|(_, spec)| mounts(spec)))
    } else {
        let mut releases = state.releases_of(record.service.parent().as_ref());
        state.service(&record.service).is_some()
            || releases
                .any(|release| coming(state, release).any(|(id, _)| id == Some(&record.service)))
    }
}

/// Iterates over the definitions that a release is still going to store, with the ids of the services.
fn coming<'a>(
    state: &State,
    release: &'a Release,
) -> impl Iterator<Item = (Option<&'a Path>, &'a Spec)> + use<'a> {
    let deployment = release.stage.deployment().and_then(|id| state.deployment(id));
    let outcome = deployment.and_then(|it| it.outcome.as_ref());
    let continues = outcome.is_none_or(|(_, outcome)| *outcome == Outcome::Succeeded);
    let is_deployed = matches!(release.stage, Stage::Deploying(_));
    release.request.iter().filter(move |_| continues).flat_map(move |request| {
        let services = request.services.iter().filter(move |_| !is_deployed);
        let jobs = request.jobs.iter().map(|(_, job)| (None, &*job.task));
        services.map(|it| (Some(&it.id), &*it.spec)).chain(jobs)
    })
}
