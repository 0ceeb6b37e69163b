//! Reports work that can never start, and keeps it from blocking its correction.

use scheduler_admission::{Command, Context};
use scheduler_core::model::Spec;
use scheduler_core::placement::never_fits;
use scheduler_core::{jobs, services};

/// Returns why the run that a command creates from the latest definition cannot start.
pub(super) fn of_run(context: Context<'_>, command: &jobs::Command) -> Option<String> {
    let spec = match command {
        jobs::Command::Submit { spec, .. } => spec,
        jobs::Command::Repeat { uses_latest: false, .. } => return None,
        _ => &context.state.job(command.started_job()?)?.spec,
    };
    never_fits(context.view, &spec.task.needs)
}

/// Lets a definition that fits supersede a deployment that only waits for one that never does.
pub(super) fn unlock(context: Context<'_>, command: &mut Command) {
    let Command::Services(services::Command::Change(change)) = command else { return };
    let [new] = &change.services[..] else { return };
    let Some(service) = context.state.service(&new.id) else { return };
    let lock =
        service.rollout.and_then(|rollout| context.state.deployments.get(&rollout.deployment));
    let is_oversized = |spec: &Spec| never_fits(context.view, &spec.needs).is_some();
    let is_correction = change.deleted.is_empty()
        && change.deleted_groups.is_empty()
        && lock
            .is_some_and(|lock| lock.steps.iter().flatten().all(|action| action.service == new.id))
        && is_oversized(&service.current.spec)
        && !is_oversized(&new.spec);
    change.force |= is_correction;
}
