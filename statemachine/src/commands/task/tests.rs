//! Tests of status updates, acknowledgements, messages and executor termination.

use std::sync::Arc;

use bytes::Bytes;

use crate::agent::{Cause, Disconnect};
use crate::offer::Operation;
use crate::task::{
    Acknowledge, ExecutorExited, ExecutorSpec, MessageExecutor, MessageFramework, ShutdownExecutor,
    Update,
};
use crate::testing::{World, command_task, reported_states, resources};
use crate::{
    AgentId, Directive, Effect, ExecutorId, FrameworkId, FrameworkMessage, OperatorMessage, Reason,
    Session, Source, Status, TaskKey, TaskState, UpdateId,
};

const AGENT: AgentId = AgentId(0);

/// Creates a framework, an agent, and a task `t` on the executor `e`.
fn launched() -> (World, FrameworkId) {
    let mut world = World::new();
    world.agent("cpus:4;mem:4096");
    let framework = world.framework(&["*"]);
    let mut task = command_task("t", AGENT, "cpus:1;mem:64");
    let (id, needs, payload) = ("e".into(), resources("cpus:1;mem:32"), Bytes::new());
    task.executor = Some(ExecutorSpec { id, resources: needs, payload });
    world.operate(framework, vec![Operation::Launch(vec![task])]);
    world.sent();
    (world, framework)
}

fn session(world: &World) -> Session {
    world.state.agents[&AGENT].session().expect("connected")
}

fn key(framework: FrameworkId) -> TaskKey {
    TaskKey { framework, task: "t".into() }
}

/// Returns an executor's status with a UUID derived from `number`.
fn status(world: &World, state: TaskState, number: u8) -> Status {
    Status {
        source: Source::Executor,
        reason: None,
        update: Some(UpdateId([number; 16])),
        ..Status::by_master(state, Reason(0), "reported", world.now)
    }
}

/// Sends a status from the agent, with `latest` as the task's latest state.
fn report(world: &mut World, status: Status, latest: TaskState) {
    world.must(Update {
        agent: AGENT,
        session: session(world),
        framework: "c-0000".into(),
        task: "t".into(),
        executor: Some("e".into()),
        status: Arc::new(status),
        latest,
    });
}

/// Returns the acknowledgements sent to the agent.
fn acknowledged(world: &mut World) -> Vec<UpdateId> {
    let update = |effect| match effect {
        Effect::Agent { directive: Directive::Acknowledge { update, .. }, .. } => Some(update),
        _ => None,
    };
    world.sent().into_iter().filter_map(update).collect()
}

/// Unlike in Mesos, an acknowledgement takes effect while the agent is disconnected, and reaches it when it retries the
/// update. Acknowledgements of unknown tasks are ignored.
#[test]
fn an_acknowledgement_does_not_need_its_agent() {
    let (mut world, framework) = launched();
    world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
    world.disconnect(AGENT);
    for agent in [None, Some(AgentId(7)), Some(AGENT)] {
        let (task, update) = ("other".into(), UpdateId([1; 16]));
        world.sent();
        world.must(Acknowledge { framework, agent, task, update });
        assert_eq!(world.sent(), [], "{agent:?}");
    }
    for agent in [None, Some(AgentId(7))] {
        let (task, update) = ("t".into(), UpdateId([1; 16]));
        world.must(Acknowledge { framework, agent, task, update });
        assert_eq!(world.state.tasks.len(), 1, "{agent:?} never had it");
    }
    world.acknowledge(framework, "t", 1);
    assert!(world.state.tasks.is_empty(), "the task is completed");
    let back = world.hello(Some(AGENT), "cpus:4;mem:4096");
    world.must(back);
    world.sent();
    world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
    let sent = world.effects.clone();
    assert_eq!(reported_states(&world.received(framework)), []);
    world.effects = sent;
    assert_eq!(acknowledged(&mut world), [UpdateId([1; 16])]);
}

#[test]
fn an_unexpected_acknowledgement_is_forwarded_to_the_agent() {
    let (mut world, framework) = launched();
    world.update(framework, "t", TaskState::Running, 1).expect("accepted");
    world.sent();
    world.acknowledge(framework, "t", 9);
    assert_eq!(acknowledged(&mut world), [UpdateId([9; 16])]);
    assert!(
        world.state.tasks[&key(framework)].pending.is_some(),
        "the real update is still pending"
    );
}

