//! Keeps the routes of services distinct, and each host name in one namespace.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::ingress::{Command, Host};
use statemachine::Time;

use super::command::Rejection;
use super::handover::{Address, is_shared};
use crate::event::{Event, apply};
use crate::model::{Path, Service, State};
use crate::template::Route;

/// The number of redirects after which browsers give up.
const REDIRECTS_MAX: usize = 20;

/// The routes of all services, by host and prefix.
type Routes<'a> = BTreeMap<&'a str, BTreeMap<&'a str, &'a Route>>;

/// Returns the outermost group of a service, which owns its host names. It is empty in the root group.
pub fn host_owner(id: &Path) -> &str {
    let mut segments = id.segments();
    segments.next().filter(|_| segments.next().is_some()).unwrap_or_default()
}

/// Rejects the release of a host name that a service routes.
pub(super) fn check_release(
    state: &State,
    command: &platform_state::Command,
) -> Result<(), Rejection> {
    let platform_state::Command::Ingress(Command::ReleaseHost { host, .. }) = command else {
        return Ok(());
    };
    for service in state.services.values().rev().filter(|service| !service.is_removed) {
        if service.current.spec.template.routes.iter().any(|route| *route.host == **host) {
            return Err(Rejection::Conflict(format!("the service {} routes {host}", service.id)));
        }
    }
    Ok(())
}

/// Assigns the new host names of the changed services in `after`, and returns the events that did so.
pub(super) fn claim_hosts<'a>(
    before: &State,
    after: &mut State,
    now: Time,
    changed: impl Iterator<Item = &'a Path>,
) -> Result<Vec<Event>, Rejection> {
    let exposed = changed.filter_map(|id| after.service(id).cloned());
    let exposed: Vec<_> =
        exposed.filter(|it| !it.current.spec.template.routes.is_empty()).collect();
    let mut events = Vec::new();
    if exposed.is_empty() {
        return Ok(events);
    }
    let services = after.services.clone();
    let mut users: BTreeMap<(&str, &str), Vec<&Path>> = BTreeMap::new();
    let mut routes = Routes::new();
    for service in services.values().filter(|it| !it.is_removed) {
        for route in &service.current.spec.template.routes {
            users.entry((&route.host, route.prefix())).or_default().push(&service.id);
            routes.entry(&route.host).or_default().insert(route.prefix(), route);
        }
    }
    for service in &exposed {
        let id = &service.id;
        let invalid = |cause| Rejection::Invalid { id: id.clone(), field: "routes", cause };
        for route in &service.current.spec.template.routes {
            let (host, prefix) = (route.host.as_str(), route.prefix());
            for event in claim(after, now, host, id).map_err(invalid)? {
                apply(after, now, &event);
                events.push(event);
            }
            if let Some(other) = users.get(&(host, prefix)).into_iter().flatten().find(|other| {
                **other != id && !is_shared(before, [id, **other], &Address::of_route(route))
            }) && !crate::planted("RouteShared")
            {
                return Err(invalid(format!("{other} already serves {host}{prefix}")));
            }
            if is_loop(&routes, route) && is_new(service, route) {
                return Err(invalid(format!(
                    "the redirect of {host}{prefix} forms a loop; give its target a route that serves it"
                )));
            }
        }
    }
    Ok(events)
}

/// Returns whether no earlier version has a route. A stored loop must not prevent other changes of its service.
fn is_new(service: &Service, route: &Route) -> bool {
    let mut earlier = service.versions.values().filter(|version| version.at != service.current.at);
    earlier.all(|version| !version.spec.template.routes.contains(route))
}

/// Follows a route's redirect as a browser would, and returns whether that never ends.
fn is_loop<'a>(routes: &Routes<'a>, first: &'a Route) -> bool {
    let next = |(route, path): &(&'a Route, String)| {
        let (host, path) = route.redirected(path)?;
        let wildcard = || routes.get(format!("*.{}", host.split_once('.')?.1).as_str());
        let prefixes = routes.get(host).or_else(wildcard)?;
        let mut ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]).rev();
        let matched = *ends.find_map(|end| prefixes.get(&path[..end]))?;
        Some((matched, path))
    };
    let start = (first, first.prefix().to_owned());
    std::iter::successors(Some(start), next).nth(REDIRECTS_MAX + 1).is_some()
}

/// Returns whether no other namespace owns a host name. Groups that are not namespaces share their names, unless an
/// administrator has reserved them.
pub fn may_serve(state: &State, service: &Path, host: &str) -> bool {
    let (group, namespaces) = (host_owner(service), &state.platform.namespaces);
    state.platform.ingress.foreign_owner(host, group).is_none_or(|(_, owner)| {
        !(owner.is_reserved || namespaces.contains(group) || namespaces.contains(&owner.namespace))
    })
}

fn claim(state: &State, now: Time, host: &str, service: &Path) -> Result<Vec<Event>, String> {
    let (ingress, mut group) = (&state.platform.ingress, host_owner(service));
    if may_serve(state, service, host) {
        if ingress.hosts.contains_key(host) {
            return Ok(Vec::new());
        }
        group = ingress.foreign_owner(host, group).map_or(group, |(_, it)| &*it.namespace);
    }
    let owner = Host { namespace: Arc::from(group), is_reserved: false };
    let command = Command::AssignHost { host: host.into(), owner };
    let events = state.platform.decide(now, &command.into()).map_err(|it| it.to_string())?;
    Ok(events.into_iter().map(Event::Platform).collect())
}
