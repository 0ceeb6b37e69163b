//! DESTROY: deletes persistent volumes and their data, leaving reserved disk.

use super::error::ConversionError;
use super::{AvailableResources, Plan};
use crate::commands::draft::Draft;
use crate::events::offer::OffersRescinded;
use crate::model::agent::Agent;
use crate::model::operation::Conversion;
use crate::model::state::State;
use crate::types::id::OfferId;
use crate::types::resources::{Resource, Resources};

/// Plans the destruction of volumes, which must exist and be unused.
pub(super) fn plan(agent: &Agent, named: &Resources) -> Result<Plan, ConversionError> {
    for volume in named {
        let is_volume = |held: &Resource| held == volume;
        if volume.volume_id().is_none() {
            return Err(ConversionError::NotVolume(volume.clone()));
        }
        if !agent.total.iter().any(is_volume) {
            return Err(ConversionError::VolumeUnknown(volume.clone()));
        }
        if agent.used.iter().any(is_volume) {
            return Err(ConversionError::VolumeInUse(volume.clone()));
        }
    }
    if !agent.total.contains(named) {
        return Err(ConversionError::NotOffered(named.clone()));
    }
    let converted = named.iter().map(Resource::without_volume).collect();
    Ok(Plan { kind: Conversion::Destroy, consumed: named.clone(), converted })
}

/// Rescinds all other offers that contain the shared volumes, because they become invalid.
pub(super) fn withdraw(
    draft: &mut Draft<'_>,
    available: &mut AvailableResources,
    volumes: &Resources,
) {
    let offers = offers_of(draft.state(), available, volumes);
    if !offers.is_empty() {
        draft.record(OffersRescinded { offers });
    }
    // The accepted offers may contain several copies of a shared volume.
    let copies = |rest: &Resources| rest.filtered(|held| volumes.iter().any(|it| it == held));
    let extra = copies(&available.rest).without(volumes);
    available.rest.remove_all(&extra);
    available.converted.remove_all(&copies(&available.converted));
}

fn offers_of(state: &State, available: &AvailableResources, volumes: &Resources) -> Vec<OfferId> {
    let agent = state.agents.get(&available.agent);
    let offers = agent.into_iter().flat_map(|agent| &agent.offers);
    offers
        .filter(|offer| {
            let offer = state.offers.get(*offer);
            let mut held = offer.into_iter().flat_map(|offer| &offer.resources);
            held.any(|held| volumes.iter().any(|volume| volume == held))
        })
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use crate::commands::operation::testing::{
        ROLE, check, check_rejected, confirm, subscribe, total, world,
    };
    use crate::offer::Operation;
    use crate::testing::{World, command_task, plus, reserved, resources, shared, volume};
    use crate::types::resources::Resources;
    use crate::{AgentId, FrameworkId, TaskState};

    fn creation(volume: &Resources) -> Vec<Operation> {
        let space = reserved(&resources("disk:64"), ROLE);
        vec![Operation::reserve(Ok(space)), Operation::create(Ok(volume.clone()))]
    }

    /// Creates the volume and a running task that uses it.
    fn used(volume: &Resources) -> (World, FrameworkId) {
        let (mut world, framework) = world();
        let mut task = command_task("t", AgentId(0), "cpus:1;mem:32");
        task.resources.add_all(volume);
        let mut operations = creation(volume);
        operations.push(Operation::Launch(vec![task]));
        world.operate(framework, operations);
        (world, framework)
    }

    #[test]
    fn a_volume_becomes_reserved_space_again() {
        for volume in [volume("v", ROLE, 64), shared(&volume("v", ROLE, 64))] {
            let mut operations = creation(&volume);
            operations.push(Operation::destroy(Ok(volume)));
            check(operations, &resources("disk:64"), &reserved(&resources("disk:64"), ROLE));
        }
    }

    #[test]
    fn only_existing_volumes_can_be_destroyed() {
        check_rejected(vec![Operation::destroy(Ok(volume("v", ROLE, 64)))]);
        check_rejected(vec![Operation::destroy(Ok(resources("cpus:1")))]);
        check_rejected(vec![Operation::destroy(Ok(resources("")))]);
        let mut operations = creation(&volume("v", ROLE, 64));
        operations.push(Operation::destroy(Ok(volume("v", ROLE, 63))));
        check(operations, &resources("disk:64"), &volume("v", ROLE, 64));
    }

    /// A disconnected agent receives only its final resources, so it needs the list to remove an old volume whose id
    /// was reused.
    #[test]
    fn destroyed_volumes_are_retained_until_the_agent_confirms() {
        let (mut world, framework) = world();
        let volume = volume("v", ROLE, 64);
        let mut operations = creation(&volume);
        operations.push(Operation::destroy(Ok(volume.clone())));
        operations.push(Operation::create(Ok(volume)));
        world.operate(framework, operations);
        let known = |world: &World| world.state.agents[&AgentId(0)].destroyed.clone();
        let [(_, number)] = known(&world).into_iter().collect::<Vec<_>>()[..] else {
            panic!("one")
        };
        confirm(&mut world, number.0 - 1);
        assert_eq!(known(&world).len(), 1);
        confirm(&mut world, number.0);
        assert!(known(&world).is_empty());
    }

    #[test]
    fn a_volume_in_use_cannot_be_destroyed() {
        let volume = shared(&volume("v", ROLE, 64));
        let (mut world, framework) = used(&volume);
        let destroy = Request::Destroy(Ok(volume.clone()));
        world.operate(framework, vec![Operation::Convert(destroy, Some("id".into()))]);
        assert!(total(&world).contains(&volume));
        let received = format!("{:?}", world.received(framework));
        assert!(received.contains("Persistent volumes in use: disk(eng/web)[v]:64"), "{received}");
        world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
        world.operate(framework, vec![Operation::destroy(Ok(volume.clone()))]);
        assert!(!total(&world).contains(&volume));
    }

    #[test]
    fn other_offers_of_a_shared_volume_are_rescinded() {
        let (mut world, framework) = world();
        let volume = shared(&volume("v", ROLE, 64));
        // The task does not use the volume, so it can be offered to two frameworks.
        let mut operations = creation(&volume);
        operations.push(Operation::Launch(vec![command_task("t", AgentId(0), "cpus:1;mem:32")]));
        world.operate(framework, operations);
        world.allocate();
        let mine = world.offers(framework);
        world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
        let other = subscribe(&mut world, None);
        world.allocate();
        let theirs = world.offers(other);
        let holds = |world: &World, offer| world.state.offers[offer].resources.contains(&volume);
        assert!(holds(&world, &mine[0]) && holds(&world, &theirs[0]));
        world.accept(framework, &mine, vec![Operation::destroy(Ok(volume.clone()))]);
        assert_eq!(world.offers(other), []);
        assert!(!total(&world).contains(&volume));
        assert!(
            total(&world)
                .contains(&plus(&resources("cpus:4"), &reserved(&resources("disk:64"), ROLE)))
        );
    }
}
