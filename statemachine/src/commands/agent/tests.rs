//! Tests of agent disconnection, unreachability and re-registration, as frameworks and operators observe them.

use crate::agent::{Attribute, ExecutorReport, Register, TaskReport, Unregister};
use crate::framework::Teardown;
use crate::offer::Decline;
use crate::quota::{Before, Quota, SetQuotas};
use crate::testing::{World, plus, reported_states, reserved, resources, volume};
use crate::types::resources::{Name, Scalar};
use crate::{
    AgentId, Directive, Effect, FrameworkId, FrameworkMessage, OperatorMessage, Reason, Reply,
    Source, Status, TaskState,
};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

const AGENT: AgentId = AgentId(0);

/// Starts a task `t` of a framework that is partition-aware if `aware` is set.
fn running(aware: bool) -> (World, FrameworkId) {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let mut subscribe = world.subscription_of(aware);
    subscribe.description.checkpoint = false;
    let framework = world.subscribe(subscribe);
    world.run(framework, "cpus:1;mem:64");
    world.sent();
    (world, framework)
}

/// Returns a re-registration that reports the running task.
fn reregistration(world: &mut World) -> Register {
    let mut hello = world.hello(Some(AGENT), AGENT_RESOURCES);
    hello.last_launch = world.state.cluster.events;
    hello.tasks = vec![TaskReport {
        framework: "c-0000".into(),
        task: "t".into(),
        state: TaskState::Running,
    }];
    hello
}

/// Returns the only status update that the framework received.
fn only(world: &mut World, framework: FrameworkId) -> Status {
    let received = world.received(framework);
    let updates = received.iter().filter_map(|message| match message {
        FrameworkMessage::Updated(update) => Some(&update.status),
        _ => None,
    });
    let [status] = updates.collect::<Vec<_>>()[..] else { panic!("not one update: {received:?}") };
    Status::clone(status)
}

/// Returns the numbers of `AGENT_ADDED` and `AGENT_REMOVED` events sent to operators.
fn operator_events(world: &mut World) -> (usize, usize) {
    let sent = world.sent();
    let count = |message: &OperatorMessage| {
        sent.iter().filter(|it| matches!(it, Effect::Operators(event) if event == message)).count()
    };
    (count(&OperatorMessage::AgentAdded(AGENT)), count(&OperatorMessage::AgentRemoved(AGENT)))
}

#[test]
fn only_partition_aware_frameworks_receive_task_unreachable() {
    for (aware, received) in [(true, TaskState::Unreachable), (false, TaskState::Lost)] {
        let (mut world, framework) = running(aware);
        world.allocate();
        world.disconnect(AGENT);
        world.sent();
        world.pass_ms(600_000);
        let sent = world.effects.clone();
        let status = only(&mut world, framework);
        assert_eq!((status.state, status.reason), (received, Some(Reason::AGENT_REMOVED)));
        assert_eq!((status.unreachable_at, status.update), (Some(world.now), None));
        world.effects = sent;
        let failed = FrameworkMessage::Failed { agent: AGENT, executor: None };
        assert!(world.received(framework).contains(&failed));
    }
}

#[test]
fn a_task_reported_as_lost_is_counted_as_lost() {
    for (aware, lost) in [(true, None), (false, Some(&1))] {
        let (mut world, framework) = running(aware);
        world.disconnect(AGENT);
        world.pass_ms(600_000);
        let counted = (TaskState::Lost, Source::Master, Some(Reason::AGENT_REMOVED));
        assert_eq!(world.state.ended.get(&counted), lost);
        let counts = &world.state.frameworks[&framework].counts;
        assert_eq!(counts.tasks_ended.get(&TaskState::Lost), lost);
    }
}

/// A quota limit applies to accepted offers even if an agent re-registers in the meantime
/// (`docs/internals/decisions/allocation.md#quotas`).
#[test]
fn returning_tasks_rescind_offers_that_exceed_the_quota() {
    let (mut world, framework) = running(true);
    let limits = [(Name::Cpus, Scalar(1000))].into();
    let quotas = vec![("*".into(), Quota { limits, ..Quota::default() })];
    world.must(SetQuotas { quotas, force: true, before: Before::Any });
    world.disconnect(AGENT);
    world.pass_ms(600_000);
    world.agent(AGENT_RESOURCES);
    world.allocate();
    let [offer] = world.offers(framework)[..] else { panic!("one offer") };
    let hello = reregistration(&mut world);
    world.sent();
    world.must(hello);
    assert!(world.received(framework).contains(&FrameworkMessage::Rescinded(offer)));
    assert!(world.state.offers.is_empty());
}

