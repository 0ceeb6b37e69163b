//! Applies a step of autoscaling.

use std::sync::Arc;

use statemachine::Time;

use crate::model::{Scale, ScaleStep, Service};

/// Changes the count of the current version in place, so that steps do not displace the versions that a rollback needs.
pub(super) fn apply_step(service: &mut Service, at: Time, step: ScaleStep) {
    let current = Arc::make_mut(&mut service.current);
    current.defined_count.get_or_insert(step.from);
    current.scale = Scale::Count(step.to);
    service.versions.insert(service.current.at, service.current.clone());
    service.scaling.last_step = Some((at, step));
}
