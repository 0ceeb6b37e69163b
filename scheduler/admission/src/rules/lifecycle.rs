//! The rules for a service's restart policy and prerequisites.

use scheduler_core::services::DEPENDENCIES_MAX;
use scheduler_core::template::{Lifecycle, Restart, Template};

use super::{Errors, PATH_BYTES_MAX, is_label};
use crate::definition::Update;
use crate::schema::ITEMS_MAX;

const SCRATCH_BYTES_MAX: usize = 4096;

/// Checks the restart policy and the prerequisites of a service.
pub(crate) fn check_lifecycle(
    lifecycle: &Lifecycle,
    template: &Template,
    update: Update,
    error: Errors<'_>,
) {
    let Lifecycle {
        restart,
        retries,
        step,
        waits_for,
        rollback: _,
        monitor,
        keeps_containers,
        scratch,
        homes,
        stopped,
        stop_timeout,
        autoscale: _,
        failover: _,
        members,
    } = lifecycle;
    if let Some(members) = members {
        super::members::check_members(members, template, &mut *error);
    }
    if *keeps_containers && template.pod.is_some() {
        error("lifecycle/keepsContainers", "is not supported in a pod");
    }
    let is_docker = template.pod.is_none()
        && template.containers.iter().all(scheduler_core::template::Container::is_docker);
    if !keeps_containers && (*stopped || !(scratch.is_empty() || is_docker) || homes.is_some()) {
        error("lifecycle/keepsContainers", "is required by scratch, homes and stopped");
    }
    if homes
        .as_ref()
        .is_some_and(|all| all.len() > ITEMS_MAX || all.iter().any(|it| it.len() > PATH_BYTES_MAX))
    {
        error("lifecycle/homes", &format!("must be at most {ITEMS_MAX} hostnames"));
    }
    if stop_timeout.is_some() && !stopped {
        error("lifecycle/stopTimeout", "requires stopped");
    }
    if scratch.iter().any(|path| !path.starts_with('/'))
        || scratch.concat().len() > SCRATCH_BYTES_MAX
    {
        error(
            "lifecycle/scratch",
            &format!("must be absolute paths of at most {SCRATCH_BYTES_MAX} bytes in all"),
        );
    }
    if update.auto_rollback
        && update.deadline.is_none()
        && monitor.is_none()
        && *restart != Restart::Never
        && retries.is_none()
    {
        error("update/autoRollback", "requires a deadline");
    }
    if *restart != Restart::Always && (template.pod.is_some() || !template.volumes.is_empty()) {
        error("lifecycle/restart", "must be always in a pod, and with volumes of its own");
    }
    if retries.is_some() && *restart != Restart::OnFailure {
        error("lifecycle/retries", "requires the policy onFailure");
    }
    if *step && (*restart == Restart::Always || update.canaries > 0) {
        error("lifecycle/step", "requires the policy onFailure or never, and no canaries");
    }
    if template.network.joined().is_some_and(|name| waits_for.iter().all(|it| it.service != name)) {
        error("lifecycle/waitsFor", "must name the service whose network it joins");
    }
    if waits_for.len() > DEPENDENCIES_MAX || waits_for.iter().any(|it| !is_name(&it.service)) {
        let cause = format!("must name at most {DEPENDENCIES_MAX} services, without their group");
        error("lifecycle/waitsFor", &cause);
    }
}

/// Returns whether a text is one segment of an id.
fn is_name(text: &str) -> bool {
    text.split('.').all(is_label)
}
