//! Tests of agent removal limits.

use super::*;
use crate::RemovalLimit;
use crate::agent::{Cause, Disconnect, GiveUp};
use crate::testing::World;

const TIMEOUT_MS: u64 = 600_000;

/// Creates a cluster with `count` agents and these limits.
fn world(count: usize, removal_limit: Option<RemovalLimit>, permille: u32) -> World {
    let mut world = World::new();
    world.settings.removal_limit = removal_limit;
    world.settings.recovery_removal_permille = permille;
    for _ in 0..count {
        world.agent("cpus:4;mem:4096");
    }
    world
}

fn per_minute(count: u32) -> RemovalLimit {
    RemovalLimit { count, per_ms: 60_000 }
}

fn miss_pings(world: &mut World, agent: u32) {
    let agent = AgentId(agent);
    let session = world.state.agents[&agent].session().expect("connected");
    world.must(Disconnect { agent, session, cause: Cause::Silent });
}

fn reregister(world: &mut World, agent: u32) {
    let hello = world.hello(Some(AgentId(agent)), "cpus:4;mem:4096");
    world.must(hello);
}

/// Returns the numbers of the unreachable agents.
fn unreachable(world: &World) -> Vec<u32> {
    let agents = world.state.agents.values();
    agents.filter(|agent| agent.unreachable_since.is_some()).map(|agent| agent.id.0).collect()
}

fn spared(world: &World, why: Spared) -> Vec<u32> {
    let agents = world.state.agents.values();
    agents.filter(|agent| agent.spared == Some(why)).map(|agent| agent.id.0).collect()
}

#[test]
fn the_rate_limit_defers_marking_agents_unreachable() {
    let mut world = world(4, Some(per_minute(1)), 1000);
    for agent in 0..3 {
        miss_pings(&mut world, agent);
    }
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0], vec![1, 2]));
    assert!(!world.state.agents[&AgentId(1)].is_active(), "a deferred agent is not offered");
    world.pass_ms(59_999);
    assert_eq!(unreachable(&world), [0]);
    world.pass_ms(1);
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0, 1], vec![2]));
    world.pass_ms(60_000);
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0, 1, 2], vec![]));
}

#[test]
fn a_deferred_agent_that_reregisters_does_not_consume_the_rate_limit() {
    let mut world = world(4, Some(per_minute(1)), 1000);
    for agent in 0..3 {
        miss_pings(&mut world, agent);
    }
    reregister(&mut world, 1);
    assert_eq!(spared(&world, Spared::Rate), [2]);
    world.pass_ms(60_000);
    assert_eq!(unreachable(&world), [0, 2]);
    world.pass_ms(120_000);
    assert!(world.state.agents[&AgentId(1)].is_active(), "no deadline is left behind");
}

/// Covers closed streams, ping timeouts and agents that did not re-register after a leader change.
#[test]
fn all_causes_of_removal_share_one_rate_limit() {
    let mut world = world(4, Some(per_minute(2)), 1000);
    world.disconnect(AgentId(0));
    world.lead(2);
    reregister(&mut world, 3);
    world.pass_ms(TIMEOUT_MS - 1);
    miss_pings(&mut world, 3);
    assert_eq!(unreachable(&world), [3]);
    world.pass_ms(1);
    assert_eq!((unreachable(&world).len(), spared(&world, Spared::Rate).len()), (2, 2));
    world.pass_ms(60_000 - 1);
    assert_eq!(unreachable(&world).len(), 3, "a minute after the first");
    world.pass_ms(1);
    assert_eq!(unreachable(&world).len(), 4);
}

#[test]
fn the_rate_limit_survives_a_failover() {
    let mut world = world(3, Some(per_minute(1)), 1000);
    miss_pings(&mut world, 0);
    world.lead(2);
    reregister(&mut world, 1);
    miss_pings(&mut world, 1);
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0], vec![1]));
    world.settings.removal_limit = None;
    world.lead(3);
    world.pass_ms(60_000);
    assert_eq!(unreachable(&world), [0, 1], "the current leader's limit applies");
}

/// Mesos exits in this situation.
#[test]
fn removal_is_deferred_while_the_recovery_limit_is_exceeded() {
    let mut world = world(4, None, 500);
    world.lead(2);
    reregister(&mut world, 0);
    world.pass_ms(TIMEOUT_MS);
    assert_eq!((unreachable(&world), spared(&world, Spared::Recovery)), (vec![], vec![1, 2, 3]));
    assert!(!world.state.agents[&AgentId(1)].is_active());
    world.pass_ms(TIMEOUT_MS);
    assert_eq!(spared(&world, Spared::Recovery), [1, 2, 3], "still deferred");
    reregister(&mut world, 1);
    assert_eq!(spared(&world, Spared::Recovery), [2, 3], "half of them are few enough");
    world.pass_ms(TIMEOUT_MS);
    assert_eq!((unreachable(&world), spared(&world, Spared::Recovery)), (vec![2, 3], vec![]));
}

#[test]
fn a_leader_with_a_higher_limit_marks_deferred_agents_unreachable() {
    let mut world = world(2, None, 0);
    world.lead(2);
    world.pass_ms(TIMEOUT_MS);
    assert_eq!(spared(&world, Spared::Recovery), [0, 1]);
    world.settings.recovery_removal_permille = 1000;
    world.lead(3);
    world.pass_ms(TIMEOUT_MS);
    assert_eq!(unreachable(&world), [0, 1]);
}

#[test]
fn the_recovery_limit_applies_only_after_a_failover() {
    let mut world = world(2, None, 0);
    miss_pings(&mut world, 0);
    world.disconnect(AgentId(1));
    world.pass_ms(TIMEOUT_MS);
    assert_eq!(unreachable(&world), [0, 1]);
}

#[test]
fn a_deferred_agent_can_be_marked_gone() {
    let mut world = world(1, None, 0);
    world.lead(2);
    world.pass_ms(TIMEOUT_MS);
    world.must(crate::agent::MarkGone { agent: AgentId(0) });
    assert!(world.state.agents.is_empty());
    world.pass_ms(TIMEOUT_MS);
}

fn give_up(agents: &[u32]) -> GiveUp {
    GiveUp { agents: agents.iter().copied().map(AgentId).collect() }
}

#[test]
fn an_operator_can_mark_only_deferred_agents_unreachable() {
    let mut world = world(6, Some(per_minute(1)), 1000);
    for agent in 0..4 {
        miss_pings(&mut world, agent);
    }
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0], vec![1, 2, 3]));
    reregister(&mut world, 1);
    world.disconnect(AgentId(4));
    world.must(give_up(&[1, 2, 2, 4, 5]));
    assert_eq!((unreachable(&world), spared(&world, Spared::Rate)), (vec![0, 2], vec![3]));
    world.ask(give_up(&[3, 9])).expect_err("there is no such agent");
    assert_eq!(unreachable(&world), [0, 2], "all or none");

    let mut world = self::world(4, None, 250);
    world.lead(2);
    reregister(&mut world, 0);
    world.pass_ms(TIMEOUT_MS);
    assert_eq!((unreachable(&world), spared(&world, Spared::Recovery)), (vec![], vec![1, 2, 3]));
    world.must(give_up(&[3, 1]));
    assert_eq!((unreachable(&world), spared(&world, Spared::Recovery)), (vec![1, 3], vec![2]));
}
