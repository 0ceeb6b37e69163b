//! Tests of restore detection, id uniqueness and the conflicts that adoption resolves.

use crate::adoption::AdmitAgent;
use crate::agent::{DrainAgent, MarkGone, Unregister};
use crate::framework::Disconnect;
use crate::offer::Operation;
use crate::operation::{Operate, OperationState, Request};
use crate::testing::{Restore, World, command_task, reported_states, reserved, resources, volume};
use crate::{
    AgentId, Directive, Effect, EventNumber, FrameworkId, FrameworkMessage, Reason, Rejection,
    Reply, State, TaskKey, TaskState,
};

const TOTAL: &str = "cpus:8;mem:1024;disk:100";

const AGENT: AgentId = AgentId(0);

const FRAMEWORK: FrameworkId = FrameworkId(0);

fn populated(mut world: World) -> World {
    world.agent(TOTAL);
    world.framework(&["db"]);
    world
}

fn cluster() -> World {
    populated(World::at_latest_level())
}

fn create_volume(world: &mut World, agent: AgentId) {
    let space = reserved(&resources("disk:10"), "db");
    for request in [Request::Reserve(Ok(space)), Request::Create(Ok(volume("rows", "db", 10)))] {
        world.must(Operate { agent: Some(agent), request });
    }
}

/// Restores a backup that lacks a volume and the running task `t`.
fn lose_history(world: &mut World) -> Restore {
    let backup = world.state.clone();
    create_volume(world, AGENT);
    world.run(FRAMEWORK, "cpus:6");
    world.restore(&backup)
}

fn adopt(world: &mut World, restore: &Restore) {
    let hello = restore.hello(world, AGENT);
    assert_eq!(world.must(hello), Reply::Registered(AGENT));
    let (agent, expected) = (&world.state.agents[&AGENT], &restore.lost.agents[&AGENT]);
    assert_eq!((&agent.total, &agent.used), (&expected.total, &expected.used));
}

fn resubscribe(world: &mut World) {
    let subscribe = world.subscription(Some("c-0000"), &["db"]);
    world.subscribe(subscribe);
}

fn directives(world: &mut World) -> Vec<Directive> {
    let to_agents = world.sent().into_iter().filter_map(|effect| match effect {
        Effect::Agent { directive, .. } => Some(directive),
        _ => None,
    });
    to_agents.collect()
}

#[test]
fn an_agent_that_is_ahead_is_detected_after_further_elections() {
    let mut world = cluster();
    let mut restore = lose_history(&mut world);
    for term in 3..6 {
        let hello = AdmitAgent { inventory: None, ..restore.hello(&mut world, AGENT) };
        assert_eq!(world.ask(hello), Err(Rejection::InventoryRequired("c-S0".into())));
        world.pass_ms(10);
        restore.term_start = world.state.cluster.events;
        world.lead(term);
    }
    adopt(&mut world, &restore);
    let sent = directives(&mut world);
    let [Directive::Resources { total, number, .. }] = &sent[..] else { panic!("{sent:?}") };
    assert!(total.contains(&volume("rows", "db", 10)) && *number > restore.lost.cluster.events);
}

#[test]
fn an_ordinary_failover_adopts_nothing() {
    let mut world = cluster();
    world.run(FRAMEWORK, "cpus:6");
    let restore = world.restore(&world.state.clone());
    let hello = AdmitAgent { inventory: None, ..restore.hello(&mut world, AGENT) };
    assert_eq!(world.must(hello), Reply::Registered(AGENT));
    let (agent, before) = (&world.state.agents[&AGENT], &restore.lost.agents[&AGENT]);
    assert_eq!((&agent.total, &agent.used, agent.adoption), (&before.total, &before.used, None));
}

#[test]
fn a_repeated_registration_neither_adopts_nor_launches_again() {
    let mut world = cluster();
    let restore = lose_history(&mut world);
    adopt(&mut world, &restore);
    world.sent();
    world.events.clear();
    adopt(&mut world, &restore);
    assert_eq!(
        world.events.iter().map(crate::Event::name).collect::<Vec<_>>(),
        ["AgentReregistered"]
    );
    assert!(matches!(directives(&mut world)[..], [Directive::Resources { .. }]));
}

#[test]
fn ids_are_not_reused_even_if_one_backup_is_restored_twice() {
    let mut world = cluster();
    let (backup, mut seen) = (world.state.clone(), std::collections::BTreeSet::new());
    for _ in 0..3 {
        let (agent, framework) = (world.agent(TOTAL), world.framework(&["db"]));
        world.allocate();
        let state = &world.state;
        assert_eq!(state.parse_agent(&state.agent_text(agent)), Some(agent));
        let ids = [state.agent_text(agent), state.frameworks[&framework].wire_id.to_string()];
        for id in state.offers.keys().map(|id| state.offer_text(*id)).chain(ids) {
            assert!(seen.insert(id.clone()), "{id} was reused");
        }
        assert_eq!(State::decode(&state.encode()).as_ref(), Ok(state));
        world.restore(&backup);
    }
}

