//! Tests of resources that a removed framework holds until its containers stop. [`World`] checks the accounting
//! after each step.

use super::Stopped;
use crate::agent::{DrainAgent, DrainState, MarkGone, Register, Unregister};
use crate::framework::{Disconnect, Teardown};
use crate::offer::Operation;
use crate::operation::{Operate, Request};
use crate::quota::{Amounts, Before, Quota, SetQuotas};
use crate::task::ExecutorSpec;
use crate::testing::{World, command_task, plus, reserved, resources, shared, volume};
use crate::types::resources::{Name, Resources, Scalar};
use crate::{AgentId, Directive, Effect, Event, FrameworkId, Rejection, Session};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

const USED: &str = "cpus:1;mem:64";

const AGENT: AgentId = AgentId(0);

/// Creates an agent with a running task.
fn running() -> (World, FrameworkId) {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    world.run(framework, USED);
    (world, framework)
}

/// Creates an agent with a running task, then tears down the framework.
fn torn_down() -> World {
    let (mut world, framework) = running();
    world.must(Teardown { framework });
    world.sent();
    world
}

fn used(world: &World) -> Resources {
    world.state.agents[&AGENT].used.clone()
}

fn session(world: &World) -> Session {
    world.state.agents[&AGENT].session().unwrap_or_default()
}

/// Reports that a framework's containers have stopped.
fn stop(world: &mut World, framework: &str) {
    let (session, framework) = (session(world), framework.into());
    world.must(Stopped { agent: AGENT, session, framework });
}

/// Returns a re-registration that lists the removed framework as running if `is_running` is set.
fn reregistration(world: &mut World, is_running: bool) -> Register {
    let mut hello = world.hello(Some(AGENT), AGENT_RESOURCES);
    hello.last_launch = world.state.cluster.events;
    hello.running = is_running.then(|| "c-0000".into()).into_iter().collect();
    hello
}

/// Returns the number of shutdown directives sent for the framework.
fn shutdowns(world: &mut World) -> usize {
    let is_shutdown = |effect: &&Effect| {
        matches!(effect, Effect::Agent { directive: Directive::ShutdownFramework { framework, .. }, .. }
            if **framework == *"c-0000")
    };
    world.sent().iter().filter(is_shutdown).count()
}

#[test]
fn resources_are_offered_after_the_agent_reports_the_stop() {
    let mut world = torn_down();
    assert_eq!(used(&world), resources(USED));
    let other = world.framework(&["a"]);
    world.allocate();
    let rest = resources("cpus:3;mem:4032");
    assert_eq!(world.state.agents[&AGENT].offered, rest);
    stop(&mut world, "c-0000");
    assert!(matches!(world.events.last(), Some(Event::FrameworkStopped(_))));
    assert_eq!(used(&world), resources(""));
    world.allocate();
    assert_eq!(world.state.agents[&AGENT].offered, resources(AGENT_RESOURCES));
    assert_eq!(world.offers(other).len(), 2);
    let left = world.state.book.held.iter().filter(|(client, _)| client.0 != other);
    assert_eq!(left.count(), 0, "the removed framework has no allocation");
}

#[test]
fn stale_and_duplicate_stop_reports_are_ignored() {
    let (mut world, _) = running();
    let before = world.events.len();
    stop(&mut world, "c-0000");
    stop(&mut world, "never");
    assert_eq!(world.events.len(), before, "the framework has not been removed");
    let mut world = torn_down();
    let before = world.events.len();
    let old = Stopped { agent: AGENT, session: Session(9999), framework: "c-0000".into() };
    world.must(old);
    assert_eq!(world.events.len(), before, "a stale session");
    stop(&mut world, "c-0000");
    stop(&mut world, "c-0000");
    assert_eq!(world.events.len(), before + 1, "a duplicate report");
}

