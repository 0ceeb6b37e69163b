//! Tests of ACCEPT operations.

mod invalid;

use super::*;
use crate::offer::{Decline, REFUSE_DEFAULT_MS};
use crate::operation::OperationState;
use crate::task::{ExecutorSpec, Fault};
use crate::testing::{World, command_task, plus, reported_states, reserved, resources};
use crate::types::capability::Capabilities;
use crate::{FrameworkMessage, Reason, TaskKey, TaskState};

/// Creates two agents and a framework with an offer of each, in agent order.
fn offered() -> (World, FrameworkId, Vec<OfferId>) {
    let mut world = World::new();
    world.agent("cpus:4;mem:4096");
    world.agent("cpus:4;mem:4096");
    let framework = world.framework(&["*"]);
    world.allocate();
    world.sent();
    let mut offers = world.offers(framework);
    offers.sort_by_key(|id| world.state.offers[id].agent);
    (world, framework, offers)
}

fn task(id: &str, agent: AgentId) -> TaskSpec {
    command_task(id, agent, "cpus:1;mem:64")
}

fn launch(tasks: &[TaskSpec]) -> Vec<Operation> {
    vec![Operation::Launch(tasks.to_vec())]
}

/// Returns the state, reason and message of each task update sent to the framework.
fn received(world: &mut World, framework: FrameworkId) -> Vec<(TaskState, Option<Reason>, String)> {
    let received = world.received(framework).into_iter();
    received
        .map(|message| match message {
            FrameworkMessage::Updated(update) => {
                let status = &update.status;
                let expected_text = status.message.as_deref().unwrap_or_default().to_owned();
                (status.state, status.reason, expected_text)
            }
            other => panic!("not an update: {other:?}"),
        })
        .collect()
}

fn check_rejected(
    world: &mut World,
    framework: FrameworkId,
    state: TaskState,
    expected_text: &str,
) {
    let received = received(world, framework);
    assert_eq!(received.len(), 1, "{received:?}");
    let reason =
        if state == TaskState::Error { Reason::TASK_INVALID } else { Reason::INVALID_OFFERS };
    assert_eq!((received[0].0, received[0].1), (state, Some(reason)), "{received:?}");
    assert!(received[0].2.contains(expected_text), "{received:?} does not contain {expected_text}");
}

/// Offers agents 0 and 1 to one framework in roles `a` and `b`, and agent 2 to another framework.
fn by_roles() -> (World, FrameworkId) {
    let mut world = World::new();
    for _ in 0..2 {
        world.agent("cpus(a):1;mem(a):64;cpus(b):1;mem(b):64");
    }
    world.agent("cpus(c):1;mem(c):64");
    let framework = world.framework(&["a", "b"]);
    world.framework(&["c"]);
    world.allocate();
    world.sent();
    assert_eq!(world.state.offers.len(), 5);
    (world, framework)
}

/// Returns the offer of an agent for a role.
fn of(world: &World, agent: u32, role: &str) -> OfferReference {
    let mut offers = world.state.offers.values();
    let offer = offers.find(|offer| offer.agent == AgentId(agent) && &*offer.role == role);
    world.reference(offer.expect("an offer").id)
}

#[test]
fn a_launch_uses_its_resources_and_frees_the_rest() {
    let (mut world, framework, offers) = offered();
    world.accept(framework, &offers[..1], launch(&[task("t", AgentId(0))]));
    let agent = &world.state.agents[&AgentId(0)];
    assert_eq!(agent.used, resources("cpus:1;mem:64"));
    assert_eq!(agent.free(), resources("cpus:3;mem:4032"));
    let key = TaskKey { framework, task: "t".into() };
    assert_eq!(world.state.tasks[&key].state, TaskState::Staging);
    assert_eq!(received(&mut world, framework), [], "no TASK_STAGING is sent");
}

