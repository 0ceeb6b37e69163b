//! Decides when a service that a release drops must stop, and which service has the addresses that it shares with its heir.
//!
//! A dropped service stays an ordinary service until its release has succeeded, so a failure has nothing to undo.

use std::collections::BTreeSet;

use statemachine::Time;

use super::command::Definition;
use super::monitor::writes_data;
use crate::model::{Action, ActionKind, Path, Service, Spec, State, VERSIONS_MAX};
use crate::template::{MountSource, Network, PublishedPort, Route, Template};

/// Something through which clients reach one service of a project.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// A host name and a path prefix.
    Route(String),
    /// A published port, such as `80/tcp`.
    Port(String),
    /// An alias or the service's own name, in lower case.
    Name(String),
}

impl Address {
    pub fn of_route(route: &Route) -> Self {
        Self::Route(format!("{}{}", route.host, route.prefix()))
    }

    pub fn of_alias(alias: &str) -> Self {
        Self::Name(alias.to_ascii_lowercase())
    }

    fn of_id(id: &Path) -> Self {
        Self::of_alias(id.segments().last().unwrap_or_default())
    }

    pub(super) fn describe(&self) -> String {
        match self {
            Self::Route(route) => format!("the route {route}"),
            Self::Port(port) => format!("port {port}"),
            Self::Name(name) => format!("the name '{name}'"),
        }
    }
}

fn declared(spec: &Spec) -> impl Iterator<Item = Address> {
    let network = spec.template.network.cluster().into_iter().flat_map(|settings| {
        let ports = settings.published.iter().map(PublishedPort::name).map(Address::Port);
        ports.chain(settings.aliases.iter().map(|alias| Address::of_alias(alias)))
    });
    spec.template.routes.iter().map(Address::of_route).chain(network)
}

/// Returns since when a service has had an address without interruption.
fn held_since(service: &Service, address: &Address) -> Option<Time> {
    if *address == Address::of_id(&service.id) {
        return Some(Time(0));
    }
    let versions = service.versions.values().rev();
    let holding = versions.take_while(|version| declared(&version.spec).any(|own| own == *address));
    let (later, first) = holding.enumerate().last()?;
    let may_be_pruned = later + 1 >= VERSIONS_MAX && service.stable.is_some();
    Some(if may_be_pruned { Time(1) } else { first.at })
}

/// Lists the addresses that a service declares and does not serve, each with the service of its project that has had it longer.
pub fn yielded<'a>(state: &'a State, service: &Service) -> Vec<(Address, &'a Path)> {
    let Some(project) = service.id.parent().filter(|id| state.projects.contains_key(id)) else {
        return Vec::new();
    };
    let own: BTreeSet<Address> = declared(&service.current.spec).collect();
    let mut found = Vec::new();
    let others = state.project_services(&project).take_while(|_| !own.is_empty());
    for other in others.filter(|other| other.id != service.id) {
        let held = declared(&other.current.spec).chain([Address::of_id(&other.id)]);
        for address in held.filter(|address| own.contains(address)) {
            if (held_since(other, &address), &other.id)
                < (held_since(service, &address), &service.id)
            {
                found.push((address, &other.id));
            }
        }
    }
    found
}

/// Returns whether a release has left an address with two services. That must not prevent other changes of either.
pub(super) fn is_shared(state: &State, services: [&Path; 2], address: &Address) -> bool {
    let [first, second] = services.map(Path::parent);
    first == second
        && first.is_some_and(|project| state.projects.contains_key(&project))
        && services
            .iter()
            .all(|id| state.service(id).is_some_and(|own| held_since(own, address).is_some()))
}

/// A port of a service that takes over a route or published port of another.
pub(super) struct InheritedPort {
    pub(super) port: String,
    /// Whether the other service is known to accept connections there. Otherwise it may.
    pub(super) has_answered: bool,
}

/// Lists the ports whose clients reach another service in the project's current release.
pub(super) fn inherited_ports(state: &State, service: &Service, spec: &Spec) -> Vec<InheritedPort> {
    let is_unfinished = service.stable != Some(service.current.at);
    let project = is_unfinished.then(|| service.id.parent()).flatten();
    let Some(release) = project.and_then(|id| state.projects.get(&id)?.current()) else {
        return Vec::new();
    };
    let (entrances, mut found) = (spec.template.entrances().collect::<Vec<_>>(), Vec::new());
    for (id, version) in release.content.services.iter().filter(|(id, _)| **id != service.id) {
        for old in version.spec.template.entrances() {
            let Some(new) = entrances.iter().find(|new| new.address == old.address) else {
                continue;
            };
            let opens =
                state.services.get(id).and_then(|other| other.opens(&version.spec, &old.port));
            if opens != Some(false) {
                found.push(InheritedPort { port: new.port.clone(), has_answered: opens.is_some() });
            }
        }
    }
    found
}