#[test]
fn resources_linger_after_a_failover_timeout() {
    let (mut world, framework) = running();
    let session = world.state.frameworks[&framework].session().expect("connected");
    world.must(Disconnect { framework, session });
    world.pass_ms(60_000);
    assert!(world.state.frameworks.is_empty());
    assert_eq!(used(&world), resources(USED));
}

#[test]
fn executors_linger_with_their_tasks() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    let mut task = command_task("t", AGENT, USED);
    let (id, needs) = ("e".into(), resources("cpus:1;mem:32"));
    task.executor =
        Some(ExecutorSpec { id, resources: needs.clone(), payload: bytes::Bytes::new() });
    world.operate(framework, vec![Operation::Launch(vec![task])]);
    world.must(Teardown { framework });
    assert_eq!(used(&world), plus(&needs, &resources(USED)));
    stop(&mut world, "c-0000");
    assert_eq!(used(&world), resources(""));
}

/// Checks that the agent's report at re-registration determines whether the resources are still used.
fn check_return(downtime_ms: Option<u64>, removed_first: bool, is_running: bool) {
    let (mut world, framework) = running();
    if removed_first {
        world.must(Teardown { framework });
    }
    match downtime_ms {
        Some(downtime_ms) => {
            world.disconnect(AGENT);
            world.pass_ms(downtime_ms);
        }
        None => world.lead(2),
    }
    let is_unreachable = downtime_ms.is_some_and(|it| it >= 600_000);
    if removed_first {
        let kept = if is_unreachable { "" } else { USED };
        assert_eq!(used(&world), resources(kept), "as its tasks would be");
    } else {
        let again = world.subscription(Some("c-0000"), &["a"]);
        world.subscribe(again);
        world.must(Teardown { framework });
    }
    world.sent();
    let hello = reregistration(&mut world, is_running);
    world.must(hello);
    let case =
        format!("downtime {downtime_ms:?}, removed first: {removed_first}, running: {is_running}");
    assert_eq!(shutdowns(&mut world), usize::from(is_running), "{case}");
    let expected = if is_running { USED } else { "" };
    assert_eq!(used(&world), resources(expected), "{case}");
    stop(&mut world, "c-0000");
    assert_eq!(used(&world), resources(""), "{case}");
}

#[test]
fn reregistration_determines_which_resources_linger() {
    for downtime_ms in [None, Some(1000), Some(600_000)] {
        for removed_first in [true, false] {
            check_return(downtime_ms, removed_first, true);
            check_return(downtime_ms, removed_first, false);
        }
    }
}

/// An agent with fewer resources is accepted only if they cover the containers that it reports.
#[test]
fn a_shrunken_agent_must_cover_lingering_resources() {
    for (downtime_ms, is_running, is_accepted) in
        [(0, true, false), (0, false, true), (600_000, true, false), (600_000, false, true)]
    {
        let mut world = torn_down();
        world.disconnect(AGENT);
        world.pass_ms(downtime_ms);
        let mut hello = reregistration(&mut world, is_running);
        hello.description.resources = resources("cpus:0.5;mem:4096");
        assert_eq!(world.ask(hello).is_ok(), is_accepted, "{downtime_ms} {is_running}");
    }
}

#[test]
fn resources_do_not_linger_on_agents_that_do_not_report_stops() {
    let mut world = World::new();
    let mut hello = world.hello(None, AGENT_RESOURCES);
    hello.description.tells_stops = false;
    world.must(hello);
    let framework = world.framework(&["a"]);
    world.run(framework, USED);
    world.must(Teardown { framework });
    assert_eq!(used(&world), resources(""));
    // An agent that no longer reports stops.
    let mut world = torn_down();
    let mut hello = reregistration(&mut world, true);
    hello.description.tells_stops = false;
    world.must(hello);
    assert_eq!(used(&world), resources(""));
}

