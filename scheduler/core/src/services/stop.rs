//! Builds the events that stop instances.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::Time;

use super::command::Rejection;
use crate::event::Event;
use crate::host::View;
use crate::model::{Evacuation, Instance, Path, Service, State, StopCause, Stopping, Uuid};
use crate::placement::evacuation_of;

pub(super) fn find<'a>(state: &'a State, id: &Path) -> Result<&'a Arc<Service>, Rejection> {
    state.service(id).ok_or_else(|| Rejection::NotFound(format!("service {id}")))
}

pub(super) fn stop(
    state: &State,
    now: Time,
    instances: &[(Path, Uuid)],
    cause: StopCause,
) -> Result<Vec<Event>, Rejection> {
    let mut events = Vec::new();
    for (service, id) in instances.iter().collect::<BTreeSet<_>>() {
        let service = find(state, service)?;
        let instance = service.instances.get(id);
        let instance = instance.ok_or_else(|| Rejection::NotFound(format!("instance {id}")))?;
        if instance.stopping.is_none() || cause == StopCause::Wiped {
            events.push(withdrawal(service, instance, cause, now));
        }
    }
    Ok(events)
}

/// Ends the delay of those instances that are withdrawn and still wait.
pub(super) fn release(state: &State, now: Time, instances: &[(Path, Uuid)]) -> Vec<Event> {
    let event = |(service, instance): &(Path, Uuid)| {
        let earlier = state.services.get(service)?.instances.get(instance)?.stopping?;
        let (service, stopping) = (service.clone(), Stopping { kill_at: now, ..earlier });
        let event = Event::InstanceWithdrawn { service, instance: *instance, stopping };
        (earlier.kill_at > now).then_some(event)
    };
    instances.iter().filter_map(event).collect()
}

/// Withdraws an instance. Only one that receives traffic waits before it is killed.
pub(crate) fn withdrawal(
    service: &Service,
    instance: &Instance,
    cause: StopCause,
    now: Time,
) -> Event {
    let delay_ms = if instance.accepts_traffic() { service.current.spec.withdrawal_ms } else { 0 };
    let kill_at = instance.stopping.map_or(now.after_ms(delay_ms), |it| it.kill_at);
    let stopping = Stopping::new(cause, kill_at);
    Event::InstanceWithdrawn { service: service.id.clone(), instance: instance.id, stopping }
}

/// Withdraws an instance that must leave its agent, with the drain, maintenance or shutdown that causes that.
pub(crate) fn evacuation(view: View<'_>, service: &Service, instance: &Instance) -> Event {
    let mut event = withdrawal(service, instance, StopCause::Evacuated, view.now);
    if let Event::InstanceWithdrawn { stopping, .. } = &mut event {
        let shutdown = service.shutdowns.get(&instance.agent).map(|_| Evacuation::Shutdown);
        stopping.evacuation = evacuation_of(view, instance.agent).or(shutdown);
    }
    event
}
