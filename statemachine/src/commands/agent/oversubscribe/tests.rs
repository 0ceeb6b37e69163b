//! Tests of oversubscription.

use super::*;
use crate::offer::{Decline, Operation};
use crate::quota::{Before, Quota, SetQuotas};
use crate::testing::{World, command_task, plus, reserved, resources, revocable};
use crate::types::capability::framework::REVOCABLE_RESOURCES;
use crate::types::resources::{Name, Scalar};
use crate::{FrameworkId, FrameworkMessage, OfferId, TaskState};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

fn set_estimate(world: &mut World, agent: AgentId, text: &str) {
    let session = world.state.agents[&agent].session().expect("connected");
    world.must(Oversubscribe { agent, session, estimate: revocable(&resources(text)) });
}

/// Subscribes a framework with the `REVOCABLE_RESOURCES` capability.
fn revocable_framework(world: &mut World) -> FrameworkId {
    let mut subscribe = world.subscription(None, &["a"]);
    let capabilities = subscribe.description.capabilities;
    subscribe.description.capabilities = capabilities.with(REVOCABLE_RESOURCES);
    world.subscribe(subscribe)
}

/// Returns the resources of each of a framework's offers.
fn offered(world: &World, framework: FrameworkId) -> Vec<Resources> {
    let offers = world.offers(framework).into_iter();
    offers.map(|offer| world.state.offers[&offer].resources.clone()).collect()
}

/// Creates an agent with the estimate `text`, and a framework that holds its non-revocable and revocable offers.
fn oversubscribed(text: &str) -> (World, AgentId, FrameworkId, [OfferId; 2]) {
    let mut world = World::new();
    let agent = world.agent(AGENT_RESOURCES);
    let framework = revocable_framework(&mut world);
    set_estimate(&mut world, agent, text);
    world.allocate();
    let offers = world.offers(framework).try_into().expect("two offers");
    world.sent();
    (world, agent, framework, offers)
}

fn rescinded(world: &mut World, framework: FrameworkId) -> Vec<OfferId> {
    let received = world.received(framework).into_iter();
    received
        .filter_map(|message| match message {
            FrameworkMessage::Rescinded(offer) => Some(offer),
            _ => None,
        })
        .collect()
}

/// Launches `t` on `text` of the revocable offer.
fn launch(world: &mut World, framework: FrameworkId, offer: OfferId, text: &str) {
    let mut task = command_task("t", world.state.offers[&offer].agent, "");
    task.resources = revocable(&resources(text));
    world.accept(framework, &[offer], vec![Operation::Launch(vec![task])]);
    assert_eq!(world.state.tasks.len(), 1, "launched");
}

fn total(world: &World, agent: AgentId) -> Resources {
    world.state.agents[&agent].total.clone()
}

fn with(text: &str) -> Resources {
    plus(&resources(AGENT_RESOURCES), &revocable(&resources(text)))
}

#[test]
fn revocable_resources_are_offered_separately() {
    let (world, agent, framework, _) = oversubscribed("cpus:2;mem:64");
    let apart = [resources(AGENT_RESOURCES), revocable(&resources("cpus:2;mem:64"))];
    assert_eq!(offered(&world, framework), apart);
    assert_eq!(total(&world, agent), with("cpus:2;mem:64"));
}

#[test]
fn revocable_and_regular_offers_are_filtered_independently() {
    let (mut world, agent, framework, [regular_offer, revocable_offer]) = oversubscribed("cpus:2");
    world.must(Decline {
        framework,
        offers: vec![regular_offer, revocable_offer],
        refuse_seconds: Some(3600.0),
    });
    world.allocate();
    assert_eq!(world.offers(framework), []);
    set_estimate(&mut world, agent, "cpus:3");
    world.allocate();
    assert_eq!(offered(&world, framework), [revocable(&resources("cpus:3"))]);
}

#[test]
fn a_lower_estimate_rescinds_only_revocable_offers() {
    let (mut world, agent, framework, [regular_offer, revocable_offer]) = oversubscribed("cpus:2");
    set_estimate(&mut world, agent, "cpus:3");
    assert_eq!(rescinded(&mut world, framework), [], "a higher estimate rescinds nothing");
    set_estimate(&mut world, agent, "cpus:2.5");
    assert_eq!(rescinded(&mut world, framework), [revocable_offer]);
    assert_eq!(world.offers(framework), [regular_offer]);
    set_estimate(&mut world, agent, "");
    assert_eq!(total(&world, agent), resources(AGENT_RESOURCES));
}

#[test]
fn resources_used_beyond_the_estimate_are_not_offered_again() {
    let (mut world, agent, framework, [_, revocable_offer]) = oversubscribed("cpus:2;mem:64");
    launch(&mut world, framework, revocable_offer, "cpus:2");
    set_estimate(&mut world, agent, "cpus:0.5");
    assert_eq!(total(&world, agent), with("cpus:2"));
    world.allocate();
    assert_eq!(world.offers(framework).len(), 1, "nothing revocable is left");
    world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
    assert_eq!(total(&world, agent), with("cpus:0.5"));
    world.allocate();
    assert_eq!(offered(&world, framework)[1], revocable(&resources("cpus:0.5")));
}

