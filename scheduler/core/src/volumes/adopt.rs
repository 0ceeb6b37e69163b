//! Matches the volumes and tasks on the agents with the scheduler's instances.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::TaskKey;
use statemachine::resources::Resources;
use statemachine::task::Task;

use super::holding::{Holding, free_indexes, is_lost, locate, locate_at};
use super::name::instance_of_task;
use super::resize::host_ports;
use crate::event::Event;
use crate::model::{
    Health, Instance, InstanceTask, Path, Scale, Service, State, StopCause, Uuid, Version,
    VolumeOwner, VolumeRecord,
};

/// Returns the event that keeps the launch count of the instance that `event` forgets. If its volumes are found again,
/// they continue from that count, and so repeat no task id.
pub(crate) fn kept_launch_count(state: &State, event: &Event) -> Option<Event> {
    let launches = match event {
        Event::InstanceRemoved { service, instance } => {
            state.services.get(service)?.instances.get(instance)?.incarnation
        }
        Event::ReservationReleased { instance } => state.retained.get(instance)?.last_use.launches,
        _ => return None,
    };
    (launches > state.kept_launch_count.unwrap_or(1)).then_some(Event::LaunchCountKept { launches })
}

/// Returns the events that remove a stateful instance and keep its volumes.
pub(crate) fn retention(service: &Service, instance: &Instance) -> [Event; 2] {
    let needs = &service.version_of(instance).spec.needs;
    let own = VolumeRecord::of_instance(&service.id, service.owner.as_ref(), needs, instance);
    let retained = VolumeRecord { owner: VolumeOwner::Service, ..own };
    [
        Event::InstanceDetached { service: service.id.clone(), instance: instance.id },
        Event::VolumesRetained { retained: Arc::new(retained) },
    ]
}

/// Iterates over the tasks with a service's ids that have not terminated, and belong to no instance.
pub(crate) fn strays<'a>(
    state: &'a State,
    cluster: &'a statemachine::State,
    service: &Path,
) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
    let prefix = service.task_prefix();
    let first =
        state.framework.map(|framework| TaskKey { framework, task: prefix.as_str().into() });
    let tasks = first.into_iter().flat_map(|first| cluster.tasks.range(first..));
    let own = tasks.take_while(move |(key, _)| {
        Some(key.framework) == state.framework && key.task.starts_with(&prefix)
    });
    own.map(|(_, task)| task)
        .filter(|it| !it.state.is_terminal() && !state.owners.contains_key(&it.key.task))
}

/// Returns the next events that give a service what the agents hold for it. Each group assumes that the earlier ones
/// are applied, so the caller repeats until none are left. Without a `target`, it gets no new instances.
pub(crate) fn adoptions(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
    target: Option<&Arc<Version>>,
    has_strays: bool,
) -> Vec<Event> {
    let mut events = Vec::new();
    if service.current.spec.needs.is_stateful() {
        events = relocations(cluster, service);
        if events.is_empty() {
            events = indexes(service);
        }
        if let Some(target) = target.filter(|_| events.is_empty()) {
            events = take_up(state, cluster, service, target);
        }
    }
    if let Some(target) = target.filter(|_| events.is_empty() && has_strays) {
        events = running(state, cluster, service, target);
    }
    events
}

fn adopted(service: &Service, instance: Instance) -> Event {
    Event::InstanceAdopted { service: service.id.clone(), instance: Arc::new(instance) }
}

/// Moves instances to the agent id that has their volumes now. The agent killed their tasks before it changed its id.
fn relocations(cluster: &statemachine::State, service: &Service) -> Vec<Event> {
    let mut events = Vec::new();
    for instance in service.instances.values() {
        let agent = locate(cluster, instance).map(|it| it.agent.id);
        let Some(agent) = agent.filter(|it| *it != instance.agent) else { continue };
        if !instance.is_stopped() {
            let (service, instance) = (service.id.clone(), instance.id);
            events.push(Event::InstanceStopped { service, instance });
        }
        let moved = Instance { agent, tasks: Vec::new(), ..Instance::clone(instance) };
        events.push(adopted(service, moved));
    }
    events
}

/// Numbers the instances without an index, such as those that Marathon launched.
fn indexes(service: &Service) -> Vec<Event> {
    let unnumbered = service.instances.values().filter(|it| it.reservation.is_some());
    let mut unnumbered: Vec<_> = unnumbered.filter(|it| it.index.is_none()).collect();
    unnumbered.sort_by_key(|it| it.is_stopped_for(StopCause::Surplus));
    let indexed = |(it, index): (&Arc<Instance>, u32)| Event::InstanceIndexed {
        service: service.id.clone(),
        instance: it.id,
        index,
    };
    unnumbered.into_iter().zip(free_indexes(service)).map(indexed).collect()
}