#[test]
fn lingering_resources_are_removed_with_their_agent() {
    let check = |remove_agent: fn(&mut World)| {
        let mut world = torn_down();
        remove_agent(&mut world);
        assert!(!world.state.agents.contains_key(&AGENT));
        assert_eq!(world.state.book.held.iter().count(), 0, "nothing is left");
    };
    check(|world| _ = world.must(MarkGone { agent: AGENT }));
    check(|world| {
        let session = session(world);
        world.must(Unregister { agent: AGENT, session });
    });
    check(|world| {
        world.disconnect(AGENT);
        world.pass_ms(600_000);
        world.pass_ms(world.settings.agent_memory_ms);
    });
    check(|world| {
        world.disconnect(AGENT);
        let mut hello = world.hello(None, AGENT_RESOURCES);
        hello.description.address = world.state.agents[&AGENT].description.address.clone();
        world.must(hello);
    });
}

#[test]
fn a_drain_waits_for_lingering_resources() {
    let drain = DrainAgent { agent: AGENT, max_grace_ns: None, mark_gone: false };
    for drained_first in [true, false] {
        let (mut world, framework) = running();
        if drained_first {
            world.must(drain.clone());
        }
        world.must(Teardown { framework });
        if !drained_first {
            world.must(drain.clone());
        }
        let state = |world: &World| world.state.agents[&AGENT].drain.as_ref().map(|it| it.state);
        assert_eq!(state(&world), Some(DrainState::Draining), "{drained_first}");
        stop(&mut world, "c-0000");
        assert_eq!(state(&world), Some(DrainState::Drained), "{drained_first}");
    }
}

#[test]
fn a_lingering_volume_cannot_be_destroyed() {
    for is_shared in [false, true] {
        let created = volume("v", "a", 64);
        let created = if is_shared { shared(&created) } else { created };
        let mut world = World::new();
        world.agent("cpus:4;mem:4096;disk:100");
        let mut subscribe = world.subscription(None, &["a"]);
        let capabilities = &mut subscribe.description.capabilities;
        *capabilities = capabilities.with(crate::types::capability::framework::SHARED_RESOURCES);
        let framework = world.subscribe(subscribe);
        let mut tasks = vec![command_task("t", AGENT, "cpus:1;mem:32")];
        if is_shared {
            tasks.push(command_task("u", AGENT, "cpus:1;mem:32"));
        }
        for task in &mut tasks {
            task.resources.add_all(&created);
        }
        let space = reserved(&resources("disk:64"), "a");
        world.operate(
            framework,
            vec![
                Operation::reserve(Ok(space)),
                Operation::create(Ok(created.clone())),
                Operation::Launch(tasks),
            ],
        );
        assert!(used(&world).contains(&created));
        world.must(Teardown { framework });
        let destroy =
            Operate { agent: Some(AGENT), request: Request::Destroy(Ok(created.clone())) };
        world.ask(destroy.clone()).expect_err("it is in use");
        stop(&mut world, "c-0000");
        world.must(destroy);
    }
}

#[test]
fn lingering_resources_consume_quota() {
    let mut world = torn_down();
    let limits = Amounts::from([(Name::Cpus, Scalar(1500))]);
    let quotas = vec![("a".into(), Quota { limits, ..Quota::default() })];
    world.must(SetQuotas { quotas, force: true, before: Before::Any });
    let framework = world.framework(&["a"]);
    let offered = |world: &World| -> i64 {
        let offers = world.offers(framework).into_iter();
        offers.map(|id| world.state.offers[&id].resources.scalar(&Name::Cpus).0).sum()
    };
    world.allocate();
    assert_eq!(offered(&world), 500);
    stop(&mut world, "c-0000");
    world.allocate();
    assert_eq!(offered(&world), 1500);
}

#[test]
fn a_lingering_framework_cannot_resubscribe() {
    let mut world = torn_down();
    let again = world.subscription(Some("c-0000"), &["a"]);
    let rejected = world.ask(again).expect_err("the framework has been removed");
    assert!(matches!(rejected, Rejection::FrameworkRemoved), "{rejected}");
}
