//! Applies the events that change a service's replicas.

use std::sync::Arc;

use statemachine::{AgentId, Time};

use crate::model::{Instance, Replica, Service, Uuid};

/// Keeps the replica of a removed instance. That of a stateful instance ends with it.
pub(super) fn suspend(service: &mut Service, instance: &Instance) -> Option<()> {
    let replica = instance.replica.filter(|_| instance.reservation.is_none())?;
    let last = Instance { tasks: Vec::new(), ..instance.clone() };
    service.dormant.as_mut()?.insert(replica.id, Arc::new(last));
    Some(())
}

/// Removes a replica from the dormant ones, and returns its last instance.
pub(super) fn take(service: &mut Service, replica: Uuid) -> Option<Arc<Instance>> {
    service.dormant.as_mut()?.remove(&replica)
}

/// Takes a replica for an instance. A service keeps its containers from its first replica on.
pub(super) fn resume(service: &mut Service, replica: Uuid) -> Option<Arc<Instance>> {
    service.dormant.get_or_insert_default().remove(&replica)
}

pub(super) fn change(service: &mut Service, instance: Uuid, replica: Replica) -> Option<()> {
    let dormant = resume(service, replica.id);
    if let Some(running) = service.instances.get_mut(&instance) {
        Arc::make_mut(running).replica = Some(replica);
        return Some(());
    }
    suspend(service, &Instance { replica: Some(replica), ..Arc::unwrap_or_clone(dormant?) })
}

pub(super) fn restore(service: &mut Service, agent: AgentId, replica: Replica) -> Option<()> {
    service.dormant.get_or_insert_default();
    let unknown = Instance::new(replica.id, agent, Time(0), Time(0));
    suspend(service, &Instance { replica: Some(replica), is_adopted: true, ..unknown })
}
