//! The rules of autoscaling that depend only on the state. A controller chooses the steps from measurements.

use statemachine::Time;

use super::command::{Autoscaling, Rejection};
use super::stop::find;
use super::versions::launched_version;
use crate::event::Event;
use crate::host::View;
use crate::model::{Needs, Recovery, Scale, ScaleLimit, Service, Spec, State};
use crate::placement::consumption;
use crate::template::Autoscale;

/// Returns the settings and the count of a service that scales itself, unless it is stopped, suspended or removed. After a
/// failed update, they are those of the version that runs instead.
pub fn settings_of(service: &Service) -> Option<(Autoscale, u32)> {
    service.current.spec.lifecycle.autoscale?;
    let reverted =
        (service.recovery() == Some(Recovery::Revert)).then(|| launched_version(service)).flatten();
    let version = reverted.as_ref().unwrap_or(&service.current);
    let lifecycle = &version.spec.lifecycle;
    let Scale::Count(count @ 1..) = version.scale else { return None };
    Some((lifecycle.autoscale.filter(|_| !lifecycle.stopped && !service.is_removed)?, count))
}

/// Returns whether no deployment is changing the instances of a service, or has left it before its current version.
/// After a failed update, the version that runs instead must scale itself too.
pub fn is_settled(service: &Service) -> bool {
    service.rollout.is_none()
        && service.target == Some(service.current.at)
        && launched_version(service).is_some_and(|version| {
            version.spec.lifecycle.autoscale.is_some() && version.scale != Scale::Count(0)
        })
}

/// Returns the scale that a definition gets. With autoscaling, `requested` only starts, suspends or resumes the service.
pub fn kept_scale(existing: Option<&Service>, spec: &Spec, requested: Scale) -> Scale {
    let (Some(settings), Scale::Count(initial @ 1..)) = (spec.lifecycle.autoscale, requested)
    else {
        return requested;
    };
    let running =
        existing.filter(|service| !service.is_removed && !crate::planted("DeploymentResetsCount"));
    match running.map(uncapped_scale) {
        Some(Scale::Count(count @ 1..)) => Scale::Count(settings.bound(count)),
        _ => Scale::Count(settings.bound(initial)),
    }
}

/// Returns the scale of a service or, if it has not scaled since a lower `max` has cut its count, the scale before that.
fn uncapped_scale(service: &Service) -> Scale {
    let mut scale = service.current.scale;
    let newest_first = || service.versions.values().rev();
    for (version, earlier) in newest_first().zip(newest_first().skip(1)) {
        let (Scale::Count(count), Scale::Count(before)) = (version.scale, earlier.scale) else {
            break;
        };
        let is_capped =
            version.spec.lifecycle.autoscale.is_some_and(|settings| settings.max == count);
        if !is_capped
            || version.defined_count.is_some()
            || before < count
            || earlier.spec.lifecycle.autoscale.is_none()
        {
            break;
        }
        scale = earlier.scale;
    }
    scale
}

/// Returns how many further instances the tightest quota limit allows, and that limit.
pub fn quota_allowance(state: &State, view: View<'_>, needs: &Needs) -> Option<(u32, ScaleLimit)> {
    let roles = needs.role.ancestors().chain([needs.role.clone()]);
    let mut quotas =
        roles.filter_map(|role| Some((view.cluster.quotas.get(&role)?, role))).peekable();
    quotas.peek()?;
    let (consumed, mut allowances) = (consumption(state, view), Vec::new());
    for (quota, role) in quotas {
        for (name, needed) in needs.total().named() {
            let Some(limit) = quota.limits.get(&name) else { continue };
            let used = consumed.get(&*role).map_or(0, |amounts| amounts.get(&name).0);
            let instances =
                u32::try_from(limit.0.saturating_sub(used).max(0) / needed.0).unwrap_or(u32::MAX);
            allowances.push((
                instances,
                ScaleLimit::Quota { role: role.clone(), resource: name.as_str().into() },
            ));
        }
    }
    allowances.into_iter().min_by_key(|(instances, _)| *instances)
}

/// Records a decision of the controller, unless the service has changed since the state that the controller read.
pub(super) fn decide(state: &State, decision: &Autoscaling) -> Result<Vec<Event>, Rejection> {
    let Autoscaling { service: id, version, step, limit } = decision;
    let service = find(state, id)?;
    let settings = current_settings(service, *version);
    let is_valid = settings.is_some_and(|(settings, count)| {
        step.is_none_or(|step| step.from == count && settings.bound(step.to) == step.to)
    });
    if !is_valid {
        return Err(Rejection::Conflict(format!(
            "cannot scale {id}: it has changed since it was measured"
        )));
    }
    let scaled = step.map(|step| Event::ServiceAutoscaled { service: id.clone(), step });
    let limited = (service.scaling.limit != *limit)
        .then(|| Event::ScaleLimitChanged { service: id.clone(), limit: limit.clone() });
    Ok(scaled.into_iter().chain(limited).collect())
}

fn current_settings(service: &Service, version: Time) -> Option<(Autoscale, u32)> {
    settings_of(service).filter(|_| service.current.at == version && is_settled(service))
}