#[test]
fn only_the_latest_status_per_state_is_retained_without_data() {
    let (mut world, framework) = launched();
    let data = Bytes::from_static(b"data");
    let steps = [
        (TaskState::Starting, None),
        (TaskState::Running, None),
        (TaskState::Running, Some(false)),
        (TaskState::Running, Some(true)),
    ];
    for (number, (state, healthy)) in (1..).zip(steps) {
        world.sent();
        let sent = Status { healthy, data: data.clone(), ..status(&world, state, number) };
        report(&mut world, sent, state);
        let received = world.received(framework);
        let [FrameworkMessage::Updated(update)] = &received[..] else { panic!("{received:?}") };
        assert_eq!(update.status.data, data, "its framework gets it");
        world.acknowledge(framework, "t", number);
    }
    let kept = &world.state.tasks[&key(framework)].statuses;
    let kept: Vec<_> = kept.iter().map(|it| (it.state, it.healthy, it.data.len())).collect();
    assert_eq!(kept, [(TaskState::Starting, None, 0), (TaskState::Running, Some(true), 0)]);
}

/// Returns the status state and the task's latest state of each `TASK_UPDATED` event.
fn operator_updates(world: &mut World) -> Vec<(TaskState, TaskState)> {
    let update = |effect| match effect {
        Effect::Operators(OperatorMessage::TaskUpdated(task, status)) => {
            Some((status.state, task.state))
        }
        _ => None,
    };
    world.sent().into_iter().filter_map(update).collect()
}

#[test]
fn operators_receive_state_changes_and_every_check_result() {
    let (mut world, framework) = launched();
    let running = (TaskState::Running, TaskState::Running);
    let (check, health) =
        (Reason::TASK_CHECK_STATUS_UPDATED, Reason::TASK_HEALTH_CHECK_STATUS_UPDATED);
    let steps = [
        (None, None, true),
        (None, None, false),
        (Some(check), None, true),
        (Some(check), None, true),
        (Some(health), Some(true), true),
        (Some(health), Some(true), true),
        (None, Some(true), false),
    ];
    for (number, (reason, healthy, has_changed)) in (1..).zip(steps) {
        world.sent();
        let sent = Status { reason, healthy, ..status(&world, TaskState::Running, number) };
        report(&mut world, sent.clone(), TaskState::Running);
        assert_eq!(
            operator_updates(&mut world),
            vec![running; usize::from(has_changed)],
            "step {number}"
        );
        report(&mut world, sent, TaskState::Running);
        assert_eq!(operator_updates(&mut world), [], "a retry is not sent to operators");
        world.acknowledge(framework, "t", number);
    }
    let sent = status(&world, TaskState::Killing, 99);
    report(&mut world, sent, TaskState::Killed);
    assert_eq!(operator_updates(&mut world), [(TaskState::Killing, TaskState::Killed)]);
}

#[test]
fn messages_to_unknown_or_disconnected_recipients_are_dropped() {
    let (mut world, framework) = launched();
    let (executor, data): (ExecutorId, Bytes) = ("e".into(), Bytes::from_static(b"data"));
    let message = |agent| MessageExecutor {
        framework,
        agent,
        executor: executor.clone(),
        data: data.clone(),
    };
    world.must(message(Some(AGENT)));
    assert_eq!(world.sent().len(), 1, "the agent is connected");
    let from = |world: &World, framework: &str| MessageFramework {
        agent: AGENT,
        session: session(world),
        framework: framework.into(),
        executor: executor.clone(),
        data: data.clone(),
    };
    world.must(from(&world, "c-0000"));
    assert!(matches!(world.received(framework)[..], [FrameworkMessage::Message { .. }]));
    world.must(from(&world, "stranger"));
    world.disconnect(AGENT);
    let events = world.events.len();
    for agent in [None, Some(AgentId(7)), Some(AGENT)] {
        world.must(message(agent));
    }
    assert_eq!(world.sent(), []);
    assert_eq!(world.events.len(), events);
}

fn shutdowns(world: &mut World) -> usize {
    let is_shutdown = |effect: &Effect| {
        matches!(effect, Effect::Agent { directive: Directive::ShutdownExecutor { .. }, .. })
    };
    world.sent().iter().filter(|effect| is_shutdown(effect)).count()
}