/// Turns retained volumes into stopped instances while the service has too few.
fn take_up(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
    target: &Version,
) -> Vec<Event> {
    let Scale::Count(desired) = target.scale else { return Vec::new() };
    let suits = |it: &&Arc<VolumeRecord>| {
        it.is_for(&service.id) && it.mismatch(&target.spec.needs, service.owner.as_ref()).is_none()
    };
    let is_used = |it: &VolumeRecord| locate_at(cluster, it.place()).is_some_and(Holding::is_used);
    let mut candidates: Vec<&VolumeRecord> =
        state.retained.values().filter(suits).map(AsRef::as_ref).collect();
    candidates.sort_by_cached_key(|it| (!is_used(it), it.last_use.is_surplus, it.index));
    for candidate in candidates.into_iter().filter(|_| !crate::planted("FoundVolumesIgnored")) {
        let mut instances = service.instances.values();
        match instances.find(|it| it.index.is_some() && it.index == candidate.index) {
            None if service.instances.len() < desired as usize => {
                let holding = locate_at(cluster, candidate.place());
                let agent = holding.map_or(candidate.agent, |it| it.agent.id);
                let instance =
                    Instance { agent, is_adopted: true, ..candidate.instance(target.at) };
                return vec![adopted(service, instance)];
            }
            // An operator replaced the instance after the backup.
            Some(it) if it.is_stopped() && is_lost(cluster, service, it) && is_used(candidate) => {
                return retention(service, it).into();
            }
            _ => {}
        }
    }
    Vec::new()
}

/// Adopts the tasks that were launched after the backup, if they have the containers of the definition.
fn running(
    state: &State,
    cluster: &statemachine::State,
    service: &Service,
    target: &Version,
) -> Vec<Event> {
    let mut launches: BTreeMap<(Uuid, u32), BTreeMap<&str, &Task>> = BTreeMap::new();
    for task in strays(state, cluster, &service.id).filter(|it| it.kill.is_none()) {
        let named = instance_of_task(&task.key.task).filter(|it| it.0 == service.id);
        if let Some((_, id, name, incarnation)) = named {
            launches.entry((id, incarnation)).or_default().insert(name, task);
        }
    }
    let spec = &target.spec;
    let adopt = |((id, incarnation), named): ((Uuid, u32), BTreeMap<&str, &Task>)| {
        let tasks = spec.tasks.iter().map(|it| named.get(&*it.name).copied());
        let tasks = tasks.collect::<Option<Vec<&Task>>>().filter(|it| it.len() == named.len())?;
        let (first, known) = (*tasks.first()?, service.instances.get(&id));
        let resources: Resources = tasks.iter().flat_map(|it| &it.resources).cloned().collect();
        let is_possible = match known {
            Some(it) => {
                it.is_stopped() && it.agent == first.agent && !it.is_stopped_for(StopCause::Wiped)
            }
            None => !spec.needs.is_stateful() && !state.is_known_reservation(id),
        };
        let previous = known.map_or(&[][..], |it| &it.ports);
        is_possible.then(|| Instance {
            incarnation,
            tasks: tasks.iter().map(|it| instance_task(it)).collect(),
            ports: host_ports(&spec.needs, previous, &resources, &resources),
            reservation: known.and_then(|it| it.reservation.clone()),
            index: known.and_then(|it| it.index),
            home: known.and_then(|it| it.home.clone()),
            is_adopted: true,
            ..Instance::new(id, first.agent, target.at, first.launched_at)
        })
    };
    // An instance gets its latest incarnation.
    let instances: BTreeMap<Uuid, Instance> =
        launches.into_iter().filter_map(adopt).map(|it| (it.id, it)).collect();
    instances.into_values().map(|it| adopted(service, it)).collect()
}

fn instance_task(task: &Task) -> InstanceTask {
    let result = task.statuses.iter().rev().find_map(|it| Some((it.healthy?, it.at)));
    let health = result.map(|(is_healthy, at)| {
        let success = is_healthy.then_some(at);
        Box::new(Health {
            failures: (!is_healthy).into(),
            first_success: success,
            last_success: success,
            last_failure: (!is_healthy).then_some(at),
            cause: None,
        })
    });
    InstanceTask { id: task.key.task.clone(), health, ended: None }
}
