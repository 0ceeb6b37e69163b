//! Tests of ACCEPT with invalid, incompatible or expired offers.

use super::*;
use crate::task::GroupSpec;

#[test]
fn an_offer_can_be_accepted_once() {
    let (mut world, framework, offers) = offered();
    world.accept(framework, &offers[..1], launch(&[task("t", AgentId(0))]));
    world.sent();
    world.accept(framework, &offers[..1], launch(&[task("u", AgentId(0))]));
    let expected_text = "is no longer valid";
    check_rejected(&mut world, framework, TaskState::Dropped, expected_text);
    assert_eq!(world.state.tasks.len(), 1);
}

#[test]
fn a_retried_accept_returns_the_current_status() {
    let mut world = World::new();
    world.agent("cpus:4;mem:4096");
    let framework = world.framework(&["eng"]);
    world.allocate();
    let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), "eng")));
    let call = Accept {
        framework,
        offers: vec![world.reference(world.offers(framework)[0])],
        operations: vec![
            Operation::Launch(vec![task("t", AgentId(0))]),
            Operation::Convert(reserve, Some("o".into())),
        ],
        refuse_seconds: None,
    };
    world.must(call.clone());
    world.update(framework, "t", TaskState::Running, 1).expect("accepted");
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["eng"]);
    world.subscribe(again);
    let events = world.events.len();
    world.sent();
    world.must(call.clone());
    assert_eq!(world.events.len(), events, "no event is recorded");
    match &world.received(framework)[..] {
        [FrameworkMessage::Updated(task), FrameworkMessage::OperationUpdated(operation)] => {
            let status = &task.status;
            let received = (status.state, status.reason, operation.state);
            let expected =
                (TaskState::Running, Some(Reason::RECONCILIATION), OperationState::Pending);
            assert_eq!(received, expected);
        }
        received => panic!("{received:?}"),
    }
    let back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
    world.must(back);
    world.update(framework, "t", TaskState::Finished, 2).expect("accepted");
    world.acknowledge(framework, "t", 1);
    world.acknowledge(framework, "t", 2);
    let again = |world: &mut World, call: &Accept| {
        world.sent();
        world.must(call.clone());
        reported_states(&world.received(framework))[0]
    };
    assert_eq!(
        again(&mut world, &call),
        (TaskState::Finished, Reason::RECONCILIATION),
        "the task is completed"
    );
    world.allocate();
    let other = world.reference(world.offers(framework)[0]);
    world.must(Decline { framework, offers: world.offers(framework), refuse_seconds: None });
    let other = Accept { offers: vec![other], ..call };
    let received = again(&mut world, &other);
    assert_eq!(
        received,
        (TaskState::Dropped, Reason::INVALID_OFFERS),
        "a new task of the same name"
    );
}

/// Returns every kind of operation: two tasks, a group of two, and conversions with and without an id.
fn everything() -> Vec<Operation> {
    let executor = ExecutorSpec {
        id: "pod".into(),
        resources: resources("cpus:0.1;mem:32"),
        payload: bytes::Bytes::new(),
    };
    let tasks = |ids: [&str; 2]| ids.map(|id| task(id, AgentId(0))).to_vec();
    let reserve = || Request::Reserve(Ok(reserved(&resources("cpus:1"), "a")));
    vec![
        Operation::Launch(tasks(["t", "u"])),
        Operation::Convert(reserve(), None),
        Operation::LaunchGroup(GroupSpec { executor, tasks: tasks(["v", "w"]), fault: None }),
        Operation::Convert(reserve(), Some("reserve".into())),
    ]
}

/// Checks that an ACCEPT of invalid offers rejects all operations with `fault`, and that `left` offers remain.
fn check_invalid(named: impl Fn(&World) -> Vec<OfferReference>, fault: &str, left: usize) {
    let (mut world, framework) = by_roles();
    let (offers, operations) = (named(&world), everything());
    world.must(Accept { framework, offers, operations, refuse_seconds: None });
    assert_eq!(world.state.offers.len(), left, "{fault}");
    assert!(world.state.book.filters.is_empty() && world.state.tasks.is_empty(), "{fault}");
    let messages = world.received(framework);
    let updates = reported_states(&messages);
    assert_eq!(updates, [(TaskState::Dropped, Reason::INVALID_OFFERS); 4], "{fault}");
    for message in &messages {
        let (actual, expected_text) = match message {
            FrameworkMessage::Updated(update) => {
                (update.status.message.as_deref(), "Task launched with invalid offers: ")
            }
            FrameworkMessage::OperationUpdated(update) => {
                assert_eq!(update.state, OperationState::Error, "{fault}");
                (update.message.as_deref(), "Operation attempted with invalid offers: ")
            }
            other => panic!("{other:?}"),
        };
        let actual = actual.unwrap_or_default();
        assert!(
            actual.starts_with(&format!("{expected_text}{fault}")),
            "{actual} is not about {fault}"
        );
    }
    assert_eq!(messages.len(), 5, "an operation without an id gets no update: {fault}");
}

#[test]
fn invalid_offers_reject_all_operations() {
    let text = |agent, role| of(&by_roles().0, agent, role).text;
    check_invalid(|_| Vec::new(), "No offers specified", 5);
    check_invalid(
        |world| vec![of(world, 0, "a"), of(world, 0, "a")],
        &format!("Duplicate offer {} in offer list", text(0, "a")),
        4,
    );
    let malformed = || OfferReference { id: None, text: "stranger".into() };
    check_invalid(
        |world| vec![of(world, 0, "a"), malformed()],
        "Offer stranger is no longer valid",
        4,
    );
    let expired = || OfferReference { id: Some(OfferId(99)), text: "c-O99".into() };
    check_invalid(|_| vec![expired()], "Offer c-O99 is no longer valid", 5);
    check_invalid(
        |world| vec![of(world, 0, "a"), of(world, 1, "a")],
        "Aggregated offers must belong to one single agent. ",
        3,
    );
    check_invalid(
        |world| vec![of(world, 0, "a"), of(world, 0, "b")],
        "Aggregated offers must be allocated to the same role. ",
        3,
    );
    let foreign = format!(
        "Offer {} has invalid framework c-0001 while framework c-0000 is expected",
        text(2, "c")
    );
    check_invalid(|world| vec![of(world, 2, "c")], &foreign, 5);
}

#[test]
fn dropped_tasks_are_lost_without_partition_awareness() {
    let mut world = World::new();
    let mut subscribe = world.subscription(None, &["*"]);
    subscribe.description.capabilities = Capabilities::default();
    let framework = world.subscribe(subscribe);
    world.accept(framework, &[], launch(&[task("t", AgentId(0))]));
    check_rejected(&mut world, framework, TaskState::Lost, "No offers specified");
}

#[test]
fn offers_of_a_disconnected_agent_are_invalid() {
    let (mut world, framework, offers) = offered();
    let agent = world.state.offers[&offers[0]].agent;
    world.disconnect(agent);
    world.sent();
    world.accept(framework, &offers[..1], launch(&[task("t", agent)]));
    check_rejected(&mut world, framework, TaskState::Dropped, "is no longer valid");
}
