//! Rejects scaling settings that contradict each other or the rest of a definition.

use scheduler_core::State;
use scheduler_core::services::autoscale::{kept_scale, settings_of};
use scheduler_core::services::{Change, INSTANCES_MAX};
use scheduler_core::template::{Amount, Autoscale, Limit, Template};

use crate::definition::ServiceDefinition;
use crate::error::Error;

/// The leader keeps the measurements of this period in memory.
const SCALE_DOWN_AFTER_MS_MAX: u64 = 86_400_000;

/// Reports each contradiction with its field.
pub fn check(definition: &ServiceDefinition, error: &mut dyn FnMut(&str, &str)) {
    let Some(Autoscale { min, max, cpus, requests, scale_down_after }) =
        definition.lifecycle.autoscale
    else {
        return;
    };
    let template = &definition.template;
    if min <= max
        && definition.instances.is_some_and(|count| count > 0 && !(min..=max).contains(&count))
    {
        error(
            "instances",
            &format!(
                "must be within the range of autoscaling, {min} to {max}; it is only the initial count"
            ),
        );
    }
    let mut own = |field: &str, cause: &str| error(&format!("lifecycle/autoscale{field}"), cause);
    if min == 0 {
        own("/min", "must be at least 1");
    }
    if max < min {
        own("/max", &format!("must be at least the minimum, {min}"));
    } else if max > INSTANCES_MAX {
        own("/max", &format!("must be at most {INSTANCES_MAX}"));
    }
    if cpus.is_none() && requests.is_none() {
        own("", "requires a target per instance: cpus, requests or both");
    }
    for (field, target) in [("/cpus", cpus), ("/requests", requests)] {
        if target == Some(Amount::default()) {
            own(field, "must be at least 0.001");
        }
    }
    if let Some((_, limit)) =
        cpus.zip(cpu_limit(template)).filter(|(target, limit)| target.0.0 * 10 > limit.0.0 * 9)
    {
        own(
            "/cpus",
            &format!(
                "must be at most 90 % of the CPU limit of {}, or no load could add an instance",
                limit.0
            ),
        );
    }
    if requests.is_some() && template.routes.iter().all(|route| route.redirect.is_some()) {
        own(
            "/requests",
            "requires a route, because the ingress counts the requests; add one, or use cpus",
        );
    }
    if scale_down_after.is_some_and(|delay| delay.ms > SCALE_DOWN_AFTER_MS_MAX) {
        own("/scaleDownAfter", "must be at most 24 hours");
    }
    if let Some(cause) = obstacle(definition) {
        own("", cause);
    }
}

/// Returns the CPUs that an instance cannot exceed, if every container states a limit.
fn cpu_limit(template: &Template) -> Option<Amount> {
    let limits = template.containers.iter().map(|container| match container.limits?.cpus? {
        Limit::AtMost(limit) => Some(f64::from(limit)),
        Limit::Unlimited => None,
    });
    limits.sum::<Option<f64>>().map(Amount::of)
}

fn obstacle(
    ServiceDefinition { per_agent, template, lifecycle, .. }: &ServiceDefinition,
) -> Option<&'static str> {
    Some(if *per_agent {
        "cannot be combined with one instance per agent"
    } else if lifecycle.step {
        "cannot be used by a service that runs to completion"
    } else if !template.volumes.is_empty() || lifecycle.homes.is_some() {
        "cannot be used by instances with data of their own; scale the service manually"
    } else if template.is_exclusive() {
        "cannot be used with a volume that only one instance may write; mount it read-only, or mark the mount as `shared`"
    } else if template.network.joined().is_some() {
        "cannot be used by a service that joins another's network"
    } else {
        return None;
    })
}

/// Rejects a request that only sets the count of a service that scales itself, which would have no effect.
pub fn check_manual_count(state: &State, change: &Change) -> Result<(), Error> {
    for definition in change.services.iter().filter(|_| change.undoes.is_none()) {
        let Some(service) = state.service(&definition.id) else { continue };
        if let Some((Autoscale { min, max, .. }, _)) = settings_of(service)
            && definition.restores == Some(service.current.at)
            && kept_scale(Some(service), &definition.spec, definition.scale) != definition.scale
        {
            return Err(Error::Conflict(format!(
                "{} scales itself from {min} to {max} instances; change that range, or turn autoscaling off",
                service.id
            )));
        }
    }
    Ok(())
}
