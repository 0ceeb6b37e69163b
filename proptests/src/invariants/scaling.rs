//! Autoscaling moves a count only towards what the true load needs, and nothing else changes that count.

use scheduler_core::model::{Scale, Service};
use scheduler_core::template::Variable;
use scheduler_core::{Event, State};

use super::{Violation, require};

/// The variable that states a service's total load, in thousandths of a CPU.
pub const LOAD_VARIABLE: &str = "LOAD";
/// What one instance should use.
pub const TARGET_MILLICPUS: u64 = 500;
/// The highest count.
pub const MAXIMUM: u8 = 4;

/// Returns the true load of a service that scales itself.
pub fn load(service: &Service) -> Option<u64> {
    let Variable::Text(text) =
        service.current.spec.template.containers.first()?.environment.get(LOAD_VARIABLE)?
    else {
        return None;
    };
    text.parse().ok()
}

/// Returns the count that its load needs.
pub fn needed(service: &Service) -> Option<u32> {
    Some(load(service)?.div_ceil(TARGET_MILLICPUS).clamp(1, MAXIMUM.into()) as u32)
}

/// Checks an event that `state` does not include yet.
pub(super) fn event(state: &State, event: &Event) -> Result<(), Violation> {
    let Some(service) = event.service().and_then(|id| state.service(id)) else { return Ok(()) };
    let (Some(needed), Scale::Count(count)) = (needed(service), service.current.scale) else {
        return Ok(());
    };
    let describe = || format!("{event:?} at {count} instances, for a load of {needed}");
    match event {
        Event::ServiceAutoscaled { step, .. } => {
            let approaches =
                step.to != count && (count.min(needed)..=count.max(needed)).contains(&step.to);
            require(
                approaches && step.from == count && service.rollout.is_none(),
                "autoscaling follows the load",
                describe,
            )
        }
        Event::ServiceDefined { scale, .. } => require(
            *scale == Scale::Count(count),
            "a deployment keeps an autoscaled count",
            describe,
        ),
        _ => Ok(()),
    }
}
