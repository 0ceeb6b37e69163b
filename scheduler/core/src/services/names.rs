//! Keeps the DNS names and the published ports of services distinct.

use std::collections::BTreeSet;

use super::command::Rejection;
use super::handover::{Address, is_shared};
use crate::model::{Path, Service, State, Version};
use crate::template::Transport;

/// Rejects a new service whose DNS name another service has in `after`. Existing services keep a name that they share.
pub(super) fn check_name(before: &State, after: &State, id: &Path) -> Result<(), Rejection> {
    if before.service(id).is_some() || after.service(id).is_none() {
        return Ok(());
    }
    let label = id.dns_label();
    let pairs = after.labels.range((label.clone(), Path::root())..);
    let mut owners = pairs.take_while(|(it, _)| *it == label).map(|(_, owner)| owner);
    match owners.find(|it| *it != id && after.service(it).is_some()) {
        Some(owner) => {
            let is_cut = label.len() + 1 != id.as_str().len();
            // Another top-level group may be hidden from the client.
            let cause = if is_cut && owner.segments().next() != id.segments().next() {
                format!(
                    "its DNS name is cut off to '{label}', which another service has; choose a shorter id"
                )
            } else {
                format!("its DNS name '{label}' belongs to {owner}; choose another id")
            };
            Err(Rejection::Invalid { id: id.clone(), field: "id", cause })
        }
        None => Ok(()),
    }
}

/// Rejects an id, an alias or a published port that another service has in `after`.
pub(super) fn check_network_names(
    before: &State,
    after: &State,
    id: &Path,
) -> Result<(), Rejection> {
    let Some(service) = after.service(id) else { return Ok(()) };
    for name in service.network_names().into_iter().chain([id.to_string()]) {
        let path = name.parse::<Path>().ok().filter(|_| name.starts_with('/'));
        let pairs = after.network_names.range((name.clone(), Path::root())..);
        let owners = pairs.take_while(|(it, _)| *it == name).map(|(_, owner)| owner);
        let alias = name.rsplit_once('/').filter(|_| name.starts_with('/')).map(|(_, alias)| alias);
        let address = || alias.map_or_else(|| Address::Port(name.clone()), Address::of_alias);
        let is_other = |other: &&Path| {
            *other != id
                && after.service(other).is_some()
                && !is_shared(before, [id, *other], &address())
        };
        let Some(owner) = owners.chain(&path).find(is_other) else { continue };
        let cause = match alias {
            Some(alias) => format!("the name '{alias}' belongs to {owner}; choose another"),
            // Another top-level group may be hidden from the client.
            None if owner.segments().next() != id.segments().next() => {
                format!("another service publishes port {name}; choose another")
            }
            None => format!("{owner} publishes port {name}; choose another"),
        };
        return Err(Rejection::Invalid { id: id.clone(), field: "network", cause });
    }
    Ok(())
}

/// Rejects a newly published port that the ingress already has. A service that was first keeps its port.
pub(super) fn check_ingress_ports(
    before: &State,
    after: &State,
    id: &Path,
) -> Result<(), Rejection> {
    let settings = &after.platform.ingress.settings;
    let publishes = |state: &State, port: u16| {
        let network = state.service(id).and_then(|it| it.current.spec.template.network.cluster());
        let mut published = network.into_iter().flat_map(|it| &it.published);
        published.any(|it| it.port == port && it.protocol != Transport::Udp && !it.loopback)
    };
    let is_routed = |it: &Service| !it.is_removed && !it.current.spec.template.routes.is_empty();
    let has_ingress = |state: &State| state.services.values().any(|it| is_routed(it));
    let was_published = |port: u16| {
        let name = format!("{port}/tcp");
        before
            .network_names
            .range((name.clone(), Path::root())..)
            .next()
            .is_some_and(|(it, _)| *it == name)
    };
    let ports = [settings.http_port, settings.https_port];
    match ports.into_iter().find(|it| publishes(after, *it) && !was_published(*it)) {
        Some(port) if has_ingress(before) && has_ingress(after) => {
            let cause = format!(
                "the ingress uses port {port}; give the service a route, or publish another port"
            );
            Err(Rejection::Invalid { id: id.clone(), field: "network", cause })
        }
        _ => Ok(()),
    }
}

/// Lists the aliases that a service has dropped since the start of an unfinished update in its group. The old instances
/// of that update may still use them.
pub fn former_aliases<'a>(state: &State, service: &'a Service) -> BTreeSet<&'a String> {
    let aliases = |version: &'a Version| {
        version.spec.template.network.cluster().map_or(&[][..], |own| &own.aliases[..])
    };
    let current = aliases(&service.current);
    let has_changed = service.versions.values().any(|version| aliases(version) != current);
    let Some(group) = service.id.parent().filter(|_| has_changed) else { return BTreeSet::new() };
    let starts = state.services_in(&group).filter_map(|other| {
        let stable = other.outgoing()?;
        other.versions.keys().find(|at| **at > stable.at).copied()
    });
    let Some(start) = starts.min() else { return BTreeSet::new() };
    let since = service
        .versions
        .range(..start)
        .next_back()
        .into_iter()
        .chain(service.versions.range(start..));
    since
        .flat_map(|(_, version)| aliases(version))
        .filter(|alias| !current.contains(alias))
        .collect()
}
