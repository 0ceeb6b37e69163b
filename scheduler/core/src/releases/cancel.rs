//! Decides the cancellation of a release. One that is deploying fails, so each service recovers as after a crash.

use std::sync::Arc;

use platform_state::secrets::{self, Name};
use statemachine::Time;

use crate::event::Event;
use crate::model::releases::{Release, Stage};
use crate::model::{Path, Phase, Service, Spec, State, Uuid};
use crate::services::{Contents, stage};

/// Returns the deployment that a cancellation fails with an unfinished service of it, or else why it is too late.
pub(crate) fn culprit(
    state: &State,
    release: &Release,
) -> Result<Option<(Uuid, Arc<Service>)>, &'static str> {
    let id = match &release.stage {
        Stage::Deploying(id) => *id,
        own if own.is_pending() => return Ok(None),
        own if own.is_active() => return Err("it is replacing the project's data"),
        _ => return Err("it has ended"),
    };
    let actions = state.deployments.get(&id).into_iter().flat_map(|own| own.actions());
    let services = actions.filter_map(|action| state.services.get(&action.service));
    let unfinished = services.filter(|service| {
        service.rollout.is_some_and(|own| own.deployment == id && own.phase != Phase::Done)
    });
    let service = unfinished.min_by_key(|service| service.is_removed);
    Ok(Some((id, service.ok_or("its deployment has ended")?.clone())))
}

/// Returns the events that give the secrets which a cancelled release has set the values that its project still runs with.
/// A value stays if a service keeps running with it, or another definition or release has it. `release` is
/// the record from before its end.
pub(crate) fn returned_secrets(
    state: &State,
    now: Time,
    project: &Path,
    release: &Release,
) -> Vec<Event> {
    let staying = || {
        let services = state.services.values().filter(|service| !service.is_removed);
        let jobs = state.jobs.values().filter(|job| !job.is_removed);
        let services = services.map(|service| &*service.working_version().spec);
        services.chain(jobs.map(|job| &*job.spec.task))
    };
    let requested = || {
        let requests = state.releases_of(Some(project)).filter_map(|own| own.request.as_deref());
        requests.flat_map(super::contents::specs)
    };
    let store = &state.platform.secrets;
    // A release stores its values in its own journal entry.
    let set = store.secrets.iter().filter(|(_, secret)| secret.changed_at == release.at);
    let own = || release.request.as_deref().into_iter().flat_map(super::contents::specs);
    let set = set.filter(|(name, _)| own().any(|spec| spec.secrets.contains_key(*name)));
    let commands = set.filter_map(|(name, secret)| {
        let pinned = |spec: &Spec| spec.secrets.get(name).copied();
        if staying().chain(requested()).any(|spec| pinned(spec) == Some(secret.current)) {
            return None;
        }
        let same_as = staying().filter_map(pinned).max();
        let (name, value) = (Name::clone(name), store.value(name, same_as?)?.clone());
        let command =
            secrets::Command::SetSecret { name, value, same_as, deploys: false, force: false };
        Some(platform_state::Command::from(command))
    });
    let contents = Contents { at: now, commands: commands.collect() };
    stage(state, &contents).map_or_default(|(_, events)| events)
}
