//! Decides whether an instance must open a port before it is ready.
//!
//! A new definition must open its routed ports. A file can publish a port that its program never opens, so only the
//! service's history makes any other port necessary.

use statemachine::Time;

use super::handover::inherited_ports;
use super::health::passes_checks;
use super::monitor::START_LIMIT_MS;
use super::sidecars::has_sidecars;
use crate::host::View;
use crate::model::{ClosedPorts, Instance, Service, Spec, State, Version};

/// How long an instance may take to open its first port, if nothing shows that it ever will.
const FIRST_PORT_MS: u64 = 20_000;
/// The same for each further port.
const FURTHER_PORT_MS: u64 = 5000;
/// A shorter wait for a port is not worth a message.
const QUIET_MS: u64 = 1000;

/// What the closed ports of an instance mean for its readiness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortWait<'a> {
    /// It is ready without them from this time on.
    Until(Time),
    /// It must open this port, for which it has waited since that time.
    Required(&'a str, Time),
}

/// Returns what an instance waits for, unless its ports do not delay it.
pub(crate) fn port_wait<'a>(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &'a Instance,
) -> Option<PortWait<'a>> {
    let ClosedPorts { ports, since } = instance.closed_ports.as_deref()?;
    // A sidecar may be what opens the port, and may wait for this instance.
    if instance.ready_at.is_some()
        || instance.stopping.is_some()
        || instance.is_stopped()
        || has_sidecars(state, &service.id)
        || crate::planted("ClosedPortReady")
    {
        return None;
    }
    let version = service.version_of(instance);
    let (spec, stable) = (&version.spec, service.updated_by(version));
    let required = |port: &'a String| PortWait::Required(port, *since);
    // A deployed definition restarts as it ran, and a health check decides how long a program may take to start.
    if (service.stable.is_none() || stable.is_some())
        && let Some(port) = ports.iter().find(|port| spec.template.is_routed(port))
        && passes_checks(state, view, spec, instance)
    {
        let healthy = instance.tasks.iter().filter_map(|task| task.health.as_ref()?.first_success);
        return Some(PortWait::Required(port, healthy.fold(*since, Time::max)));
    }
    let is_silent = ports.len() >= spec.template.probed_ports().len();
    let mut inherited = inherited_ports(state, service, spec);
    inherited.retain(|port| port.has_answered || is_silent && !spec.template.has_own_checks());
    if let Some(port) = ports.iter().find(|port| inherited.iter().any(|own| own.port == **port)) {
        return Some(required(port));
    }
    if spec.template.has_own_checks() {
        return ports.iter().find(|port| has_moved_to(service, version, port)).map(required);
    }
    // A version that answers nowhere must not replace one that answers, whatever their ports.
    if let Some(stable) = stable.filter(|stable| is_silent && may_answer(service, stable))
        && let Some(port) =
            ports.iter().find(|port| service.opens(&stable.spec, port) != Some(false))
    {
        return Some(required(port));
    }
    // That includes one whose first deployment has not finished.
    if is_silent
        && service.stable.is_none()
        && service.ports.values().any(|states| states.values().any(|is_open| *is_open))
    {
        return ports.first().map(required);
    }
    let wait_ms = match ports.iter().find(|port| is_expected(service, version, port) == Some(true))
    {
        Some(port) if stable.is_some() || is_silent => return Some(required(port)),
        // A program can stop opening a port by itself, such as that of a setup page.
        Some(_) => START_LIMIT_MS,
        None if ports.iter().all(|port| is_expected(service, version, port).is_some()) => {
            return Some(PortWait::Until(view.now));
        }
        None if is_silent => FIRST_PORT_MS,
        None => FURTHER_PORT_MS,
    };
    let wait_ms =
        spec.update.deadline_ms.map_or(wait_ms, |deadline_ms| wait_ms.min(deadline_ms / 2));
    // A later time was recorded before the clock was set back.
    Some(PortWait::Until(if *since > view.now { view.now } else { view.timeout(*since, wait_ms) }))
}

/// Returns whether a version has a routed or published port that is not known to stay closed, or is known to open an exposed one.
fn may_answer(service: &Service, version: &Version) -> bool {
    let template = &version.spec.template;
    let (probed, has_clients) = (template.probed_ports(), template.entrances().next().is_some());
    // Workers often share the `expose` of their web server.
    probed
        .iter()
        .any(|entrance| service.opens(&version.spec, &entrance.port).unwrap_or(has_clients))
        || probed.is_empty() && has_clients
}

/// Returns whether an update leads a working route or published port to `port` instead.
fn has_moved_to(service: &Service, version: &Version, port: &str) -> bool {
    service.updated_by(version).is_some_and(|stable| {
        let mut moved = version.spec.template.moved_ports(&stable.spec.template);
        moved.any(|(old, new)| new == port && service.opens(&stable.spec, &old) == Some(true))
    })
}

/// Predicts whether a version opens a port: from its own instances, from the stable version, or from any other.
fn is_expected(service: &Service, version: &Version, port: &str) -> Option<bool> {
    service.opens(&version.spec, port).or_else(|| {
        let stable = service.updated_by(version)?;
        let was_opened =
            || service.ports.values().any(|states| states.get(port) == Some(&true)).then_some(true);
        has_moved_to(service, version, port)
            .then_some(true)
            .or(service.opens(&stable.spec, port))
            .or_else(was_opened)
    })
}

/// Describes the port that an instance has been waiting for.
pub(super) fn describe_wait(
    state: &State,
    view: View<'_>,
    service: &Service,
    instance: &Instance,
) -> Option<String> {
    let closed = instance
        .closed_ports
        .as_ref()
        .filter(|closed| view.now.since_ms(closed.since) >= QUIET_MS)?;
    let port = match port_wait(state, view, service, instance)? {
        PortWait::Required(port, _) => port,
        PortWait::Until(_) => closed.ports.first()?,
    };
    Some(describe_closed(&service.version_of(instance).spec, port))
}

/// Describes a closed port, with the usual causes if a route leads to it.
pub(crate) fn describe_closed(spec: &Spec, port: &str) -> String {
    let remedy = if spec.template.is_routed(port) {
        " (check the port of the route, and that the program listens on 0.0.0.0 rather than 127.0.0.1)"
    } else {
        ""
    };
    format!("port {port} accepts no connections{remedy}")
}
