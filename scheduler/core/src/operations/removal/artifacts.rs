//! Selects the secrets, pushed images and recorded digests that a removal deletes.

use std::sync::Arc;

use super::select::{Images, Selection, Visibility};
use crate::model::operations::{Effect, Removal};
use crate::model::{Spec, State, Workload, project_of_job};
use crate::services::secrets::in_use;
use crate::services::{Rejection, pushed};

/// The part of a pull's job name after the project. An interrupted pull leaves its job behind.
const PULLS: &str = "pulled_images";

/// Adds them to a removal whose workloads are selected. A project cannot be deleted while others use its objects.
pub(super) fn select(
    state: &State,
    selection: &Selection,
    visible: &dyn Visibility,
    removal: &mut Removal,
) -> Result<(), Rejection> {
    let (project, purges) = (removal.project.clone(), removal.deletions.project);
    let name = project.as_str().trim_start_matches('/');
    let is_namespace =
        state.platform.namespaces.namespace_of(project.as_str()).is_some_and(|it| **it == *name);
    if purges && is_namespace {
        return Err(Rejection::Conflict(format!(
            "{project} is a whole namespace, whose secrets and images other projects share; use `down -v`"
        )));
    }
    if purges || selection.digests {
        let records = state.platform.projects.projects.get(project.as_str());
        removal.deletions.digests.extend(records.iter().flat_map(|it| it.images.keys().cloned()));
        let prefix = format!("{}.{PULLS}.", name.replace('/', "."));
        let pulls = state.jobs.values().filter(|job| job.name.starts_with(&prefix));
        let pulls = pulls.filter(|job| !job.is_removed && visible.job(job));
        removal.jobs.extend(pulls.map(|job| job.name.clone()));
    }
    let folder = format!("{name}/");
    let is_meant = |image: &str| match &selection.images {
        _ if purges => image.starts_with(&folder),
        Images::Listed(listed) => listed.contains(image),
        // Only builds get into the folder of a project in a namespace.
        Images::OfProject { name: own, includes_named } if !is_namespace => {
            image.strip_prefix(&folder).is_some_and(|rest| {
                *includes_named && name.contains('/') || rest.starts_with(&format!("{own}-"))
            })
        }
        Images::OfProject { .. } | Images::None => false,
    };
    let repositories = state.platform.images.repositories.iter();
    for (repository, stored) in repositories.filter(|(name, _)| visible.image(name)) {
        for tag in stored.tags.keys() {
            let image: Arc<str> = format!("{repository}:{tag}").into();
            let names_it = |spec: &Spec| {
                pushed::named(spec).any(|it| (it.repository, it.tag) == (&**repository, &**tag))
            };
            match is_meant(&image).then(|| user(state, removal, names_it)) {
                None => {}
                Some(None) => removal.deletions.images.push((repository.clone(), tag.clone())),
                Some(Some(user)) if purges => return Err(used("image", &image, &user)),
                Some(Some(user)) => removal.kept.push(Effect::ImageKept { image, user }),
            }
        }
    }
    for secret in state.platform.secrets.secrets.keys().filter(|_| purges) {
        if secret.strip_prefix(&folder).is_some_and(|rest| !rest.contains('/')) {
            if let Some(user) = user(state, removal, |spec| spec.secrets.contains_key(secret)) {
                return Err(used("secret", secret, &user));
            }
            removal.deletions.secrets.push(secret.clone());
        }
    }
    Ok(())
}

/// Returns whether a removal leaves nothing of a workload, once the deployments and releases that name it have ended.
pub(super) fn is_ended_by(removal: &Removal, workload: &Workload) -> bool {
    let project = match workload {
        Workload::Service(id) => id.parent(),
        Workload::Job(name) => project_of_job(name),
    };
    removal.removes(workload)
        || removal.deletions.project && project.as_ref() == Some(&removal.project)
}

fn user(state: &State, removal: &Removal, uses: impl Fn(&Spec) -> bool) -> Option<Workload> {
    let mut all = in_use(state);
    all.find(|(workload, spec)| uses(spec) && !is_ended_by(removal, workload)).map(|it| it.0)
}

fn used(kind: &str, name: &str, user: &Workload) -> Rejection {
    Rejection::Conflict(format!(
        "{user} uses the {kind} {name}, so nothing was removed; change that, and repeat the command"
    ))
}
