//! Connects pushed images to the versions that run them, so that only a lack of space deletes one that a rollback can restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::images::{Command, Digest, Reference, namespace_of};
use statemachine::Time;

use super::command::Rejection;
use super::secrets::in_use;
use crate::event::Event;
use crate::model::releases::Content;
use crate::model::{Images, Spec, State, Version, Workload};

/// The maximum number of images that one command collects.
const COLLECTED_MAX: usize = 1000;

/// Iterates over the pushed images that a definition names.
pub fn named(spec: &Spec) -> impl Iterator<Item = Reference<'_>> {
    pinned(spec, None)
}

/// Like [`named`], with the ids that the tags of a version resolved to.
fn pinned<'a>(spec: &'a Spec, ids: Option<&'a Images>) -> impl Iterator<Item = Reference<'a>> {
    spec.template.containers.iter().filter_map(move |container| {
        let name = &container.image.as_ref()?.name;
        let reference = Reference::of_image(name)?;
        let id = reference.id.or_else(|| ids?.digest(name).map(|it| &**it));
        Some(Reference { id, ..reference })
    })
}

/// Iterates over the pushed images of all jobs, and of all versions that a rollback can restore.
pub fn retained(state: &State) -> impl Iterator<Item = (Workload, Reference<'_>)> {
    let versions = state
        .services
        .values()
        .flat_map(|it| it.versions.values().map(move |version| (&it.id, version)));
    let actions = state.deployments.values().flat_map(|it| it.actions());
    let previous = actions.filter_map(|it| Some((&it.service, it.previous.as_ref()?)));
    let archived = state.archive.iter().map(|(id, it)| (id, &it.version));
    let of_services = versions.chain(previous).chain(archived).flat_map(|(id, version)| {
        pinned(&version.spec, Some(&version.images))
            .map(move |it| (Workload::Service(id.clone()), it))
    });
    let jobs = state.jobs.values().flat_map(|job| job.specs().map(move |it| (&job.name, it)));
    let of_jobs = jobs.flat_map(|(name, spec)| {
        named(&spec.task).map(move |it| (Workload::Job(name.clone()), it))
    });
    let runs = state.jobs.values().flat_map(|job| job.active.values().map(move |run| (job, run)));
    let of_runs = runs.filter(|(_, run)| !run.images.is_empty()).flat_map(|(job, run)| {
        pinned(&job.spec_of(run).task, Some(&run.images))
            .map(move |image| (Workload::Job(job.name.clone()), image))
    });
    of_services.chain(of_jobs).chain(of_runs)
}

/// Iterates over the pushed images of some releases, and of all that are yet to be deployed.
fn released<'a>(
    state: &'a State,
    contents: impl Iterator<Item = &'a Content>,
) -> impl Iterator<Item = Reference<'a>> {
    let deployed = contents.flat_map(|content| {
        let of_services = content
            .services
            .values()
            .flat_map(|version| pinned(&version.spec, Some(&version.images)));
        of_services.chain(content.jobs.values().flat_map(|job| named(&job.task)))
    });
    deployed.chain(state.requested_specs().flat_map(|(_, spec)| named(spec)))
}

/// Returns the command that deletes the images that have no tag and that no retained version runs, if there are any.
pub fn collection(state: &State, now: Time) -> Option<Command> {
    let all = state.platform.images.all().map(|(name, id, _)| (name.clone(), id.clone()));
    unused(state, now, all.collect())
}

/// Returns the command that deletes the oldest image of a namespace that only a rollback by several releases needs.
pub fn reclamation(state: &State, namespace: &str) -> Option<Command> {
    let (images, needed) = (&state.platform.images, needed(state));
    let old = images.all().filter(|&(name, id, _)| {
        namespace_of(name) == namespace
            && images.is_reclaimable(name, id)
            && !needed.contains(&**id)
    });
    let (repository, id, _) = old.min_by_key(|(.., image)| image.pushed_at)?;
    Some(Command::ReclaimImage { repository: repository.clone(), id: id.clone() })
}

/// Returns the ids of the images that are retained for more than the history of a service, and of each previous release.
fn needed(state: &State) -> BTreeSet<&str> {
    fn ids(version: &Version) -> Vec<&str> {
        pinned(&version.spec, Some(&version.images)).filter_map(|it| it.id).collect()
    }
    let of_jobs = retained(state).filter(|(workload, _)| matches!(workload, Workload::Job(_)));
    let mut needed: BTreeSet<&str> = of_jobs.filter_map(|(_, it)| it.id).collect();
    for action in state.deployments.values().flat_map(|it| it.actions()) {
        needed.extend(action.previous.iter().flat_map(|it| ids(it)));
    }
    needed.extend(released(state, state.fallback_contents()).filter_map(|image| image.id));
    needed.extend(state.archive.iter().flat_map(|(_, it)| ids(&it.version)));
    for service in state.services.values() {
        let deployed = service.stable.unwrap_or(service.current.at);
        let own = service.versions.get(&deployed).map_or_default(|it| ids(it));
        let earlier = service.versions.values().filter(|it| it.at < deployed && ids(it) != own);
        let previous = earlier.map(|it| it.at).max();
        let running = service.instances.values().map(|it| it.version);
        let kept: BTreeSet<Time> = running
            .chain([deployed, service.current.at])
            .chain(
                [previous, service.target, service.rollout.and_then(|it| it.previous)]
                    .into_iter()
                    .flatten(),
            )
            .collect();
        needed.extend(
            service.versions.values().filter(|it| kept.contains(&it.at)).flat_map(|it| ids(it)),
        );
    }
    needed
}

fn unused(state: &State, now: Time, mut images: Vec<(Arc<str>, Digest)>) -> Option<Command> {
    images.retain(|(name, id)| state.platform.images.is_collectable(name, id, now));
    if !images.is_empty() {
        let used =
            retained(state).map(|(_, it)| it).chain(released(state, state.released_contents()));
        let used: BTreeSet<_> = used.map(|it| (it.repository, it.id)).collect();
        images.retain(|(name, id)| !used.contains(&(&**name, Some(&**id))));
        images.truncate(COLLECTED_MAX);
    }
    (!images.is_empty()).then_some(Command::CollectImages { images })
}

pub(super) fn decide(state: &State, now: Time, command: &Command) -> Result<Vec<Event>, Rejection> {
    let checked = match command {
        Command::CollectImages { images } => unused(state, now, images.clone()),
        Command::ReclaimImage { id, .. } => {
            (!needed(state).contains(&**id)).then(|| command.clone())
        }
        Command::RemoveImage { repository, tag } => {
            let is_it = |it: Reference<'_>| (it.repository, it.tag) == (&**repository, &**tag);
            let exists =
                state.platform.images.resolve(Reference { repository, tag, id: None }).is_some();
            if let Some((workload, _)) =
                in_use(state).find(|(_, it)| exists && named(it).any(is_it))
            {
                return Err(Rejection::Conflict(format!(
                    "image '{repository}:{tag}' is used by {workload}; remove that, or deploy it with another image"
                )));
            }
            Some(command.clone())
        }
        Command::PushImage { .. } => Some(command.clone()),
    };
    let events = checked.map_or(Ok(Vec::new()), |it| state.platform.decide(now, &it.into()))?;
    Ok(events.into_iter().map(Event::Platform).collect())
}
