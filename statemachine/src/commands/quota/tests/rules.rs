//! Tests of individual quota rules.

use super::properties::{guarantee, limit, obstacles, offered, set};
use crate::Effect;
use crate::allocator::Obstacle;
use crate::quota::SetQuotas;
use crate::testing::{World, plus, resources, revocable};
use crate::types::capability::framework::REVOCABLE_RESOURCES;
use crate::types::resources::{Name, Scalar};

/// Reserved, non-scalar and revocable resources are not limited, nor are scalars that the quota does not name.
#[test]
fn resources_outside_the_quota_are_offered_with_limited_ones() {
    let mut world = World::new();
    let oversubscribed = revocable(&resources("cpus:2"));
    let mut hello = world.hello(None, "cpus:4;mem:4096;ports:[1-9];cpus(due):1");
    hello.estimate = oversubscribed.clone();
    world.must(hello);
    let greedy = world.framework(&["greedy"]);
    let mut subscribe = world.subscription(None, &["due"]);
    let capabilities = &mut subscribe.description.capabilities;
    *capabilities = capabilities.with(REVOCABLE_RESOURCES);
    let due = world.subscribe(subscribe);
    world.must(set("due", "cpus:3", "cpus:3", false));
    world.allocate();
    // One of the 3 allowed CPUs is reserved for the role.
    let expected = plus(&resources("cpus:2;mem:4096;ports:[1-9];cpus(due):1"), &oversubscribed);
    assert_eq!(offered(&world, due), expected);
    assert!(offered(&world, greedy).is_empty(), "the CPUs beyond the limit have no memory");
}

#[test]
fn an_offer_reduced_by_a_limit_must_meet_the_minimum() {
    for (limits, offers) in [("cpus:0.005;mem:16", 0), ("cpus:0.005;mem:32", 1)] {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        limit(&mut world, "a", limits);
        world.allocate();
        assert_eq!(world.offers(framework).len(), offers, "{limits}");
        assert!(offers == 1 || obstacles(&world).contains(&Obstacle::Limit));
    }
}

/// Unlike in Mesos, a new leader knows all allocations and need not wait for agents.
#[test]
fn a_new_leader_offers_immediately_despite_quotas() {
    let mut world = World::new();
    for _ in 0..10 {
        world.agent("cpus:1;mem:64");
    }
    let framework = world.framework(&["a"]);
    guarantee(&mut world, "a", "cpus:2");
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["a"]);
    world.subscribe(again);
    world.allocate();
    assert_eq!(world.offers(framework).len(), 10, "no agent has re-registered yet");
    guarantee(&mut world, "b", "cpus:8"); // The cluster's capacity is known too.
}

/// Lowering a limit kills no task, but stops further allocation.
#[test]
fn tasks_above_a_lowered_limit_keep_running() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:4096");
    let framework = world.framework(&["a"]);
    world.launch(framework, "t", "cpus:3;mem:64");
    world.sent();
    world.must(set("a", "", "cpus:1", true));
    let directed = world.effects.iter().any(|effect| matches!(effect, Effect::Agent { .. }));
    assert!(!directed, "{:?}", world.effects);
    assert_eq!(world.state.agents[&agent].used.scalar(&Name::Cpus), Scalar(3000));
    world.allocate();
    assert_eq!(offered(&world, framework).scalar(&Name::Cpus), Scalar(0));
}

#[test]
fn quotas_are_set_together_or_not_at_all() {
    let mut world = World::new();
    world.agent("cpus:4;mem:4096");
    let both = |first: SetQuotas, second: SetQuotas| SetQuotas {
        quotas: [first.quotas, second.quotas].concat(),
        ..first
    };
    let good = || set("a", "cpus:1", "cpus:2", false);
    let rejected = world.ask(both(good(), set("a/b", "", "cpus:3", false))).expect_err("above a's");
    assert!(rejected.to_string().contains("limit cpus:2 of role 'a'"), "{rejected}");
    assert!(world.state.quotas.is_empty());
    world.must(both(good(), set("a/b", "", "cpus:2", false)));
    assert_eq!(world.state.quotas.len(), 2);
}
