//! Validation of module proposals. `World` also checks all invariants and replays each decision.

use crate::agent::Deactivate;
use crate::allocator::{OfferProposal, ProposeOffers, Recipient, changed_between};
use crate::framework::Suppress;
use crate::offer::Decline;
use crate::quota::{Amounts, Before, Quota, SetQuotas};
use crate::testing::{World, resources};
use crate::types::resources::{Name, Resources, Scalar};
use crate::{AgentId, FrameworkId};

fn to(framework: FrameworkId, role: &str) -> Recipient {
    Recipient { framework, role: role.into(), at_most: Amounts::new() }
}

/// Proposes everything twice, along with an unknown agent.
fn propose(world: &mut World, recipients: Vec<Recipient>) {
    let agents = world.state.agents.keys().copied().chain([AgentId(99)]).collect();
    let proposals = vec![OfferProposal { agents, recipients }; 2];
    world.must(ProposeOffers { proposals, ..ProposeOffers::default() });
}

fn offered(world: &World, framework: FrameworkId) -> Vec<Resources> {
    world.offers(framework).iter().map(|id| world.state.offers[id].resources.clone()).collect()
}

fn cpus(count: i64) -> Amounts {
    [(Name::Cpus, Scalar(count * 1000))].into()
}

#[test]
fn resources_are_offered_once_and_reservations_hold() {
    let mut world = World::new();
    world.agent("cpus:4;cpus(a):2");
    let (a, b) = (world.framework(&["a"]), world.framework(&["b"]));
    for _ in 0..2 {
        propose(&mut world, vec![to(FrameworkId(99), "a"), to(b, "a"), to(b, "b"), to(a, "a")]);
        assert_eq!(offered(&world, b), [resources("cpus:4")]);
        assert_eq!(offered(&world, a), [resources("cpus(a):2")]);
    }
}

#[test]
fn quota_limits_and_guarantees_hold_across_agents() {
    let limit = Quota { limits: cpus(5), ..Quota::default() };
    let guarantee = Quota { guarantees: cpus(3), ..Quota::default() };
    for (role, quota) in [("a", limit), ("other", guarantee)] {
        let mut world = World::new();
        world.agent("cpus:4");
        world.agent("cpus:4");
        let framework = world.framework(&["a/child"]);
        world.must(SetQuotas {
            quotas: vec![(role.into(), quota)],
            force: true,
            before: Before::Any,
        });
        propose(&mut world, vec![to(framework, "a/child")]);
        assert_eq!(offered(&world, framework), [resources("cpus:4"), resources("cpus:1")]);
    }
}

#[test]
fn filters_suppression_and_deactivation_hold() {
    let mut world = World::new();
    world.agent("cpus:4");
    let agent = world.agent("cpus:8");
    world.must(Deactivate { agent });
    let all @ [first, second, third] = [(); 3].map(|()| world.framework(&["a"]));
    world.must(Suppress { framework: first, roles: Vec::new() });
    for framework in [second, third] {
        propose(&mut world, all.map(|it| to(it, "a")).to_vec());
        assert_eq!(offered(&world, framework), [resources("cpus:4")]);
        world.must(Decline {
            framework,
            offers: world.offers(framework),
            refuse_seconds: Some(60.0),
        });
    }
}

#[test]
fn a_cap_leaves_the_rest_to_the_next_recipient() {
    let mut world = World::new();
    world.agent("cpus:4;ports:[1-9]");
    let (a, b) = (world.framework(&["a"]), world.framework(&["b"]));
    let at_most = [(Name::Cpus, Scalar(1000)), (Name::Ports, Scalar(0))].into();
    propose(&mut world, vec![Recipient { at_most, ..to(a, "a") }, to(b, "b")]);
    assert_eq!(offered(&world, a), [resources("cpus:1")]);
    assert_eq!(offered(&world, b), [resources("cpus:3;ports:[1-9]")]);
}

#[test]
fn only_changes_are_reported() {
    let mut world = World::new();
    world.agent("cpus(b):4");
    let agent = world.agent("cpus:4");
    let (framework, _) = (world.framework(&["a"]), world.framework(&["b"]));
    let before = world.state.clone();
    propose(&mut world, vec![to(framework, "a")]);
    assert_eq!(changed_between(&before, &world.state), (vec![agent], [framework].into()));
}