#[test]
fn reported_shares_ignore_offers_and_revocable_resources() {
    let (mut world, _, framework, [_, revocable_offer]) = oversubscribed("cpus:2");
    launch(&mut world, framework, revocable_offer, "cpus:2");
    assert!(world.state.shares().used.is_empty());
    world.launch(framework, "regular", "cpus:1");
    let shares = world.state.shares();
    assert_eq!(shares.capacity.to_string(), AGENT_RESOURCES);
    for share in [shares.of_role(&"a".into()), shares.of_framework(framework)] {
        assert!((share - 0.25).abs() < 1e-9, "{share}");
    }
}

#[test]
fn revocable_resources_do_not_consume_quota() {
    let (mut world, _, framework, [_, revocable_offer]) = oversubscribed("cpus:2");
    launch(&mut world, framework, revocable_offer, "cpus:2");
    let limits = [(Name::Cpus, Scalar(4000))].into();
    let quotas = vec![("a".into(), Quota { limits, ..Quota::default() })];
    world.must(SetQuotas { quotas, force: false, before: Before::Any });
    let consumed = world.state.consumption()["a"].get(&Name::Cpus);
    assert_eq!(consumed, Scalar(4000), "only the non-revocable offer counts");
}

#[test]
fn an_estimate_must_be_revocable_unreserved_and_without_volumes() {
    let mut world = World::new();
    let agent = world.agent(AGENT_RESOURCES);
    let session = world.state.agents[&agent].session().expect("connected");
    for wrong in [
        resources("cpus:1"),
        revocable(&resources("cpus(a):1")),
        revocable(&reserved(&resources("cpus:1"), "a")),
        revocable(&crate::testing::volume("v", "a", 64)),
    ] {
        let rejected = world.ask(Oversubscribe { agent, session, estimate: wrong.clone() });
        assert!(matches!(rejected, Err(Rejection::Invalid(_))), "{wrong}");
        let mut hello = world.hello(Some(agent), AGENT_RESOURCES);
        hello.estimate = wrong.clone();
        let rejected = world.ask(hello);
        assert!(matches!(rejected, Err(Rejection::Invalid(_))), "{wrong}");
    }
    let mut hello = world.hello(None, AGENT_RESOURCES);
    hello.description.resources = with("cpus:1");
    world.ask(hello).expect_err("configured resources must not be revocable");
}

#[test]
fn an_estimate_from_a_stale_session_is_rejected() {
    let (mut world, agent, ..) = oversubscribed("cpus:2");
    let old = world.state.agents[&agent].session().expect("connected");
    let mut back = world.hello(Some(agent), AGENT_RESOURCES);
    back.estimate = revocable(&resources("cpus:1"));
    world.must(back);
    let estimate = revocable(&resources("cpus:9"));
    world.ask(Oversubscribe { agent, session: old, estimate }).expect_err("a stale session");
    assert_eq!(total(&world, agent), with("cpus:1"));
}

/// Offers survive a leader change, and the estimate sent at re-registration replaces the previous one.
#[test]
fn an_estimate_survives_a_failover_until_the_agent_reregisters() {
    for (again, rest) in [("cpus:2", 2), ("", 1)] {
        let (mut world, agent, framework, _) = oversubscribed("cpus:2");
        world.lead(2);
        assert_eq!(total(&world, agent), with("cpus:2"));
        let mut back = world.hello(Some(agent), AGENT_RESOURCES);
        back.estimate = revocable(&resources(again));
        world.must(back);
        assert_eq!(world.offers(framework).len(), rest, "{again:?}");
        assert_eq!(total(&world, agent), with(again));
    }
}

#[test]
fn a_task_on_revocable_resources_returns_with_its_agent() {
    let (mut world, agent, framework, [_, revocable_offer]) = oversubscribed("cpus:2");
    launch(&mut world, framework, revocable_offer, "cpus:2");
    let task = world.state.tasks.values().next().expect("launched").clone();
    world.disconnect(agent);
    world.pass_ms(600_000);
    assert!(world.state.agents[&agent].used.is_empty());
    let mut back = world.hello(Some(agent), AGENT_RESOURCES);
    back.last_launch = task.launched;
    back.tasks = vec![crate::agent::TaskReport {
        framework: "c-0000".into(),
        task: "t".into(),
        state: TaskState::Running,
    }];
    world.must(back);
    assert_eq!(world.state.agents[&agent].used, revocable(&resources("cpus:2")));
    assert_eq!(total(&world, agent), with("cpus:2"), "although the estimate is now empty");
}

#[test]
fn changed_agent_resources_keep_the_revocable_total() {
    let (mut world, agent, framework, [_, revocable_offer]) = oversubscribed("cpus:2");
    launch(&mut world, framework, revocable_offer, "cpus:2");
    let launched = world.state.tasks.values().next().expect("launched").launched;
    let mut back = world.hello(Some(agent), "cpus:8;mem:4096");
    back.last_launch = launched;
    back.estimate = revocable(&resources("cpus:3"));
    world.must(back);
    let expected = plus(&resources("cpus:8;mem:4096"), &revocable(&resources("cpus:3")));
    assert_eq!(total(&world, agent), expected);
}
