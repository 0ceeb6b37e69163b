//! Decides whether the instances of a service may move to restore its spread, and when a move is over.

use std::sync::Arc;

use super::survey::{Standing, Timer, is_replaced_in_place, survey};
use crate::host::View;
use crate::model::{Instance, Move, Scale, Service, State, StopCause, Version, Workload};
use crate::placement::{Demand, Requirement};
use crate::template::{Backing, MountSource};
use crate::volumes::restore::may_lack_hosts;

/// The time in which a successor must be launched, and in which it must become healthy.
const LAUNCH_TIMEOUT_MS: u64 = 30_000;
const HEALTH_TIMEOUT_MS: u64 = 15 * 60_000;

/// The state of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Running,
    Completed,
    /// The instance stays, for this reason.
    Abandoned(&'static str),
}

/// Returns whether no instance has a volume or a host path that a successor elsewhere would lack.
pub(super) fn is_stateless(service: &Service, version: &Version) -> bool {
    !is_replaced_in_place(service, version)
        && version.spec.template.mount_points().all(|point| match point.backing {
            Backing::HostPath(_) => point.is_read_only,
            // The volume of a driver can be local to its agent.
            Backing::DockerVolume(..) => false,
            Backing::Cluster(mount) => !matches!(mount.source, MountSource::Group(_)),
            Backing::Anonymous | Backing::Tmpfs => true,
        })
}

/// Returns the version and the count of a service that nothing else changes, and that may run one more instance.
pub(crate) fn movable<'a>(
    state: &State,
    service: &'a Service,
) -> Option<(&'a Arc<Version>, usize)> {
    let version = service.target()?;
    let Scale::Count(count @ 2..) = version.scale else { return None };
    let is_movable = service.rollout.is_none()
        && !service.is_removed
        && super::current_failure(service).is_none()
        && !may_lack_hosts(state)
        && version.spec.update.maximum_surge_ppm > 0
        && version.spec.template.network.joined().is_none()
        && is_stateless(service, version)
        && super::container_data::obstacle(service).is_none()
        && !super::sidecars::has_sidecars(state, &service.id);
    is_movable.then_some((version, count as usize))
}

/// Returns whether a service has exactly its instances, and all are current and healthy.
pub(crate) fn is_settled(state: &State, view: View<'_>, service: &Service) -> bool {
    movable(state, service).is_some_and(|(version, count)| {
        let members =
            survey(state, view, service, version, &mut Timer { now: view.now, next: None });
        members.len() == count
            && members.iter().all(|member| {
                member.standing == Standing::Current && member.is_new && member.is_healthy
            })
    })
}

/// Returns the demand for the successor of an instance.
pub(crate) fn successor_demand(
    (state, view): (&State, View<'_>),
    service: &Service,
    version: &Version,
    leaving: &Instance,
) -> Demand {
    let spec = &version.spec;
    let mut demand = Demand::new(spec.needs.clone(), spec.priority, 1);
    demand.workload = Some(Workload::Service(service.id.clone()));
    demand.requirements = Requirement::of(spec);
    demand.require_network(state, &spec.template);
    for instance in service.instances.values() {
        demand.spread.add(view, &spec.needs, instance.agent, instance.id == leaving.id);
    }
    demand
}

/// Assesses a move. It yields to everything else that happens to its service. `is_blocked` says that the successor does not fit.
pub(crate) fn progress(
    (state, view): (&State, View<'_>),
    service: &Service,
    moving: Move,
    is_blocked: bool,
) -> Progress {
    match service.instances.get(&moving.instance) {
        Some(instance) if instance.is_stopped_for(StopCause::Evacuated) => {
            return Progress::Completed;
        }
        Some(instance) if instance.stopping.is_none() => {}
        _ => return Progress::Abandoned("the instance has stopped"),
    }
    if super::container_data::obstacle(service).is_some() {
        return Progress::Abandoned("a container may have data");
    }
    let Some((version, count)) = movable(state, service) else {
        return Progress::Abandoned("the service has changed");
    };
    let members = survey(state, view, service, version, &mut Timer { now: view.now, next: None });
    let (new, old): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|member| member.instance.launched_at >= moving.since);
    let is_intact = old.len() == count
        && old.iter().all(|member| {
            member.is_healthy
                && (member.standing == Standing::Current || member.instance.id == moving.instance)
        });
    let has_failed =
        service.last_failure.as_ref().is_some_and(|failure| failure.at >= moving.since)
            || new.iter().any(|member| member.standing != Standing::Current);
    let has_passed = |timeout_ms| view.timeout(moving.since, timeout_ms) <= view.now;
    if !is_intact {
        Progress::Abandoned("the other instances have changed")
    } else if has_failed {
        Progress::Abandoned("its successor has failed")
    } else if new.is_empty() && (is_blocked || has_passed(LAUNCH_TIMEOUT_MS)) {
        Progress::Abandoned("the agent cannot take its successor")
    } else if has_passed(HEALTH_TIMEOUT_MS) {
        Progress::Abandoned("its successor did not become healthy")
    } else {
        Progress::Running
    }
}

/// Returns the successor that an abandoned move must stop. Scaling down could otherwise delete an older container instead.
pub(crate) fn unwanted_successor<'a>(
    state: &State,
    view: View<'_>,
    service: &'a Service,
    moving: Move,
) -> Option<&'a Instance> {
    let Scale::Count(count) = service.target()?.scale else { return None };
    let active = service
        .instances
        .values()
        .map(AsRef::as_ref)
        .filter(|instance| instance.stopping.is_none());
    let (new, old): (Vec<&Instance>, Vec<_>) =
        active.partition(|instance| instance.launched_at >= moving.since);
    let is_surplus = super::container_data::needs_inspection(service)
        && service.rollout.is_none()
        && old.len() == count as usize;
    let are_serving = old.iter().all(|instance| super::is_serving(state, view.cluster, instance));
    new.first().copied().filter(|successor| is_surplus && (are_serving || !successor.is_ready()))
}