/// Returns whether a service takes the place of another that may have accepted connections.
pub(crate) fn is_heir(state: &State, service: &Service) -> bool {
    !inherited_ports(state, service, &service.current.spec).is_empty()
}

fn external_volumes(template: &Template) -> impl Iterator<Item = &String> {
    let mounts = template.containers.iter().flat_map(|container| &container.mounts);
    mounts.filter_map(|mount| match &mount.source {
        MountSource::External(volume) if !volume.shared => Some(&volume.name),
        _ => None,
    })
}

/// Returns whether another definition can write to the data of a template.
pub(super) fn has_shareable_data(template: &Template) -> bool {
    template.written_volumes().next().is_some()
        || template.written_host_paths().next().is_some()
        || external_volumes(template).next().is_some()
}

/// Returns whether two definitions write to data that either expects to have alone.
pub(super) fn shares_data(old: &Spec, new: &Spec) -> bool {
    let is_single = old.update.maximum_surge_ppm == 0 || new.update.maximum_surge_ppm == 0;
    let (old, new) = (&old.template, &new.template);
    old.written_volumes().any(|own| {
        new.written_volumes().any(|other| {
            (&own.group, &own.name) == (&other.group, &other.name)
                && (is_single || own.exclusive || other.exclusive)
        })
    }) || old.written_host_paths().any(|own| {
        let own = std::path::Path::new(own);
        new.written_host_paths()
            .map(std::path::Path::new)
            .any(|other| own.starts_with(other) || other.starts_with(own))
    }) || external_volumes(old).any(|own| external_volumes(new).any(|other| own == other))
}

/// Returns whether all old instances stop before a new one starts, although no data requires that.
fn is_singleton(spec: &Spec) -> bool {
    (spec.update.minimum_healthy_ppm, spec.update.maximum_surge_ppm) == (0, 0)
        && !writes_data(&spec.template)
}

/// A service's id with one of its definitions.
#[derive(Clone, Copy)]
pub(super) struct Named<'a> {
    pub(super) id: &'a Path,
    pub(super) spec: &'a Spec,
}

impl<'a> Named<'a> {
    pub(super) fn of(service: &'a Service) -> Self {
        Self { id: &service.id, spec: &service.current.spec }
    }

    /// Returns whether `new` cannot start while this service exists.
    fn excludes(self, new: Self) -> bool {
        let both = |has: fn(&Spec) -> bool| has(self.spec) && has(new.spec);
        let mut fixed = self.spec.needs.ports.iter().filter_map(|port| port.fixed);
        shares_data(self.spec, new.spec)
            || both(is_singleton)
            || both(|spec| spec.template.network == Network::Host)
            || fixed.any(|own| new.spec.needs.ports.iter().any(|port| port.fixed == Some(own)))
            || self.id.dns_label() == new.id.dns_label()
            || declared(self.spec).any(|address| address == Address::of_id(new.id))
    }

    fn shares_address(self, other: Self) -> bool {
        let own: BTreeSet<_> = declared(self.spec).chain([Address::of_id(self.id)]).collect();
        declared(other.spec).chain([Address::of_id(other.id)]).any(|address| own.contains(&address))
    }

    /// Returns whether this service has taken an address or the place of the one that an action has changed.
    pub(super) fn displaces(self, state: &State, action: &Action) -> bool {
        action.previous.as_ref().filter(|_| action.service != *self.id).is_some_and(|previous| {
            let old = Named { id: &action.service, spec: &previous.spec };
            if action.kind == ActionKind::Stop {
                return old.shares_address(self) || old.excludes(self);
            }
            // An address that it still declares is still its own.
            let kept = state
                .service(old.id)
                .is_some_and(|service| Named::of(service).shares_address(self));
            !kept && old.shares_address(self)
        })
    }
}

/// Returns whether a dropped service can keep running while these definitions are deployed.
pub(crate) fn can_stay(state: &State, dropped: &Service, definitions: &[Definition]) -> bool {
    let old = Named::of(dropped);
    let is_hindered = |definition: &Definition| {
        let new = Named { id: &definition.id, spec: &definition.spec };
        match state.services.get(new.id) {
            // Its versions from before its removal would give it the address at once.
            Some(known) if known.is_removed => old.excludes(new) || old.shares_address(new),
            // The two already run side by side.
            Some(known) if known.stable.is_some() && old.excludes(Named::of(known)) => {
                new.spec.is_exclusive && shares_data(old.spec, new.spec)
            }
            _ => old.excludes(new),
        }
    };
    // It has nothing to keep running, and the removal of its prerequisite would start it.
    let is_waiting = dropped.is_new() && dropped.prerequisites().next().is_some();
    !old.spec.lifecycle.step
        && !is_waiting
        && !definitions.iter().any(is_hindered)
        && !crate::planted("DroppedServiceStopsFirst")
}