/// Unlike in Mesos, the request is retained for a disconnected agent.
#[test]
fn an_executor_shutdown_is_delivered_when_the_agent_reregisters() {
    let (mut world, framework) = launched();
    let launched_at = world.state.tasks[&key(framework)].launched;
    world.disconnect(AGENT);
    for agent in [None, Some(AgentId(7))] {
        world.must(ShutdownExecutor { framework, agent, executor: "e".into() });
    }
    world.must(ShutdownExecutor { framework, agent: Some(AGENT), executor: "other".into() });
    assert_eq!(world.sent(), []);
    world.must(ShutdownExecutor { framework, agent: Some(AGENT), executor: "e".into() });
    assert_eq!(shutdowns(&mut world), 0);
    let mut back = world.hello(Some(AGENT), "cpus:4;mem:4096");
    back.last_launch = launched_at;
    back.executors =
        vec![crate::agent::ExecutorReport { framework: "c-0000".into(), executor: "e".into() }];
    world.must(back);
    assert_eq!(shutdowns(&mut world), 1);
}

/// A command task's executor exists only on the agent, and has the task's id.
#[test]
fn shutting_down_a_command_executor_kills_its_task() {
    let (mut world, framework) = launched();
    world.launch(framework, "command", "cpus:1;mem:64");
    let mut killed = |agent, executor: &str| {
        world.sent();
        world.must(ShutdownExecutor { framework, agent: Some(agent), executor: executor.into() });
        let is_kill = |effect: &Effect| {
            matches!(effect, Effect::Agent { directive: Directive::Kill { .. }, .. })
        };
        world.sent().iter().filter(|effect| is_kill(effect)).count()
    };
    assert_eq!(killed(AgentId(7), "command"), 0, "it runs elsewhere");
    assert_eq!(killed(AGENT, "t"), 0, "that has an executor of another name");
    assert_eq!(killed(AGENT, "command"), 1);
}

fn failures(world: &mut World, framework: FrameworkId) -> Vec<Option<(ExecutorId, i32)>> {
    let failure = |message| match message {
        FrameworkMessage::Failed { agent: AGENT, executor } => Some(executor),
        _ => None,
    };
    world.received(framework).into_iter().filter_map(failure).collect()
}

#[test]
fn an_executor_exit_is_sent_once_to_its_framework() {
    let (mut world, framework) = launched();
    let other = world.framework(&["*"]);
    let ended = |world: &World, session| ExecutorExited {
        agent: AGENT,
        session,
        framework: world.state.frameworks[&framework].wire_id.clone(),
        executor: "e".into(),
        status: 9,
    };
    world.must(ended(&world, Session(0)));
    assert_eq!(failures(&mut world, framework), [], "a stale session");
    let now = session(&world);
    world.must(ended(&world, now));
    let sent = world.effects.clone();
    assert_eq!(failures(&mut world, framework), [Some(("e".into(), 9))]);
    world.effects = sent;
    assert_eq!(failures(&mut world, other), []);
    world.must(ended(&world, now));
    assert_eq!(failures(&mut world, framework), []);
}

/// This also holds across a leader change.
#[test]
fn an_executor_exit_is_retained_for_a_disconnected_framework() {
    let (mut world, framework) = launched();
    let stream = world.state.frameworks[&framework].session().expect("connected");
    world.must(crate::framework::Disconnect { framework, session: stream });
    let (executor, wire_id) = ("e".into(), "c-0000".into());
    let session = session(&world);
    world.must(ExecutorExited { agent: AGENT, session, framework: wire_id, executor, status: 9 });
    world.lead(2);
    assert_eq!(failures(&mut world, framework), []);
    for expected in [vec![Some(("e".into(), 9))], vec![]] {
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        assert_eq!(failures(&mut world, framework), expected);
    }
}

#[test]
fn an_executor_missing_at_reregistration_has_an_unknown_exit_status() {
    let (mut world, framework) = launched();
    let mut back = world.hello(Some(AGENT), "cpus:4;mem:4096");
    back.last_launch = world.state.tasks[&key(framework)].launched;
    world.must(back);
    assert_eq!(failures(&mut world, framework), [Some(("e".into(), -1))]);
}

#[test]
fn an_agent_failure_is_sent_to_every_framework() {
    let (mut world, framework) = launched();
    let idle = world.framework(&["*"]);
    let session = session(&world);
    world.must(Disconnect { agent: AGENT, session, cause: Cause::Silent });
    let sent = world.effects.clone();
    for framework in [framework, idle] {
        world.effects = sent.clone();
        assert_eq!(failures(&mut world, framework), [None]);
    }
}
