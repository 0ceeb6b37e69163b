//! Deletes what a project leaves in the scheduler's state once its services and jobs are removed.

use std::collections::BTreeSet;

use platform_state::ingress::{self, Issuer};
use platform_state::projects;
use statemachine::Time;

use super::command::Rejection;
use super::routes::host_owner;
use super::secrets::in_use;
use crate::event::Event;
use crate::model::{Path, State};

/// Decides the deletion of a project's records, archived definitions, host names and group. Projects below it stay.
pub(super) fn decide(state: &State, now: Time, project: &str) -> Result<Vec<Event>, Rejection> {
    let group: Path =
        project.parse().map_err(|_| Rejection::NotFound(format!("project {project}")))?;
    if let Some(name) = remaining_workload(state, &group) {
        return Err(Rejection::Conflict(format!(
            "the project still has {name}; remove that first"
        )));
    }
    let release =
        |host: &str| Event::Platform(ingress::Event::HostReleased { host: host.into() }.into());
    let mut events: Vec<Event> = unused_hosts(state, &group).into_iter().map(release).collect();
    events
        .push(Event::Platform(projects::Event::ProjectDeleted { project: project.into() }.into()));
    let is_empty = state.groups_in(&group).next().is_none();
    if is_empty && state.groups.contains_key(&group) {
        events.push(Event::GroupDeleted { group, version: now.max(state.version) });
    }
    Ok(events)
}

/// Finds a job, or a service that exists or that a running deployment can restore.
fn remaining_workload<'a>(state: &'a State, group: &Path) -> Option<&'a str> {
    let actions = state.deployments.values().flat_map(|deployment| deployment.actions());
    let mut services = state.services.keys().chain(actions.map(|action| &action.service));
    let prefix = group.segments().collect::<Vec<_>>().join(".");
    let mut jobs = state.jobs.keys().map(|name| &**name);
    let service = services.find(|id| id.parent().as_ref() == Some(group)).map(Path::as_str);
    service
        .or_else(|| jobs.find(|name| name.rsplit_once('.').is_some_and(|(own, _)| own == prefix)))
}

/// Lists the host names that only its removed services have routed, unless they are reserved or have an uploaded certificate.
fn unused_hosts<'a>(state: &'a State, group: &Path) -> BTreeSet<&'a str> {
    let (ingress, mut hosts) = (&state.platform.ingress, BTreeSet::new());
    for (id, archived) in state.archive.iter().filter(|(id, _)| id.parent().as_ref() == Some(group))
    {
        let routed = archived.version.spec.template.routes.iter().map(|route| route.host.as_str());
        hosts.extend(routed.filter(|host| {
            ingress
                .hosts
                .get(*host)
                .is_some_and(|owner| !owner.is_reserved && &*owner.namespace == host_owner(id))
                && ingress
                    .certificates
                    .get(*host)
                    .is_none_or(|stored| stored.issuer != Issuer::Uploaded)
        }));
    }
    for route in in_use(state).flat_map(|(_, spec)| &spec.template.routes) {
        hosts.remove(route.host.as_str());
    }
    hosts
}
