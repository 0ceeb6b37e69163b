//! A starting task can fetch its secret, and a finished deployment leaves no process with another version of it.

use platform_state::secrets::Event::SecretSet;
use scheduler_core::Event;
use scheduler_core::services::secrets::launched_on;
use statemachine::Time;

use super::process::Process;
use super::{States, Workloads};
use crate::client::definition::SECRET;
use crate::invariants::{Violation, require};

/// Returns the version that the masters send to the agent of a starting process, if they know its launch.
pub(super) fn fetch(process: &Process, states: States<'_>) -> Result<Option<Time>, Violation> {
    let States { cluster, scheduler } = states;
    let version = process.record(cluster).and_then(|task| {
        scheduler.instance_of(&task.key.task).filter(|(it, _)| !it.is_removed)?;
        let (spec, _) = launched_on((scheduler, cluster), task.agent, &task.key.task)?;
        spec.secrets.get(SECRET).copied()
    });
    let is_stored = version.is_none_or(|it| scheduler.platform.secrets.value(SECRET, it).is_some());
    require(is_stored, "a definition in use has its secrets", || process.task.clone())?;
    Ok(version)
}

/// Checks the services whose deployment has finished in the newest entry.
pub(super) fn deployed(
    all: &Workloads,
    States { scheduler, .. }: States<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    for event in events {
        let Event::RolloutFinished { service, .. } = event else { continue };
        let Some(service) = scheduler.service(service).filter(|it| it.rollout.is_none()) else {
            continue;
        };
        let Some(pinned) = service.current.spec.secrets.get(SECRET) else { continue };
        let stale = all.of(service.id.as_str()).find(|process| {
            let instance = scheduler.instance_of(&process.task.as_str().into());
            process.secret.is_some_and(|it| it != *pinned)
                && process.is_presumed_alive[1]
                && instance.is_some_and(|(_, it)| it.accepts_traffic())
        });
        require(stale.is_none(), "a task has the secret of its service's version", || {
            format!("{:?} lacks {pinned}", stale.map(|it| (&it.task, it.secret)))
        })?;
    }
    Ok(())
}

/// Checks that a changed secret has a new version of every service that uses it. The state includes that version.
pub(in crate::invariants) fn set(
    state: &scheduler_core::State,
    event: &Event,
) -> Result<(), Violation> {
    let Event::Platform(platform_state::Event::Secrets(SecretSet { name, version, .. })) = event
    else {
        return Ok(());
    };
    let outdated = state.services.values().filter(|it| !it.is_removed).find(|it| {
        let spec = &it.current.spec;
        spec.template.secrets().any(|it| *it == **name) && spec.secrets.get(name) != Some(version)
    });
    require(outdated.is_none(), "a changed secret updates its services", || {
        format!("{:?}", outdated.map(|it| &it.id))
    })
}
