//! Keeps moves and restarts from destroying data in a container's writable layer or memory.

use std::fmt;

use statemachine::cluster::FeatureLevel;
use task_preparation::replica::Contents;

use crate::host::View;
use crate::model::operations::HostData;
use crate::model::{
    Criterion, Evacuation, Instance, Replica, Scale, Service, Spec, State, StopCause, Version,
};
use crate::placement::maintenance_period;
use crate::template::{Command, Probe};

/// Why the instances of a service stay on their agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The replica with this number has data in its writable layer.
    Files(u32),
    /// Clients may have stored data in a replica's memory.
    Listener,
    /// The same, for a service that does not keep its containers.
    Reachable,
    /// Its instances would stay even with disposable containers, so no remedy applies.
    Bound,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REMEDY: &str =
            "if that is disposable, set x-mesolith.scratch to true, or --scratch /";
        const MEMORY: &str = "without a route or a published port, so it may have data in memory";
        match self {
            Self::Files(number) => write!(
                f,
                "replica {number} has written data outside volumes, which a move would delete; {REMEDY}"
            ),
            Self::Listener => write!(f, "it accepts connections {MEMORY}; {REMEDY}"),
            Self::Reachable => write!(
                f,
                "it can accept connections {MEMORY}; add an HTTP health check, or spread it with `service restart`"
            ),
            Self::Bound => {
                f.write_str("its instances have data on their hosts, or are replaced in place")
            }
        }
    }
}

/// Returns whether the definition declares everything in its containers disposable.
fn is_scratch(spec: &Spec) -> bool {
    spec.lifecycle.scratch.iter().any(|path| path == "/")
}

/// Returns whether the definition shows that any instance can serve any request.
fn is_interchangeable(spec: &Spec) -> bool {
    let is_url = |text: &String| text.contains("http://") || text.contains("https://");
    let mut checks = spec.template.containers.iter().flat_map(|container| &container.health_checks);
    spec.lifecycle.autoscale.is_some()
        || spec.template.entrances().next().is_some()
        || checks.any(|check| match &check.probe {
            Probe::Command(Command::Shell(text)) => is_url(text),
            Probe::Command(Command::Exec { arguments, .. }) => arguments.iter().any(is_url),
            other => matches!(other, Probe::Http { .. }),
        })
}

/// Returns why a service stays, if its containers may have data.
pub fn obstacle(service: &Service) -> Option<Obstacle> {
    let data = data_at_risk(service)?;
    Some(if super::moves::is_stateless(service, &service.current) { data } else { Obstacle::Bound })
}

/// Returns what a move might destroy. The replicas run the same program, so one with data keeps all in place.
fn data_at_risk(service: &Service) -> Option<Obstacle> {
    let spec = &*service.current.spec;
    if !has_replicas(service) {
        let is_reachable =
            spec.template.ports().next().is_some() || spec.template.network.cluster().is_some();
        return (is_reachable && !is_interchangeable(spec)).then_some(Obstacle::Reachable);
    }
    let (_, fullest) = service.replicas().max_by_key(|(_, replica)| replica.contents)?;
    match fullest.contents.filter(|_| needs_inspection(service))? {
        Contents::Files => Some(Obstacle::Files(fullest.number)),
        Contents::Listener => (!is_interchangeable(spec)).then_some(Obstacle::Listener),
        Contents::Empty => None,
    }
}

/// Returns whether agents keep the containers of a service. Those of Apache Mesos cannot, although it may need that.
fn has_replicas(service: &Service) -> bool {
    service.needs_replicas() && (service.dormant.is_some() || service.current.spec.is_compose())
}

/// Returns whether an instance may move only after its agent has inspected it.
pub(crate) fn needs_inspection(service: &Service) -> bool {
    has_replicas(service)
        && !is_scratch(&service.current.spec)
        && !crate::planted("MoveDeletesFiles")
}