#[test]
fn one_invalid_task_does_not_stop_its_siblings() {
    let (mut world, framework, offers) = offered();
    let greedy = command_task("greedy", AgentId(0), "cpus:9");
    let tasks = [task("a", AgentId(0)), greedy, task("b", AgentId(0))];
    world.accept(framework, &offers[..1], launch(&tasks));
    let expected_text = "Total resources cpus:9 required by task and its executor is more than available \
                 cpus:3;mem:4032";
    check_rejected(&mut world, framework, TaskState::Error, expected_text);
    assert_eq!(world.state.tasks.len(), 2);
}

/// Authorization errors take precedence over other errors.
#[test]
fn a_task_that_is_not_authorized_does_not_stop_its_siblings() {
    let (mut world, framework, offers) = offered();
    let mut forbidden = command_task("forbidden", AgentId(7), "cpus:9");
    forbidden.fault = Some(Fault::Unauthorized("not as root".into()));
    world.accept(framework, &offers[..1], launch(&[forbidden, task("a", AgentId(0))]));
    let expected = (TaskState::Error, Some(Reason::TASK_UNAUTHORIZED), "not as root".to_owned());
    assert_eq!(received(&mut world, framework), [expected]);
    assert_eq!(world.state.tasks.len(), 1);
}

#[test]
fn revocable_resources_do_not_mix_with_others_of_their_name() {
    let revocable = |text: &str| -> Resources {
        let some = resources(text);
        some.iter().map(|it| Resource { revocable: true, ..it.clone() }).collect()
    };
    let with = |own: Resources, executor: Option<Resources>| {
        let executor = executor.map(|resources| ExecutorSpec {
            id: "e".into(),
            resources,
            payload: bytes::Bytes::new(),
        });
        TaskSpec { resources: own, executor, ..task("t", AgentId(0)) }
    };
    let check = |task: TaskSpec, expected_text: &str| {
        let (mut world, framework, offers) = offered();
        world.accept(framework, &offers[..1], launch(&[task]));
        check_rejected(&mut world, framework, TaskState::Error, expected_text);
    };
    let (plain, mixed) = (resources("cpus:1"), plus(&resources("cpus:1"), &revocable("cpus:1")));
    check(with(mixed.clone(), None), "mix revocable and non-revocable resources: cpus");
    check(with(resources("mem:1"), Some(mixed)), "mix revocable");
    check(with(plain.clone(), Some(revocable("cpus:1"))), "mix revocable");
    check(with(plain, Some(revocable("mem:1"))), "more than available"); // Resources with different names may mix.

    // The rule also covers an executor that is already running.
    let (mut world, framework, offers) = offered();
    let first = with(resources("cpus:1"), Some(resources("cpus:1")));
    world.accept(framework, &offers[..1], launch(std::slice::from_ref(&first)));
    world.allocate();
    world.sent();
    let offers = world.offers(framework);
    let on_agent = |id: &&OfferId| world.state.offers[*id].agent == AgentId(0);
    let offer = *offers.iter().find(on_agent).expect("an offer");
    let second = TaskSpec { id: "u".into(), resources: revocable("cpus:1"), ..first };
    world.accept(framework, &[offer], launch(&[second]));
    check_rejected(&mut world, framework, TaskState::Error, "mix revocable");
}

#[test]
fn validation_errors_follow_the_order_of_mesos() {
    let (mut world, framework, offers) = offered();
    let mut spec = task("t", AgentId(1));
    spec.fault = Some(Fault::Id("the id is wrong".into()));
    world.accept(framework, &offers[..1], launch(&[spec.clone()]));
    check_rejected(&mut world, framework, TaskState::Error, "the id is wrong");
    world.allocate();
    world.sent();
    let offers = world.offers(framework);
    let of_first = offers.iter().find(|id| world.state.offers[*id].agent == AgentId(0));
    let of_first = *of_first.expect("an offer");
    spec.fault = Some(Fault::Shape("the shape is wrong".into()));
    world.accept(framework, &[of_first], launch(&[spec.clone()]));
    let expected_text = "Task uses invalid agent c-S1 while agent c-S0 is expected";
    check_rejected(&mut world, framework, TaskState::Error, expected_text);
    world.allocate();
    world.sent();
    let offers = world.offers(framework);
    spec.agent = None;
    spec.fault = Some(Fault::Agent("stranger".into()));
    world.accept(framework, &offers[..1], launch(&[spec]));
    check_rejected(&mut world, framework, TaskState::Error, "invalid agent stranger while");
}

