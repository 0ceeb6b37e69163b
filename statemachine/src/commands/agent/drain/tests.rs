//! Tests of agent draining.

use bytes::Bytes;

use super::*;
use crate::agent::{DrainState, Reactivate, TaskReport};
use crate::framework::Teardown;
use crate::offer::Operation;
use crate::operation::{Confirm, Request};
use crate::task::Kill;
use crate::testing::{World, reported_states, reserved, resources};
use crate::{Directive, Effect, FrameworkId, FrameworkMessage, TaskId, TaskKey};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

/// Creates an agent with a running task `t` and free resources.
fn running(aware: bool) -> (World, FrameworkId, AgentId) {
    let mut world = World::new();
    let agent = world.agent(AGENT_RESOURCES);
    let subscribe = world.subscription_of(aware);
    let framework = world.subscribe(subscribe);
    world.run(framework, "cpus:1;mem:64");
    world.allocate();
    world.sent();
    (world, framework, agent)
}

fn drain(world: &mut World, agent: AgentId, mark_gone: bool) {
    world.must(DrainAgent { agent, max_grace_ns: Some(7), mark_gone });
}

/// Returns the kills that were sent, each with its maximum grace period.
fn kills(world: &mut World) -> Vec<(TaskId, Option<u64>)> {
    let kill = |effect| match effect {
        Effect::Agent { directive: Directive::Kill { task, max_grace_ns, .. }, .. } => {
            Some((task, max_grace_ns))
        }
        _ => None,
    };
    world.sent().into_iter().filter_map(kill).collect()
}

fn progress(world: &World, agent: AgentId) -> Option<DrainState> {
    let agent = world.state.agents.get(&agent)?;
    assert!(agent.deactivated, "a draining agent is deactivated");
    agent.drain.as_ref().map(|drain| drain.state)
}

fn end(world: &mut World, framework: FrameworkId, number: u8) {
    world.update(framework, "t", TaskState::Killed, number).expect("accepted");
    world.acknowledge(framework, "t", number);
}

#[test]
fn draining_rescinds_offers_and_kills_tasks() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, false);
    let sent = world.effects.clone();
    assert_eq!(kills(&mut world), [("t".into(), Some(7))]);
    let rescinded = sent.iter().any(|effect| {
        matches!(effect, Effect::Framework { message: FrameworkMessage::Rescinded(_), .. })
    });
    assert!(rescinded);
    world.allocate();
    assert_eq!(world.offers(framework), []);
}

#[test]
fn a_drain_caps_the_grace_period_of_framework_kills() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, false);
    world.sent();
    let policy = Bytes::from_static(b"policy");
    world.must(Kill { framework, task: "t".into(), agent: None, policy });
    assert_eq!(kills(&mut world), [("t".into(), Some(7))]);
}

#[test]
fn an_agent_is_drained_once_all_terminal_updates_are_acknowledged() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, false);
    world.update(framework, "t", TaskState::Killed, 2).expect("accepted");
    assert_eq!(progress(&world, agent), Some(DrainState::Draining), "not acknowledged");
    world.acknowledge(framework, "t", 2);
    assert_eq!(progress(&world, agent), Some(DrainState::Drained));
    let idle = world.agent(AGENT_RESOURCES);
    drain(&mut world, idle, false);
    assert_eq!(progress(&world, idle), Some(DrainState::Drained), "at once");
}

#[test]
fn mark_gone_takes_effect_when_the_drain_finishes() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, true);
    world.sent();
    end(&mut world, framework, 2);
    assert!(world.state.agents.is_empty());
    assert!(world.state.gone_agents.contains_key(&agent));
    let leaves = world
        .sent()
        .into_iter()
        .any(|effect| matches!(effect, Effect::Agent { directive: Directive::Leave { .. }, .. }));
    assert!(leaves);
}

#[test]
fn drain_kills_have_the_reason_agent_draining() {
    for (aware, mark_gone, last) in [
        (true, false, TaskState::Killed),
        (true, true, TaskState::GoneByOperator),
        (false, true, TaskState::Killed),
    ] {
        let (mut world, framework, agent) = running(aware);
        drain(&mut world, agent, mark_gone);
        world.sent();
        world.update(framework, "t", TaskState::Killing, 2).expect("accepted");
        world.acknowledge(framework, "t", 2);
        for _ in 0..2 {
            world.update(framework, "t", TaskState::Killed, 3).expect("accepted");
        }
        let reason = Reason::AGENT_DRAINING;
        let killing = (TaskState::Killing, reason);
        let received = reported_states(&world.received(framework));
        assert_eq!(received, [killing, (last, reason), (last, reason)], "{aware} {mark_gone}");
        let key = TaskKey { framework, task: "t".into() };
        assert_eq!(world.state.tasks[&key].state, last);
    }
}