#[test]
fn an_unknown_agent_keeps_its_id_after_its_number_was_reassigned() {
    let mut world = cluster();
    let backup = world.state.clone();
    let late = world.agent(TOTAL);
    create_volume(&mut world, late);
    let restore = world.restore(&backup);
    assert_eq!(world.agent(TOTAL), late);
    assert_eq!((world.state.find_agent("S1"), world.state.parse_agent("c-S1")), (Some(late), None));
    let hello = restore.hello(&mut world, late);
    assert_eq!(world.must(hello), Reply::Registered(AgentId(2)));
    assert_eq!(world.state.agent_text(AgentId(2)), "c-S1");
    assert_eq!(world.state.find_agent("S1"), None, "ambiguous");
    assert!(world.state.agents[&AgentId(2)].total.contains(&volume("rows", "db", 10)));
}

#[test]
fn a_new_cluster_adopts_an_agent_with_a_foreign_id() {
    let restore = lose_history(&mut cluster());
    let mut world = World::at_latest_level();
    let (wire_id, zero) = ("mesos-S7".into(), EventNumber(0));
    let hello = restore.hello(&mut world, AGENT);
    world.must(AdmitAgent { wire_id, position: zero, term_start: zero, ..hello });
    assert_eq!(world.state.parse_agent("mesos-S7"), Some(AGENT));
    assert_eq!(world.state.agents[&AGENT].total, restore.lost.agents[&AGENT].total);
    resubscribe(&mut world);
    assert_eq!(world.state.tasks_of(FRAMEWORK).count(), 1);
}

#[test]
fn numbers_advance_past_the_agent_when_the_clock_went_back() {
    let mut world = cluster();
    let (backup, then) = (world.state.clone(), world.now);
    world.pass_ms(3_600_000);
    world.lead(9);
    create_volume(&mut world, AGENT);
    world.now = then;
    let restore = world.restore(&backup);
    adopt(&mut world, &restore);
    assert!(world.state.cluster.fencing_token() > restore.lost.cluster.events.0);
}

/// Restores `backup` without an epoch, reissues the lost event numbers, and then elects a leader.
fn restore_without_epoch(world: &mut World, backup: &State) -> Restore {
    let lost = std::mem::replace(&mut world.state, backup.clone());
    world.replica = backup.clone();
    while world.state.cluster.events <= lost.cluster.events {
        resubscribe(world);
    }
    let term_start = world.state.cluster.events;
    world.now = world.now.after_ms(1000);
    world.lead(9);
    Restore { lost, term_start }
}

#[test]
fn an_offered_inventory_reveals_a_restore_without_an_epoch() {
    let mut world = cluster();
    let backup = world.state.clone();
    create_volume(&mut world, AGENT);
    world.run(FRAMEWORK, "cpus:6");
    let restore = restore_without_epoch(&mut world, &backup);
    adopt(&mut world, &restore);
}

#[test]
fn a_task_of_an_unknown_framework_reveals_a_restore_without_an_epoch() {
    let mut world = populated(World::new());
    world.must(crate::agent::Deactivate { agent: AGENT });
    let backup = world.state.clone();
    let session = world.state.frameworks[&FRAMEWORK].session().expect("connected");
    world.must(Disconnect { framework: FRAMEWORK, session });
    world.must(crate::agent::Reactivate { agent: AGENT });
    let late = world.framework(&["db"]);
    world.run(late, "cpus:6");
    let restore = restore_without_epoch(&mut world, &backup);
    let hello = AdmitAgent { inventory: None, ..restore.hello(&mut world, AGENT) };
    assert_eq!(world.ask(hello), Err(Rejection::InventoryRequired("c-S0".into())));
    adopt(&mut world, &restore);
}

#[test]
fn launches_and_operations_on_stale_offers_are_discarded() {
    let mut world = cluster();
    let restore = lose_history(&mut world);
    resubscribe(&mut world);
    let reserve = Request::Reserve(Ok(reserved(&resources("disk:100"), "db")));
    let launch = Operation::Launch(vec![command_task("stale", AGENT, "cpus:8")]);
    world.operate(FRAMEWORK, vec![Operation::Convert(reserve, Some("op".into())), launch]);
    let directive = world.state.operations.values().next().expect("pending").directive;
    adopt(&mut world, &restore);
    let messages = world.received(FRAMEWORK);
    let expected = [
        (TaskState::Dropped, Reason::AGENT_REREGISTERED),
        (TaskState::Running, Reason::RECONCILIATION),
    ];
    assert_eq!(reported_states(&messages), expected);
    assert!(messages.iter().any(|it| matches!(it, FrameworkMessage::OperationUpdated(it) if it.state == OperationState::Error)));
    assert!(world.state.is_directive_discarded(AGENT, directive));
    assert!(!world.state.is_directive_discarded(AGENT, restore.lost.cluster.events));
}

