//! Tests of drains that ask frameworks.

use bytes::Bytes;

use super::{DrainAgent, DrainWithConsent};
use crate::agent::{MarkGone, Reactivate, Resolution, TaskReport};
use crate::framework::{Disconnect, Teardown};
use crate::maintenance::{AnswerInverseOffers, CONSENT_TIMEOUT_MS};
use crate::task::Kill;
use crate::testing::World;
use crate::{AgentId, Directive, Effect, Event, FrameworkId, FrameworkMessage, TaskState};

const AGENT: AgentId = AgentId(0);
const TENANT: FrameworkId = FrameworkId(0);
const PLAIN: DrainAgent = DrainAgent { agent: AGENT, max_grace_ns: None, mark_gone: false };

/// Starts the drain of an agent with a task of a namespace's framework.
fn asked() -> World {
    let mut world = World::at_latest_level();
    world.agent("cpus:4;mem:4096");
    world.tenant("shop");
    world.run(TENANT, "cpus:1;mem:64");
    world.must(DrainWithConsent(PLAIN));
    world
}

fn answer(world: &mut World, accepts: bool) {
    let offers: Vec<_> = world.state.inverse_offers(TENANT).iter().map(|it| it.id).collect();
    assert_eq!(offers.len(), 1, "the framework is asked");
    world.must(AnswerInverseOffers { framework: TENANT, offers, accepts, refuse_seconds: None });
}

fn wait_ms(world: &mut World, milliseconds: u64) {
    world.pass_ms(milliseconds);
    world.allocate();
}

fn disconnect(world: &mut World) {
    let session = world.state.frameworks[&TENANT].session().expect("connected");
    world.must(Disconnect { framework: TENANT, session });
}

fn killed(world: &World) -> Vec<FrameworkId> {
    let kill = |effect: &Effect| match effect {
        Effect::Agent { directive: Directive::Kill { framework, .. }, .. } => Some(*framework),
        _ => None,
    };
    world.effects.iter().filter_map(kill).collect()
}

#[track_caller]
fn check(world: &World, expected: Option<Resolution>) {
    let resolution = world.events.iter().find_map(|event| match event {
        Event::DrainConsentResolved(it) => Some(it.resolution),
        _ => None,
    });
    assert_eq!(resolution, expected);
    assert_eq!(killed(world).contains(&TENANT), expected.is_some());
    assert_eq!(world.state.maintenance.is_empty(), expected.is_some());
}

#[test]
fn only_the_frameworks_of_namespaces_are_asked() {
    let mut world = World::at_latest_level();
    world.agent("cpus:4;mem:4096");
    world.tenant("shop");
    world.run(TENANT, "cpus:1;mem:64");
    let (other, idle) = (world.framework(&["a"]), world.tenant("blog"));
    world.run(other, "cpus:1;mem:64");
    world.must(DrainWithConsent(PLAIN));
    assert_eq!(killed(&world), [other]);
    assert!(world.state.inverse_offers(idle).is_empty());
    let asked = FrameworkMessage::InverseOffers(world.state.inverse_offers(TENANT));
    assert!(world.received(TENANT).contains(&asked));
    world.allocate();
    assert!(world.state.offers.is_empty(), "the agent gets no new tasks");
    answer(&mut world, true);
    check(&world, Some(Resolution::Accepted));
}

#[test]
fn a_refusal_stands_until_the_framework_accepts() {
    let mut world = asked();
    answer(&mut world, false);
    wait_ms(&mut world, 10 * CONSENT_TIMEOUT_MS);
    answer(&mut world, false);
    disconnect(&mut world);
    world.lead(2);
    let mut hello = world.hello(Some(AGENT), "cpus:4;mem:4096");
    hello.last_launch = world.state.cluster.events;
    hello.tasks = vec![TaskReport {
        framework: "c-0000".into(),
        task: "t".into(),
        state: TaskState::Running,
    }];
    world.must(hello);
    world.must(DrainWithConsent(DrainAgent { mark_gone: true, ..PLAIN }));
    wait_ms(&mut world, 10 * CONSENT_TIMEOUT_MS);
    check(&world, None);
    let mut again = world.subscription(Some("c-0000"), &["shop"]);
    again.description = (*world.state.frameworks[&TENANT].description).clone();
    world.must(again);
    world.allocate();
    answer(&mut world, true);
    check(&world, Some(Resolution::Accepted));
}

#[test]
fn silence_counts_as_acceptance_whether_the_scheduler_is_connected_or_not() {
    for is_connected in [true, false] {
        let mut world = asked();
        if !is_connected {
            disconnect(&mut world);
        }
        wait_ms(&mut world, CONSENT_TIMEOUT_MS - 1);
        check(&world, None);
        wait_ms(&mut world, 1);
        check(&world, Some(Resolution::Unanswered));
    }
}

#[test]
fn an_election_restarts_the_timeout() {
    let mut world = asked();
    world.pass_ms(CONSENT_TIMEOUT_MS);
    world.lead(2);
    wait_ms(&mut world, CONSENT_TIMEOUT_MS - 1);
    check(&world, None);
    wait_ms(&mut world, 1);
    assert!(world.state.maintenance.is_empty());
}

#[test]
fn a_maximum_grace_period_and_drain_agent_override_a_refusal() {
    let mut world = asked();
    answer(&mut world, false);
    world.must(DrainWithConsent(DrainAgent { max_grace_ns: Some(3_000_000_000), ..PLAIN }));
    wait_ms(&mut world, 2999);
    check(&world, None);
    wait_ms(&mut world, 1);
    check(&world, Some(Resolution::Overridden));

    let mut world = asked();
    answer(&mut world, false);
    world.must(PLAIN);
    check(&world, Some(Resolution::Overridden));
}

#[test]
fn the_wait_ends_with_the_last_task() {
    let mut world = World::at_latest_level();
    world.agent("cpus:4;mem:4096");
    world.tenant("shop");
    world.run(TENANT, "cpus:1;mem:64");
    // This task keeps the drain from ending.
    let other = world.framework(&["a"]);
    world.run(other, "cpus:1;mem:64");
    world.must(DrainWithConsent(PLAIN));
    answer(&mut world, false);
    world.must(Kill { framework: TENANT, task: "t".into(), agent: None, policy: Bytes::new() });
    world.update(TENANT, "t", TaskState::Killed, 2).expect("accepted");
    world.allocate();
    check(&world, Some(Resolution::Vacated));
}

#[test]
fn the_request_ends_with_its_drain_agent_or_framework() {
    let endings: [fn(&mut World); 4] = [
        |world| _ = world.must(Reactivate { agent: AGENT }),
        |world| _ = world.must(MarkGone { agent: AGENT }),
        |world| _ = world.must(Teardown { framework: TENANT }),
        |world| {
            world.update(TENANT, "t", TaskState::Finished, 2).expect("accepted");
            world.acknowledge(TENANT, "t", 2);
        },
    ];
    for end in endings {
        let mut world = asked();
        end(&mut world);
        assert!(world.state.maintenance.is_empty() && world.state.maintenance.offers.is_empty());
        wait_ms(&mut world, CONSENT_TIMEOUT_MS);
        assert_eq!(killed(&world), []);
    }
}
