//! Mutation tests of API calls. A malformed call must not panic, violate an invariant or affect
//! another framework.

mod calls;
mod foreign;
mod mutate;

use proptest::prelude::*;
use protocol::json;
use protocol::v1::{master, scheduler};
use statemachine::operation::{Operate, Request};
use statemachine::testing::{World, command_task, reserved, resources};
use statemachine::{
    AgentId, Command, Effect, FrameworkId, OfferId, State, agent, framework, offer,
};

use crate::auth::Permissions;
use crate::service::operator::{self, agents, maintenance, quota, weights};
use crate::service::scheduler::command::command;
use crate::service::scheduler::subscribe::{read_subscribe, read_update};
use crate::wire::validate;

/// The calling framework, and the one that must be unaffected.
const CALLER: FrameworkId = FrameworkId(0);
const BYSTANDER: FrameworkId = FrameworkId(1);

/// Creates two active agents, one deactivated agent and two frameworks. Each framework holds offers of both active
/// agents, and has a task and a reservation on the first. The ids of the task and the operation are the role name.
fn world() -> World {
    let mut world = World::new();
    for _ in 0..2 {
        world.agent("cpus(a):4;mem(a):512;disk(a):512;cpus(b):4;mem(b):512;disk(b):512");
    }
    let deactivated = world.agent("cpus:1;mem:64");
    world.must(agent::Deactivate { agent: deactivated });
    for (framework, role) in [(CALLER, "a"), (BYSTANDER, "b")] {
        assert_eq!(world.framework(&[&format!("{role}/x")]), framework);
        world.allocate();
        let task = command_task(role, AgentId(0), &format!("cpus({role}):1;mem({role}):64"));
        let refined = reserved(&resources(&format!("disk({role}):8")), &format!("{role}/x"));
        let reserve = offer::Operation::Convert(Request::Reserve(Ok(refined)), Some(role.into()));
        let operations = vec![offer::Operation::Launch(vec![task]), reserve];
        let offer = offer_of_first(&world, framework);
        world.accept(framework, &[offer], operations);
        world.allocate();
    }
    world.sent();
    world
}

/// Returns a framework's offer of the first agent.
fn offer_of_first(world: &World, framework: FrameworkId) -> OfferId {
    let mut offers = world.state.offers.values();
    let of = offers.find(|it| it.framework == framework && it.agent == AgentId(0));
    of.expect("an offer").id
}

/// Returns a framework's record, tasks, offers and reservations.
fn owned_state(state: &State, framework: FrameworkId) -> impl PartialEq + use<> {
    let tasks: Vec<_> = state.tasks_of(framework).cloned().collect();
    let offers = state.offers.values().filter(|offer| offer.framework == framework);
    let offers: Vec<_> = offers.cloned().collect();
    let reserved: Vec<_> = (0..2)
        .flat_map(|agent| state.agents[&AgentId(agent)].total.iter().cloned().collect::<Vec<_>>())
        .filter(|it| it.role().is_some_and(|role| role.starts_with('b')))
        .collect();
    (state.frameworks.get(&framework).cloned(), tasks, offers, reserved)
}

