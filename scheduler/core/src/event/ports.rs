//! Applies the events about the ports that instances open.

use std::sync::Arc;

use statemachine::Time;

use crate::model::{ClosedPorts, PortStates, Service, Uuid};

pub(super) fn probe(service: &mut Service, id: Uuid, states: &PortStates, at: Time) -> Option<()> {
    let with = |wanted: bool| {
        states.iter().filter(move |(_, is_open)| **is_open == wanted).map(|(port, _)| port.clone())
    };
    let closed = ClosedPorts { ports: with(false).collect(), since: at };
    Arc::make_mut(service.instances.get_mut(&id)?).closed_ports =
        (!closed.ports.is_empty()).then(|| Arc::new(closed));
    learn(service, id, with(true).map(|port| (port, true)))
}

pub(super) fn waive(service: &mut Service, id: Uuid) -> Option<()> {
    let closed = service.instances.get(&id)?.closed_ports.clone()?;
    learn(service, id, closed.ports.iter().map(|port| (port.clone(), false)))
}

/// Records ports for the definition of an instance, and prunes those that no retained version has.
fn learn(
    service: &mut Service,
    id: Uuid,
    states: impl Iterator<Item = (String, bool)>,
) -> Option<()> {
    let instance = service.instances.get(&id).filter(|instance| !instance.is_adopted)?;
    let spec = service.version_of(instance).spec.clone();
    let (own, probed) =
        (service.ports.entry(spec.fingerprint).or_default(), spec.template.probed_ports());
    own.retain(|port, _| probed.iter().any(|entrance| entrance.port == *port));
    own.extend(states);
    for fingerprint in service.ports.clone().keys() {
        if service.versions.values().all(|version| version.spec.fingerprint != *fingerprint) {
            service.ports.remove(fingerprint);
        }
    }
    Some(())
}