#[test]
fn reservations_and_volumes_survive_a_new_agent_id() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let (cpus, volume) = (reserved(&resources("cpus:1"), "a"), volume("v", "a", 64));
    let has = format!("{AGENT_RESOURCES};disk:128");
    let mut hello = world.hello(None, &has);
    hello.checkpointed = plus(&plus(&cpus, &volume), &resources("cpus:3;mem:4096;disk:64"));
    world.sent();
    let total = hello.checkpointed.clone();
    let Reply::Registered(agent) = world.must(hello.clone()) else { panic!("not registered") };
    assert_eq!(world.state.agents[&agent].total, total);
    let received = world.sent().into_iter().find_map(|effect| match effect {
        Effect::Agent { directive: Directive::Resources { total, .. }, .. } => Some(total),
        _ => None,
    });
    assert_eq!(received, Some(total));
    hello.description.resources = resources("cpus:4;mem:4096;disk:63");
    let rejected = world.ask(hello).expect_err("the volume does not fit");
    assert!(rejected.to_string().contains("no longer cover its reservations"), "{rejected}");
}

/// Unlike in Mesos, this holds even if the framework does not checkpoint. Offers are rescinded immediately.
#[test]
fn tasks_of_a_disconnected_agent_are_not_lost() {
    let (mut world, framework) = running(true);
    world.allocate();
    let offer = world.offers(framework)[0];
    world.sent();
    world.disconnect(AGENT);
    assert_eq!(world.received(framework), [FrameworkMessage::Rescinded(offer)]);
    world.pass_ms(599_999);
    assert_eq!(world.received(framework), []);
}

#[test]
fn reregistration_sends_updates_only_for_unreachable_tasks() {
    let (mut world, framework) = running(true);
    let hello = reregistration(&mut world);
    world.must(hello);
    assert_eq!(reported_states(&world.received(framework)), [], "a short disconnection");
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    let hello = reregistration(&mut world);
    world.must(hello);
    assert_eq!(reported_states(&world.received(framework)), [], "a change of leader");
    world.disconnect(AGENT);
    world.pass_ms(600_000);
    world.sent();
    let hello = reregistration(&mut world);
    world.must(hello);
    let status = only(&mut world, framework);
    assert_eq!((status.state, status.source), (TaskState::Running, Source::Master));
    assert_eq!((status.reason, status.update), (Some(Reason::AGENT_REREGISTERED), None));
}

#[test]
fn a_task_that_finished_while_unreachable_is_not_reconciled_as_gone() {
    let (mut world, framework) = running(true);
    world.disconnect(AGENT);
    world.pass_ms(600_000);
    let mut hello = reregistration(&mut world);
    hello.tasks[0].state = TaskState::Finished;
    world.must(hello);
    world.sent();
    let tasks = vec![crate::task::Question { task: "t".into(), agent: None }];
    world.must(crate::task::Reconcile { framework, tasks });
    assert_eq!(only(&mut world, framework).state, TaskState::Unreachable);
    world.update(framework, "t", TaskState::Finished, 9).expect("accepted");
    assert_eq!(only(&mut world, framework).state, TaskState::Finished);
}

#[test]
fn an_agent_whose_resources_do_not_cover_its_tasks_is_rejected() {
    let (mut world, framework) = running(true);
    world.disconnect(AGENT);
    world.pass_ms(600_000);
    world.sent();
    let mut hello = reregistration(&mut world);
    for has in ["cpus:0.5;mem:4096", "cpus:0.5;mem:4096;cpus(a):3.5"] {
        hello.description.resources = resources(has);
        let rejected = world.ask(hello.clone()).expect_err("the task does not fit").to_string();
        assert!(rejected.contains("no longer cover the resources in use: cpus:1"), "{rejected}");
    }
    hello.description.resources = resources("cpus:1;mem:64");
    world.must(hello);
    assert_eq!(only(&mut world, framework).state, TaskState::Running);
}

#[test]
fn a_rebooted_agent_may_shrink_below_what_its_tasks_used() {
    let (mut world, framework) = running(true);
    let mut hello = reregistration(&mut world);
    hello.description.resources = resources("cpus:0.5;mem:4096");
    hello.tasks[0].state = TaskState::Gone;
    hello.running.clear();
    world.sent();
    world.must(hello);
    let agent = &world.state.agents[&AGENT];
    assert!(agent.used.is_empty());
    assert_eq!(agent.total, resources("cpus:0.5;mem:4096"));
    assert!(world.state.tasks.is_empty());
    assert_eq!(reported_states(&world.received(framework)).len(), 1);
}