#[test]
fn a_task_that_finishes_during_a_drain_keeps_its_status() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, true);
    world.sent();
    world.update(framework, "t", TaskState::Finished, 2).expect("accepted");
    assert_eq!(reported_states(&world.received(framework)), [(TaskState::Finished, Reason(0))]);
}

#[test]
fn a_drain_resumes_when_the_agent_reregisters() {
    let (mut world, framework, agent) = running(true);
    drain(&mut world, agent, false);
    world.lead(2);
    world.sent();
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    let key = TaskKey { framework, task: "t".into() };
    for downtime_ms in [0, 600_000] {
        let mut back = world.hello(Some(agent), AGENT_RESOURCES);
        back.last_launch = world.state.tasks[&key].launched;
        back.tasks = vec![TaskReport {
            framework: "c-0000".into(),
            task: "t".into(),
            state: TaskState::Running,
        }];
        world.must(back);
        assert_eq!(kills(&mut world), [("t".into(), Some(7))], "disconnected for {downtime_ms} ms");
        assert_eq!(progress(&world, agent), Some(DrainState::Draining));
        world.disconnect(agent);
        world.pass_ms(600_000);
    }
    let back = world.hello(Some(agent), AGENT_RESOURCES);
    world.must(back);
    end(&mut world, framework, 2);
    assert_eq!(progress(&world, agent), Some(DrainState::Drained));
}

#[test]
fn reactivation_cancels_a_drain() {
    let (mut world, framework, agent) = running(true);
    world.disconnect(agent);
    drain(&mut world, agent, true);
    world.must(Reactivate { agent });
    world.sent();
    let mut back = world.hello(Some(agent), AGENT_RESOURCES);
    let key = TaskKey { framework, task: "t".into() };
    back.last_launch = world.state.tasks[&key].launched;
    world.must(back);
    assert_eq!(kills(&mut world), [], "the agent never received the drain");
    end(&mut world, framework, 2);
    assert_eq!(reported_states(&world.received(framework)), [(TaskState::Killed, Reason(0))]);
    assert!(world.state.agents[&agent].is_active(), "the agent is not marked gone");
}

#[test]
fn agents_must_be_known_and_able_to_drain() {
    let mut world = World::new();
    let request = DrainAgent { agent: AgentId(9), max_grace_ns: None, mark_gone: false };
    let rejected = world.ask(request).expect_err("unknown");
    assert!(matches!(rejected, Rejection::AgentUnknown(_)), "{rejected}");
    let mut hello = world.hello(None, AGENT_RESOURCES);
    hello.description.capabilities = crate::types::capability::Capabilities::default();
    world.must(hello);
    let request = DrainAgent { agent: AgentId(0), max_grace_ns: None, mark_gone: false };
    let rejected = world.ask(request).expect_err("an old agent");
    assert!(rejected.to_string().contains("AGENT_DRAINING"), "{rejected}");
}

#[test]
fn a_drain_waits_for_pending_operations() {
    for mark_gone in [false, true] {
        let mut world = World::new();
        let agent = world.agent(AGENT_RESOURCES);
        let framework = world.framework(&["a"]);
        let some = Request::Reserve(Ok(reserved(&resources("cpus:1"), "a")));
        world.operate(framework, vec![Operation::Convert(some, Some("o".into()))]);
        drain(&mut world, agent, mark_gone);
        assert_eq!(progress(&world, agent), Some(DrainState::Draining));
        let session = world.state.agents[&agent].session().expect("connected");
        let directive = world.state.operations_of(framework).next().expect("pending").directive;
        world.must(Confirm { agent, session, directive });
        let expected = (!mark_gone).then_some(DrainState::Drained);
        assert_eq!(progress(&world, agent), expected);
        assert_eq!(world.state.gone_agents.contains_key(&agent), mark_gone);
    }
}

#[test]
fn a_drain_does_not_wait_for_operations_of_removed_frameworks() {
    let mut world = World::new();
    let agent = world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    let some = Request::Reserve(Ok(reserved(&resources("cpus:1"), "a")));
    world.operate(framework, vec![Operation::Convert(some, Some("o".into()))]);
    drain(&mut world, agent, false);
    world.must(Teardown { framework });
    assert_eq!(progress(&world, agent), Some(DrainState::Drained));
}