#[test]
fn a_destroy_in_the_backup_does_not_delete_a_recreated_volume() {
    let mut world = cluster();
    create_volume(&mut world, AGENT);
    let rows = || Ok(volume("rows", "db", 10));
    world.must(Operate { agent: Some(AGENT), request: Request::Destroy(rows()) });
    let backup = world.state.clone();
    world.must(Operate { agent: Some(AGENT), request: Request::Create(rows()) });
    let restore = world.restore(&backup);
    adopt(&mut world, &restore);
    assert!(
        matches!(&directives(&mut world)[..], [Directive::Resources { destroyed, .. }] if destroyed.is_empty())
    );
}

#[test]
fn a_task_that_was_relaunched_elsewhere_is_killed() {
    let mut world = cluster();
    let restore = lose_history(&mut world);
    resubscribe(&mut world);
    world.must(crate::agent::Deactivate { agent: AGENT });
    let other = world.agent(TOTAL);
    world.run(FRAMEWORK, "cpus:1");
    world.sent();
    let hello = restore.hello(&mut world, AGENT);
    world.must(hello);
    assert_eq!(world.state.tasks[&TaskKey { framework: FRAMEWORK, task: "t".into() }].agent, other);
    assert!(matches!(directives(&mut world).last(), Some(Directive::Kill { .. })));
}

#[test]
fn only_a_drain_requested_after_the_restore_kills_adopted_tasks() {
    let drain = || DrainAgent { agent: AGENT, max_grace_ns: None, mark_gone: false };
    for is_drained_again in [false, true] {
        let mut world = cluster();
        world.must(drain());
        let backup = world.state.clone();
        world.must(crate::agent::Reactivate { agent: AGENT });
        world.run(FRAMEWORK, "cpus:1");
        let restore = world.restore(&backup);
        if is_drained_again {
            world.must(drain());
        }
        adopt(&mut world, &restore);
        let is_killed =
            directives(&mut world).iter().any(|it| matches!(it, Directive::Kill { .. }));
        assert_eq!(is_killed, is_drained_again);
    }
}

#[test]
fn a_framework_that_was_disconnected_in_the_backup_can_resubscribe() {
    let mut world = cluster();
    let session = world.state.frameworks[&FRAMEWORK].session().expect("connected");
    world.must(Disconnect { framework: FRAMEWORK, session });
    let backup = world.state.clone();
    world.now = world.now.after_ms(86_400_000);
    world.restore(&backup);
    world.pass_ms(1000);
    assert!(world.state.frameworks.contains_key(&FRAMEWORK));
}

#[test]
fn an_invalid_inventory_is_rejected_without_dismissing_the_agent() {
    let mut world = cluster();
    let restore = lose_history(&mut world);
    let mut hello = restore.hello(&mut world, AGENT);
    let overflowing = AdmitAgent { position: EventNumber(u64::MAX), ..hello.clone() };
    assert!(matches!(world.ask(overflowing), Err(Rejection::Invalid(_))));
    hello.register.description.resources = resources("cpus:1;disk:100");
    assert!(
        matches!(world.ask(hello), Err(Rejection::Invalid(why)) if why.contains("do not cover"))
    );
}

#[test]
fn a_gone_agent_is_not_adopted_after_the_retention_period() {
    let mut world = cluster();
    let other = world.agent(TOTAL);
    let restore = lose_history(&mut world);
    let hello = restore.hello(&mut world, other);
    world.must(hello);
    world.must(MarkGone { agent: AGENT });
    world.pass_ms(100 * world.settings.agent_memory_ms);
    let hello = restore.hello(&mut world, AGENT);
    assert_eq!(world.ask(hello), Err(Rejection::AgentGone("c-S0".into())));
}

#[test]
fn a_removed_agent_is_adopted_with_its_unacknowledged_tasks() {
    for is_reported in [false, true] {
        let mut world = cluster();
        world.run(FRAMEWORK, "cpus:6");
        world.update(FRAMEWORK, "t", TaskState::Finished, 2).expect("accepted");
        let lost = world.state.clone();
        let session = lost.agents[&AGENT].session().expect("connected");
        world.must(Unregister { agent: AGENT, session });
        let backup = world.state.clone();
        (world.state, world.replica) = (lost.clone(), lost);
        if !is_reported {
            world.acknowledge(FRAMEWORK, "t", 2);
        }
        create_volume(&mut world, AGENT);
        let restore = world.restore(&backup);
        adopt(&mut world, &restore);
        assert_eq!(world.state.agents[&AGENT].tasks.len(), 1, "{is_reported}");
        resubscribe(&mut world);
        world.acknowledge(FRAMEWORK, "t", 2);
        assert!(world.state.tasks.is_empty() && world.state.agents[&AGENT].tasks.is_empty());
    }
}