/// Returns whether the container of an instance that stops or `has_exited` must be kept, because its agent has `found` files
/// in it and its successor may start on another host.
pub(crate) fn needs_rescue(
    (state, view): (&State, View<'_>),
    (service, instance): (&Service, &Instance),
    found: Replica,
    has_exited: bool,
) -> bool {
    if !needs_inspection(service) {
        return false;
    }
    let stopping = instance.stopping;
    let is_host_leaving =
        view.cluster.agents.get(&instance.agent).is_none_or(|own| own.drain.is_some())
            || stopping.is_some_and(|it| it.evacuation == Some(Evacuation::Shutdown))
            || maintenance_period(view, instance.agent).is_some_and(|own| own.contains(&view.now));
    // No request is behind a move for the spread, so even temporary files undo it.
    if instance.is_stopped_for(StopCause::Evacuated) && !is_host_leaving {
        let known = instance.replica.and_then(|replica| replica.contents);
        return found.contents == Some(Contents::Files) && known < found.contents;
    }
    let drain = state.operations.drain_of(instance.agent).map(|(_, drain)| drain);
    let may_move = match stopping.map(|it| it.cause) {
        None => has_exited,
        Some(StopCause::Evacuated | StopCause::Preempted | StopCause::TaskFailed) => true,
        // The replica that has the data replaces a usurper.
        Some(StopCause::Requested) => {
            drain.is_some() || !is_usurper(view, service, &service.current, instance)
        }
        Some(StopCause::Outdated) if service.keeps_container(instance, &service.current) => true,
        // These give the container up, unless they only stop the service.
        Some(
            StopCause::Outdated
            | StopCause::Surplus
            | StopCause::Unhealthy
            | StopCause::Wiped
            | StopCause::Removed,
        ) => service.current.spec.lifecycle.stopped,
    };
    may_move
        && found.has_files()
        && view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
        && drain.is_none_or(|drain| !drain.discarded.covers(&HostData::Files(service.id.clone())))
}

/// Returns whether an instance started beside a predecessor that turned out to have data: one that saves when it is
/// stopped, or one whose host has returned. In that case, an instance that has data itself stays.
pub(super) fn is_usurper(
    view: View<'_>,
    service: &Service,
    version: &Version,
    instance: &Instance,
) -> bool {
    let Some(own) = instance.replica else { return false };
    service.dormant_replicas().any(|(last, replica)| {
        let is_replaced = last.silence.is_none()
            && last
                .stopping
                .is_none_or(|it| matches!(it.cause, StopCause::Outdated | StopCause::Evacuated));
        let has_returned = view.cluster.agents.get(&last.agent).is_some_and(|it| it.is_active());
        replica.number == own.number
            && replica.created_at < own.created_at
            && replica.has_data
            && last.passes_data_to(version)
            && (is_replaced || has_returned && !own.has_data)
    })
}

/// Iterates over the rescued replicas that do not run, and that `version` can still start.
pub(crate) fn rescued<'a>(
    service: &'a Service,
    version: &'a Version,
) -> impl Iterator<Item = (&'a Instance, Replica)> {
    service.dormant_replicas().filter(move |(last, replica)| {
        replica.is_rescued && service.keeps_container(last, version) && !is_scratch(&version.spec)
    })
}

/// Iterates over the rescued replicas whose files no running container has.
pub fn spare_replicas(service: &Service) -> impl Iterator<Item = (&Instance, Replica)> {
    rescued(service, &service.current).filter(|(_, replica)| is_spare(&service.current, *replica))
}

/// Returns whether a rescued replica runs again only if its service is scaled up, or loses another.
pub(super) fn is_spare(version: &Version, replica: Replica) -> bool {
    replica.is_rescued && matches!(version.scale, Scale::Count(count) if replica.number > count)
}

/// Returns whether an instance is the successor in a move that must be undone.
pub(super) fn displaces_rescued(service: &Service, version: &Version, instance: &Instance) -> bool {
    instance.grounds == [Criterion::Move]
        && instance.replica.is_some_and(|own| {
            own.contents < Some(Contents::Files)
                && rescued(service, version).any(|(_, replica)| {
                    replica.number == own.number && replica.created_at < own.created_at
                })
        })
}
