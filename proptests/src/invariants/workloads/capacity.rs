//! A serving process is killed only if its service has enough others, or a user asked for that.

use scheduler_core::Event;
use scheduler_core::model::{Scale, Service, StopCause, Version};

use super::process::Process;
use super::{States, Workloads};
use crate::invariants::{Violation, require};

/// Notes which condemned processes their services can do without now. A kill cannot be revoked, so a later failure of
/// a replacement is no violation.
pub(super) fn cover(all: &mut Workloads, states: States<'_>, events: &[Event]) {
    let open = all.processes.values().filter(|it| it.is_condemned && !it.is_covered);
    let spare = open.filter(|it| is_excused(all, it, states, events) || is_spare(all, it, states));
    for task in spare.map(|it| it.task.clone()).collect::<Vec<_>>() {
        all.processes.entry(task).and_modify(|it| it.is_covered = true);
    }
}

pub(super) fn signalled(
    all: &mut Workloads,
    states: States<'_>,
    task: &str,
) -> Result<(), Violation> {
    let Some(process) = all.processes.get(task) else { return Ok(()) };
    let is_needed = process.has_served
        && process.serves()
        && process.is_condemned
        && !process.is_covered
        && !is_spare(all, process, states);
    let finding =
        require(!is_needed, "a serving instance is stopped only within the limits", || {
            format!("{task} is killed beside {} others that serve", others(all, process))
        });
    all.processes.entry(task.to_owned()).and_modify(|it| it.is_signalled = true);
    finding
}

fn service<'a>(process: &Process, states: States<'a>) -> Option<&'a Service> {
    let mut services = states.scheduler.services.values();
    services.find(|it| it.id.as_str() == process.start.program.workload).map(AsRef::as_ref)
}

/// Returns whether a user's request stops it. An instance with a volume cannot move, and is not interchangeable.
fn is_excused(all: &Workloads, process: &Process, states: States<'_>, events: &[Event]) -> bool {
    let Some(service) = service(process, states) else { return false };
    match stop_cause(process, states, events) {
        Some(StopCause::Requested | StopCause::Wiped) => true,
        Some(StopCause::Evacuated) if process.start.shared.is_some() => true,
        Some(StopCause::Evacuated | StopCause::Surplus) => {
            let mut replicas = service.replicas().map(|(_, replica)| replica.id.to_string());
            has_volume(&service.current) || replicas.any(|id| all.data.is_replica_written(&id))
        }
        _ => false,
    }
}

/// An unreachable instance is removed in the entry that withdraws it, so only the event has its cause.
fn stop_cause(process: &Process, states: States<'_>, events: &[Event]) -> Option<StopCause> {
    let withdrawal = events.iter().find_map(|event| match event {
        Event::InstanceWithdrawn { instance, stopping, .. }
            if process.task.contains(&instance.to_string()) =>
        {
            Some(*stopping)
        }
        _ => None,
    });
    let stored = || states.scheduler.instance_of(&process.task.as_str().into())?.1.stopping;
    withdrawal.or_else(stored).map(|it| it.cause)
}

fn is_spare(all: &Workloads, process: &Process, states: States<'_>) -> bool {
    let Some(service) = service(process, states).filter(|it| !it.is_removed) else { return true };
    others(all, process) >= service.target().map_or(0, |it| floor(it)).min(floor(&service.current))
}

/// Counts the other processes that serve, or whose failure the masters cannot know yet.
fn others(all: &Workloads, process: &Process) -> usize {
    let staying = all.of(&process.start.program.workload).filter(|it| !it.is_condemned);
    staying.filter(|it| it.serves() || it.is_presumed_alive.contains(&true)).count()
}

fn has_volume(version: &Version) -> bool {
    version.spec.needs.is_stateful() || version.spec.is_exclusive
}

fn floor(version: &Version) -> usize {
    let Scale::Count(count) = version.scale else { return 0 };
    let count = if version.spec.lifecycle.stopped { 0 } else { count as usize };
    let floor = (count * version.spec.update.minimum_healthy_ppm as usize).div_ceil(1_000_000);
    if has_volume(version) { floor.min(count.saturating_sub(1)) } else { floor }
}
