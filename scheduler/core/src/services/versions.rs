//! Answers what the history of a service means for its next launches.

use std::sync::Arc;

use crate::model::{FailedUpdate, Outcome, Recovery, Scale, Service, State, Version};

/// Returns the failure of the current version's deployment, unless it was rolled back or another deployment runs.
pub(crate) fn current_failure(service: &Service) -> Option<&Arc<FailedUpdate>> {
    let failure = service.failed_update.as_ref().filter(|_| service.rollout.is_none());
    failure.filter(|it| it.version == service.current.at)
}

/// Returns whether instances are replaced for their version: in a deployment, or because a failed one is reverted.
pub(super) fn replaces_outdated(service: &Service) -> bool {
    service.active_rollout().is_some()
        || service.recovery() == Some(Recovery::Revert) && !crate::planted("FailedVersionStays")
}

/// Returns the version that new instances get: the target, or after a failed update the last one that was deployed.
pub(crate) fn launched_version(service: &Service) -> Option<Arc<Version>> {
    let target = service.target()?;
    let version = fallback(service, target).unwrap_or_else(|| target.clone());
    // Unlike a start, a stop waits for no prerequisite.
    if service.current.spec.lifecycle.stopped || target.spec.lifecycle.stopped {
        return Some(Arc::new(Version { scale: Scale::Count(0), ..Version::clone(&version) }));
    }
    Some(version)
}

fn fallback(service: &Service, target: &Version) -> Option<Arc<Version>> {
    current_failure(service)?;
    let stable = service.versions.get(&service.stable?)?;
    let shape = |it: &Version| {
        (it.spec.needs.is_stateful(), it.spec.is_exclusive, it.scale == Scale::PerAgent)
    };
    match service.recovery() {
        // The steps of autoscaling since the failure are recorded in the failed version.
        Some(Recovery::Revert) if target.defined_count.is_some() => {
            return Some(Arc::new(Version { scale: target.scale, ..Version::clone(stable) }));
        }
        Some(Recovery::Revert) => return Some(stable.clone()),
        Some(Recovery::Keep) => return None,
        None => {}
    }
    let is_usable = stable.scale != Scale::Count(0)
        && stable.spec.fingerprint != target.spec.fingerprint
        && shape(stable) == shape(target);
    is_usable.then(|| Arc::new(Version { scale: target.scale, ..Version::clone(stable) }))
}

/// Returns whether the definition of `target` ran before `stable` replaced it.
pub(super) fn was_deployed(
    state: &State,
    service: &Service,
    target: &Version,
    stable: &Version,
) -> bool {
    let earlier = service.versions.range(..stable.at).map(|(_, it)| it);
    let mut same = earlier
        .filter(|it| it.spec.fingerprint == target.spec.fingerprint && it.scale != Scale::Count(0));
    same.any(|version| {
        // As for `service rollback`, a version counts as deployed once its outcome is no longer retained.
        let deployment = state.finished.iter().find(|it| it.version == version.at);
        deployment.is_none_or(|it| matches!(it.outcome, Some((_, Outcome::Succeeded))))
    })
}

/// Returns whether new instances of a version restore or update a service, instead of creating or enlarging it.
pub(super) fn is_replacing(service: &Service, version: &Version) -> bool {
    let count = |it: &Version| if let Scale::Count(count) = it.scale { count } else { u32::MAX };
    let stable = service.stable.and_then(|it| service.versions.get(&it));
    service.rollout.is_none() || stable.is_some_and(|it| count(it) >= count(version))
}

/// Returns whether the service was scaled after the change that `version` deploys, such as beside its canaries.
pub(super) fn is_rescaled(version: &Version) -> bool {
    version.scaled_at > version.changed_at
}

/// Returns the scale of a rollback to `previous`. A scale that was set in the middle of the update is kept.
pub(super) fn restored_scale(service: &Service, previous: &Version) -> Scale {
    let current = &service.current;
    let is_kept = is_rescaled(current)
        && current.changed_at > previous.at
        && !previous.spec.is_exclusive
        && matches!((current.scale, previous.scale), (Scale::Count(_), Scale::Count(_)));
    if is_kept { current.scale } else { previous.scale }
}