#[test]
fn a_task_id_is_used_once_at_a_time() {
    let (mut world, framework, offers) = offered();
    let twice = [task("t", AgentId(0)), task("t", AgentId(0))];
    world.accept(framework, &offers[..1], launch(&twice));
    check_rejected(&mut world, framework, TaskState::Error, "Task has duplicate ID: t");
    world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
    world.acknowledge(framework, "t", 1);
    world.launch(framework, "t", "cpus:1");
    assert_eq!(world.state.tasks.len(), 1, "completed ids may be reused");
    let agent = world.state.tasks_of(framework).next().expect("a task").agent;
    world.disconnect(agent);
    world.pass_ms(600_000);
    world.allocate();
    world.sent();
    let offer = world.offers(framework)[0];
    let other = world.state.offers[&offer].agent;
    world.accept(framework, &[offer], launch(&[task("t", other)]));
    let expected_text = "Task reuses the ID of an unreachable task: t";
    check_rejected(&mut world, framework, TaskState::Error, expected_text);
}

/// This also holds after a leader change.
#[test]
fn the_id_of_an_unreachable_task_cannot_be_reused() {
    let (mut world, framework, _) = offered();
    let agent = world.launch(framework, "t", "cpus:1");
    world.disconnect(agent);
    world.pass_ms(600_000);
    world.lead(2);
    let mut again = world.subscription(Some("c-0000"), &["*"]);
    again.description.failover_timeout_ms = 3_600_000;
    world.subscribe(again);
    world.allocate();
    let offer = world.offers(framework)[0];
    let other = world.state.offers[&offer].agent;
    assert_ne!(other, agent);
    world.sent();
    world.accept(framework, &[offer], launch(&[task("t", other)]));
    let expected_text = "the ID of an unreachable task";
    check_rejected(&mut world, framework, TaskState::Error, expected_text);
}

#[test]
fn offers_survive_a_change_of_leader() {
    let (mut world, framework, offers) = offered();
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    let [FrameworkMessage::Offers(again)] = &world.received(framework)[..] else {
        panic!("the offers are not sent again");
    };
    let again: Vec<_> = again.iter().map(|offer| offer.id).collect();
    assert!(again.len() == 2 && again.iter().all(|offer| offers.contains(offer)));
    world.accept(framework, &offers[..1], launch(&[task("t", AgentId(0))]));
    assert_eq!(world.state.tasks.len(), 1, "the agent is awaited, not gone");
}

#[test]
fn accept_without_operations_equals_decline() {
    for refuse_seconds in [None, Some(60.0), Some(0.0)] {
        let (mut accepted, framework, offers) = offered();
        let mut declined = accepted.state.clone();
        let reference = accepted.reference(offers[0]);
        accepted.must(Accept {
            framework,
            offers: vec![reference],
            operations: Vec::new(),
            refuse_seconds,
        });
        std::mem::swap(&mut accepted.state, &mut declined);
        accepted.replica = accepted.state.clone();
        accepted.must(Decline { framework, offers: vec![offers[0]], refuse_seconds });
        // Only the counters differ.
        let after = &accepted.state;
        assert_eq!(after.book, declined.book, "{refuse_seconds:?}");
        assert_eq!((&after.offers, &after.agents), (&declined.offers, &declined.agents));
        let count = usize::from(refuse_seconds != Some(0.0));
        assert_eq!(declined.book.filters.len(), count, "{refuse_seconds:?}");
    }
    let (mut world, framework, offers) = offered();
    let operations = vec![Operation::Launch(vec![task("t", AgentId(0))])];
    let offers = vec![world.reference(offers[0])];
    world.must(Accept { framework, offers, operations, refuse_seconds: None });
    for (passed_ms, held) in [(REFUSE_DEFAULT_MS - 1, 1), (1, 2)] {
        world.pass_ms(passed_ms);
        world.allocate();
        assert_eq!(world.offers(framework).len(), held, "unused resources are filtered for 5 s");
    }
}

