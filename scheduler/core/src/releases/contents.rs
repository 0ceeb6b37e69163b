//! Stores the secrets, files and records of a release together with it.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::secrets::{self, Name, is_login, normalize};
use statemachine::Time;

use crate::model::releases::{Content, Request};
use crate::model::{Path, Spec, State};
use crate::services::{Contents, Rejection};

pub(super) fn specs(request: &Request) -> impl Iterator<Item = &Spec> {
    let services = request.services.iter().map(|service| &*service.spec);
    services.chain(request.jobs.iter().map(|(_, job)| &*job.task))
}

/// Rejects a request that pins a version of a secret which the staged state lacks.
pub(super) fn check_versions(staged: &State, request: &Request) -> Result<(), Rejection> {
    let mut pinned = specs(request).flat_map(|spec| &spec.secrets);
    match pinned.find(|(name, version)| staged.platform.secrets.value(name, **version).is_none()) {
        Some((name, _)) => Err(Rejection::Conflict(format!(
            "the secret '{name}' was changed meanwhile; repeat the command"
        ))),
        None => Ok(()),
    }
}

/// Returns the contents that make the values of a rollback current again, so that later definitions get them.
///
/// They spare the logins to registries, which expire, and the secrets that belong to or are used by something else.
pub(super) fn restored(state: &State, now: Time, project: &Path, request: &Request) -> Contents {
    let (store, mut versions) = (&state.platform.secrets, BTreeMap::<&Name, Time>::new());
    for (name, version) in specs(request).flat_map(|spec| &spec.secrets) {
        let newest = versions.entry(name).or_default();
        *newest = (*newest).max(*version);
    }
    let services = state
        .services
        .values()
        .filter(|service| !service.is_removed && service.id.parent().as_ref() != Some(project));
    let jobs = state.jobs.values().filter(|job| {
        !job.is_removed && crate::model::project_of_job(&job.name).as_ref() != Some(project)
    });
    let others = services.map(|it| &*it.current.spec).chain(jobs.map(|it| &*it.spec.task));
    let shared: BTreeSet<&Name> = others.flat_map(|spec| spec.secrets.keys()).collect();
    let prefix = format!("{}/", normalize(project.as_str()));
    versions
        .retain(|name, _| name.starts_with(&prefix) && !is_login(name) && !shared.contains(name));
    let commands = versions.into_iter().filter_map(|(name, version)| {
        let (name, value, same_as) =
            (name.clone(), store.value(name, version)?.clone(), Some(version));
        Some(
            secrets::Command::SetSecret { name, value, same_as, deploys: false, force: false }
                .into(),
        )
    });
    Contents { at: now, commands: commands.collect() }
}

/// Returns the version of a secret that an edit of a release gets instead of the current one.
///
/// That is the release's own if another release, such as a failed one, has replaced it. A value from `secret set` stays.
pub fn edited_version(state: &State, project: &Path, edited: &Content, name: &str) -> Option<Time> {
    let secret = state.platform.secrets.secrets.get(name)?;
    let versions: BTreeSet<Time> =
        edited.specs().filter_map(|spec| spec.secrets.get(name).copied()).collect();
    // A release stores its values in its own journal entry.
    let is_replaced = state.releases_of(Some(project)).any(|other| other.at == secret.changed_at);
    versions.last().copied().filter(|_| is_replaced && !versions.contains(&secret.current))
}