#[test]
fn changed_attributes_clear_an_agents_offer_filters() {
    let (mut world, framework) = running(true);
    world.allocate();
    let offers = world.offers(framework);
    world.must(Decline { framework, offers, refuse_seconds: Some(1e6) });
    for (attributes, left) in [(Vec::new(), 1), (vec![rack("one")], 0)] {
        let mut hello = reregistration(&mut world);
        hello.description.attributes = attributes;
        world.must(hello);
        assert_eq!(world.state.book.filters.len(), left);
    }
}

fn rack(text: &str) -> Attribute {
    Attribute { name: "rack".into(), text: Some(text.into()) }
}

#[test]
fn a_removed_framework_is_shut_down_on_a_reregistering_agent() {
    let (mut world, framework) = running(true);
    world.disconnect(AGENT);
    world.must(Teardown { framework });
    world.lead(2);
    let mut hello = reregistration(&mut world);
    hello.executors = vec![ExecutorReport { framework: "c-0000".into(), executor: "e".into() }];
    world.sent();
    world.must(hello);
    let shut_down = |effect: &Effect| match effect {
        Effect::Agent { directive: Directive::ShutdownFramework { framework, .. }, .. } => {
            Some(framework.clone())
        }
        _ => None,
    };
    let shut_down: Vec<_> = world.sent().iter().filter_map(shut_down).collect();
    assert_eq!(shut_down, ["c-0000".into()]);
    assert!(world.state.tasks.is_empty() && world.state.agents[&AGENT].used.is_empty());
}

#[test]
fn only_unreported_tasks_are_reconciled_with_the_agent() {
    let (mut world, framework) = running(true);
    world.launch(framework, "other", "cpus:1;mem:64");
    let hello = reregistration(&mut world);
    world.sent();
    world.must(hello);
    let reconciled = |effect: &Effect| match effect {
        Effect::Agent { directive: Directive::Reconcile { framework, tasks }, .. } => {
            Some((*framework, tasks.clone()))
        }
        _ => None,
    };
    let reconciled: Vec<_> = world.sent().iter().filter_map(reconciled).collect();
    assert_eq!(reconciled, [(framework, vec![("other".into(), TaskState::Staging)])]);
}

#[test]
fn tasks_of_an_unregistering_agent_are_lost() {
    for aware in [true, false] {
        let (mut world, framework) = running(aware);
        let session = world.state.agents[&AGENT].session().expect("connected");
        world.must(Unregister { agent: AGENT, session });
        let sent = world.effects.clone();
        let status = only(&mut world, framework);
        assert_eq!((status.state, status.reason), (TaskState::Lost, Some(Reason::AGENT_REMOVED)));
        world.effects = sent;
        assert_eq!(operator_events(&mut world), (0, 1));
    }
}

#[test]
fn operators_receive_no_event_for_a_disconnected_agent() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    assert_eq!(operator_events(&mut world), (1, 0));
    let hello = reregistration(&mut world);
    world.must(hello);
    assert_eq!(operator_events(&mut world), (0, 0), "the agent stayed connected");
    world.disconnect(AGENT);
    world.pass_ms(600_000);
    assert_eq!(operator_events(&mut world), (0, 0));
    let hello = reregistration(&mut world);
    world.must(hello);
    assert_eq!(operator_events(&mut world), (1, 0), "it was unreachable");
    world.lead(2);
    let hello = reregistration(&mut world);
    world.must(hello);
    assert_eq!(
        operator_events(&mut world),
        (1, 0),
        "subscribers of a new leader have not seen the agent yet"
    );
}

/// Unlike in Mesos, frameworks receive an update for each task.
#[test]
fn an_agent_that_does_not_reregister_after_a_failover_becomes_unreachable() {
    let (mut world, framework) = running(true);
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    world.pass_ms(599_999);
    world.sent();
    world.pass_ms(1);
    let sent = world.effects.clone();
    assert_eq!(only(&mut world, framework).state, TaskState::Unreachable);
    world.effects = sent;
    let failed = FrameworkMessage::Failed { agent: AGENT, executor: None };
    assert!(world.received(framework).contains(&failed));
}