#[test]
fn an_operation_that_fails_does_not_stop_the_next() {
    let (mut world, framework) = by_roles();
    let offers = vec![of(&world, 0, "a")];
    let operations = vec![
        Operation::reserve(Ok(reserved(&resources("cpus:7"), "a"))),
        Operation::Launch(vec![command_task("greedy", AgentId(0), "cpus(a):9")]),
        Operation::Launch(vec![command_task("t", AgentId(0), "cpus(a):1;mem(a):32")]),
        Operation::Launch(vec![command_task("late", AgentId(0), "cpus(a):1")]),
        Operation::Launch(vec![command_task("rest", AgentId(0), "mem(a):32")]),
    ];
    world.must(Accept { framework, offers, operations, refuse_seconds: None });
    let launched: Vec<_> = world.state.tasks.keys().map(|key| key.task.to_string()).collect();
    assert_eq!(launched, ["rest", "t"], "each works on what the ones before left");
    let rejected = reported_states(&world.received(framework));
    assert_eq!(rejected, [(TaskState::Error, Reason::TASK_INVALID); 2]);
}

#[test]
fn an_operation_with_an_id_needs_an_agent_that_confirms() {
    let check = |capabilities: Capabilities, id: Option<&str>, done: bool| {
        let mut world = World::new();
        let mut hello = world.hello(None, "cpus:4;mem:4096");
        hello.description.capabilities = capabilities;
        world.must(hello);
        let framework = world.framework(&["a"]);
        let some = reserved(&resources("cpus:1"), "a");
        let reserve = Operation::Convert(Request::Reserve(Ok(some.clone())), id.map(Into::into));
        world.operate(framework, vec![reserve]);
        assert_eq!(world.state.agents[&AgentId(0)].total.contains(&some), done, "{id:?}");
        let rejected = world.received(framework).into_iter().any(|message| match message {
            FrameworkMessage::OperationUpdated(update) => {
                update.message.is_some_and(|it| it.contains("AGENT_OPERATION_FEEDBACK"))
            }
            _ => false,
        });
        assert_eq!(rejected, !done, "{id:?}");
    };
    let confirms = Capabilities::default().with(capability::agent::AGENT_OPERATION_FEEDBACK);
    check(confirms, Some("id"), true);
    check(Capabilities::default(), Some("id"), false);
    check(Capabilities::default(), None, true);
}

#[test]
fn an_executor_is_charged_with_its_first_task() {
    let (mut world, framework, offers) = offered();
    let executor = ExecutorSpec {
        id: "e".into(),
        resources: resources("cpus:0.5;mem:32"),
        payload: bytes::Bytes::from_static(b"executor"),
    };
    let with = |id: &str| TaskSpec { executor: Some(executor.clone()), ..task(id, AgentId(0)) };
    world.accept(framework, &offers[..1], launch(&[with("t"), with("u")]));
    let used = &world.state.agents[&AgentId(0)].used;
    assert_eq!(*used, resources("cpus:2.5;mem:160"));
}

#[test]
fn an_executor_id_cannot_be_reused_with_another_description() {
    let (mut world, framework, offers) = offered();
    let executor = |payload: &'static [u8], text: &str| ExecutorSpec {
        id: "e".into(),
        resources: resources(text),
        payload: bytes::Bytes::from_static(payload),
    };
    let with = |id: &str, executor| TaskSpec { executor: Some(executor), ..task(id, AgentId(0)) };
    let tasks = [
        with("t", executor(b"one", "cpus:0.5")),
        with("u", executor(b"another", "cpus:0.5")),
        with("v", executor(b"one", "cpus:0.1")),
    ];
    world.accept(framework, &offers[..1], launch(&tasks));
    let received = received(&mut world, framework);
    let expected_text =
        "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID.";
    let both = "'e' runs with cpus:0.5 and is asked for with cpus:0.1";
    assert!(
        received.len() == 2 && received.iter().all(|it| it.2.starts_with(expected_text)),
        "{received:?}"
    );
    assert!(received[1].2.contains(both), "{received:?}");
}