/// Converts a scheduler call as the service does after checking the stream id.
fn scheduler_command(world: &mut World, mut call: scheduler::Call) -> Option<Command> {
    use scheduler::call::Type;
    let r#type = validate::scheduler_call(&call).ok()?;
    let wire_id = call.framework_id.as_ref().map_or_default(|id| id.value.clone());
    if let (Type::Subscribe, Some(subscribe)) = (r#type, call.subscribe.take()) {
        // A SUBSCRIBE with the bystander's id is a legitimate failover.
        let command = read_subscribe(&subscribe, world.session()).ok()?;
        return (wire_id != "c-0001").then(|| command.into());
    }
    if wire_id != "c-0000" {
        return None; // The caller lacks that framework's stream id.
    }
    if let (Type::UpdateFramework, Some(update)) = (r#type, call.update_framework.take()) {
        return Some(read_update(CALLER, &update).ok()?.into());
    }
    command(&world.state, (CALLER, Permissions::ALL), r#type, call).ok()?
}

/// Converts a mutating operator call as the service does.
fn operator_command(state: &State, call: master::Call) -> Option<Command> {
    use master::call::Type;
    let r#type = operator::check(&call).ok()?;
    let parse = |name: &str| state.parse_agent(name);
    Some(match r#type {
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => {
            let (name, request) = operator::resources::read(&call)?;
            Operate { agent: parse(&name), request }.into()
        }
        Type::MarkAgentGone | Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent => {
            agents::command(parse(agents::agent_id(&call))?, &call).ok()?
        }
        Type::UpdateMaintenanceSchedule | Type::StartMaintenance | Type::StopMaintenance => {
            maintenance::command(call)
        }
        Type::UpdateWeights => {
            weights::command(&call.update_weights.unwrap_or_default().weight_infos).ok()?.into()
        }
        Type::UpdateQuota => quota::command(&call.update_quota.unwrap_or_default()).ok()?.into(),
        Type::Teardown => {
            let wire_id = call.teardown.unwrap_or_default().framework_id.value;
            let framework = state.framework_by_wire_id(&wire_id)?.id;
            framework::Teardown { framework }.into()
        }
        _ => return None,
    })
}

/// Checks that a scheduler call in JSON affects no other framework, and returns whether it was accepted. [`World::ask`]
/// checks that a rejected call changes nothing, and that an accepted one keeps all invariants and applies identically
/// on a replica.
fn check_scheduler(text: &str) -> bool {
    let mut world = world();
    let Ok(call) = json::from_slice::<scheduler::Call>(text.as_bytes()) else { return false };
    let Some(command) = scheduler_command(&mut world, call) else { return false };
    let before = owned_state(&world.state, BYSTANDER);
    let accepted = world.ask(command).is_ok();
    assert!(before == owned_state(&world.state, BYSTANDER), "the bystander was changed: {text}");
    let disturbs = |effect: &Effect| matches!(effect, Effect::Framework { to: BYSTANDER, .. });
    assert!(!world.sent().iter().any(disturbs), "the bystander received an event: {text}");
    world.pass_ms(600_000);
    world.allocate();
    accepted
}

/// Checks the invariants after an operator call, which may affect any framework.
fn check_operator(text: &str) -> bool {
    let mut world = world();
    let Ok(call) = json::from_slice::<master::Call>(text.as_bytes()) else { return false };
    let Some(command) = operator_command(&world.state, call) else { return false };
    let accepted = world.ask(command).is_ok();
    world.allocate();
    world.pass_ms(600_000);
    accepted
}

fn scheduler_calls() -> Vec<serde_json::Value> {
    let world = world();
    let offer = offer_of_first(&world, CALLER);
    calls::scheduler(&world.state.offer_text(offer))
}

#[test]
fn the_unmutated_calls_are_accepted() {
    for call in scheduler_calls() {
        assert!(check_scheduler(&call.to_string()), "{call}");
    }
    for call in calls::operator() {
        assert!(check_operator(&call.to_string()), "{call}");
    }
}

/// Each id in each call is replaced with an id that the caller does not own.
#[test]
fn foreign_ids_do_not_affect_their_owner() {
    let world = world();
    let offers = world.state.offers.values().filter(|offer| offer.framework == BYSTANDER);
    let offers: Vec<_> = offers.map(|offer| world.state.offer_text(offer.id)).collect();
    assert!(!offers.is_empty());
    for call in scheduler_calls() {
        for mutated in foreign::variants(&call, &offers) {
            check_scheduler(&mutated.to_string());
        }
    }
}

proptest! {
    #[test]
    fn mutated_scheduler_calls_affect_no_other_framework(call in mutate::any_of(scheduler_calls())) {
        check_scheduler(&call.to_string());
    }

    #[test]
    fn mutated_operator_calls_keep_the_invariants(call in mutate::any_of(calls::operator())) {
        check_operator(&call.to_string());
    }
}
