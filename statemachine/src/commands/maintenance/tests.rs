//! Tests of maintenance.

use crate::agent::{DrainAgent, MarkGone};
use crate::framework::{Disconnect, Revive};
use crate::maintenance::{
    AnswerInverseOffers, InverseOffer, Machine, StartMaintenance, StopMaintenance, Unavailability,
    UpdateSchedule, Window,
};
use crate::testing::{World, reported_states};
use crate::{
    AgentId, Directive, Effect, FrameworkId, FrameworkMessage, OfferId, Reason, Rejection,
    TaskState,
};

const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

fn machine(number: u8) -> Machine {
    Machine::new(&format!("Node{number}"), &format!("10.0.0.{number}"))
}

fn window(machines: &[u8], start_ns: i64) -> Window {
    let unavailability = Unavailability { start_ns, duration_ns: Some(60) };
    Window { machines: machines.iter().copied().map(machine).collect(), unavailability }
}

fn schedule(world: &mut World, windows: Vec<Window>) {
    world.must(UpdateSchedule { windows });
}

/// Registers an agent on the machine with this number.
fn agent_on(world: &mut World, number: u8) -> AgentId {
    let hello = hello_from(world, None, number);
    match world.must(hello) {
        crate::Reply::Registered(agent) => agent,
        reply => panic!("not registered: {reply:?}"),
    }
}

fn hello_from(world: &mut World, agent: Option<AgentId>, number: u8) -> crate::agent::Register {
    let mut hello = world.hello(agent, AGENT_RESOURCES);
    hello.description.hostname = format!("node{number}").into();
    hello.description.address = format!("10.0.0.{number}:5051").into();
    hello
}

/// Creates an agent on machine 1, with a running task and an offer of the remaining resources.
fn busy() -> (World, FrameworkId, AgentId) {
    let mut world = World::new();
    let agent = agent_on(&mut world, 1);
    let framework = world.framework(&["*"]);
    world.launch(framework, "t", "cpus:1;mem:64");
    world.allocate();
    world.sent();
    (world, framework, agent)
}

fn inverse_offers(messages: &[FrameworkMessage]) -> Vec<InverseOffer> {
    let offers = messages.iter().filter_map(|message| match message {
        FrameworkMessage::InverseOffers(offers) => Some(offers.clone()),
        _ => None,
    });
    offers.flatten().collect()
}

/// Runs an allocation cycle and returns the framework's new inverse offers.
fn cycle(world: &mut World, framework: FrameworkId) -> Vec<InverseOffer> {
    world.sent();
    world.allocate();
    inverse_offers(&world.received(framework))
}

fn check_schedule(windows: Vec<Window>, message: &str) {
    let mut world = World::new();
    schedule(&mut world, vec![window(&[9], 1)]);
    world.must(StartMaintenance { machines: vec![machine(9)] });
    let rejected = world.ask(UpdateSchedule { windows }).expect_err(message);
    assert!(rejected.to_string().contains(message), "{rejected}");
}

#[test]
fn schedules_are_checked() {
    let down = || window(&[9], 1);
    let mut endless = window(&[1], 1);
    endless.unavailability.duration_ns = Some(-1);
    let named =
        |hostname, ip| Window { machines: vec![Machine::new(hostname, ip)], ..window(&[], 1) };
    check_schedule(vec![down(), window(&[], 1)], "has no machines");
    check_schedule(vec![down(), endless], "negative duration");
    check_schedule(vec![down(), window(&[1], 1), window(&[1], 9)], "twice");
    check_schedule(vec![down(), named("", "")], "neither");
    check_schedule(vec![down(), named("a", "10.0.0.256")], "IPv4");
    check_schedule(vec![window(&[1], 1)], "is down");
    let mut world = World::new();
    schedule(&mut world, vec![named("a", ""), named("", "10.0.0.1")]);
    schedule(&mut world, Vec::new());
    assert!(world.state.maintenance.is_empty());
}

#[test]
fn machines_match_by_address_and_case_insensitive_hostname() {
    let mut world = World::new();
    let agent = agent_on(&mut world, 1);
    schedule(&mut world, vec![window(&[1], 7)]);
    assert_eq!(world.state.unavailability(agent).map(|it| it.start_ns), Some(7));
    let other = Window { machines: vec![Machine::new("node1", "10.0.0.2")], ..window(&[], 7) };
    schedule(&mut world, vec![other]);
    assert_eq!(world.state.unavailability(agent), None);
}

#[test]
fn frameworks_on_a_scheduled_machine_get_one_inverse_offer() {
    let (mut world, framework, agent) = busy();
    schedule(&mut world, vec![window(&[1], 7)]);
    let rescinded = world.received(framework);
    assert!(matches!(rescinded[..], [FrameworkMessage::Rescinded(_)]), "{rescinded:?}");
    let inverse_offers = cycle(&mut world, framework);
    let [offer] = inverse_offers[..] else { panic!("{inverse_offers:?}") };
    assert_eq!((offer.agent, offer.unavailability.start_ns), (agent, 7));
    assert_eq!(cycle(&mut world, framework), [], "one is outstanding");
    schedule(&mut world, vec![window(&[1], 8)]);
    let received = world.received(framework);
    assert!(received.contains(&FrameworkMessage::InverseRescinded(offer.id)), "{received:?}");
    assert_eq!(cycle(&mut world, framework).len(), 1);
    let idle = world.framework(&["*"]);
    assert_eq!(cycle(&mut world, idle), [], "the framework has no resources on the agent");
}

#[test]
fn an_unanswered_inverse_offer_expires_and_is_replaced() {
    let (mut world, framework, _) = busy();
    world.settings.offer_timeout_ms = Some(60_000);
    schedule(&mut world, vec![window(&[1], 7)]);
    let first = cycle(&mut world, framework);
    world.must(Revive { framework, roles: Vec::new() });
    world.pass_ms(59_999);
    assert_eq!(cycle(&mut world, framework), []);
    world.pass_ms(1);
    world.sent();
    world.allocate();
    let received = world.received(framework);
    assert!(received.contains(&FrameworkMessage::InverseRescinded(first[0].id)), "{received:?}");
    let [again] = inverse_offers(&received)[..] else { panic!("{received:?}") };
    assert_eq!(world.state.maintenance.offers.keys().copied().collect::<Vec<_>>(), [again.id]);
}

#[test]
fn responses_survive_a_failover_and_filter_further_inverse_offers() {
    let (mut world, framework, agent) = busy();
    schedule(&mut world, vec![window(&[1], 7)]);
    for (accepts, refuse_seconds, filter_ms) in [(true, None, 5_000), (false, Some(60.0), 60_000)] {
        let offers: Vec<_> = cycle(&mut world, framework).iter().map(|it| it.id).collect();
        assert_eq!(offers.len(), 1);
        let named = vec![offers[0], offers[0], OfferId(999)];
        world.must(AnswerInverseOffers { framework, offers: named, accepts, refuse_seconds });
        world.lead(world.state.cluster.term + 1);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        let back = hello_from(&mut world, Some(agent), 1);
        world.must(back);
        let inverse = world.state.maintenance.inverse[&(agent, framework)];
        assert_eq!(inverse.answer, Some((accepts, world.now)));
        world.pass_ms(filter_ms - 1);
        assert_eq!(cycle(&mut world, framework), [], "not yet");
        world.pass_ms(1);
    }
    let offers: Vec<_> = cycle(&mut world, framework).iter().map(|it| it.id).collect();
    world.must(AnswerInverseOffers {
        framework,
        offers,
        accepts: true,
        refuse_seconds: Some(60.0),
    });
    world.must(Revive { framework, roles: Vec::new() });
    assert_eq!(cycle(&mut world, framework).len(), 1);
}

#[test]
fn a_disconnected_framework_gets_inverse_offers_after_resubscribing() {
    let (mut world, framework, _) = busy();
    schedule(&mut world, vec![window(&[1], 7)]);
    let first = cycle(&mut world, framework);
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    assert_eq!(
        inverse_offers(&world.received(framework)),
        first,
        "outstanding inverse offers are resent"
    );
    let session = world.state.frameworks[&framework].session().expect("connected");
    world.must(Disconnect { framework, session });
    assert!(world.state.maintenance.offers.is_empty());
    assert_eq!(cycle(&mut world, framework), []);
    let again = world.subscription(Some("c-0000"), &["*"]);
    world.subscribe(again);
    assert_eq!(cycle(&mut world, framework).len(), 1);
}

fn check_mode(command: impl Into<super::super::Command>, message: &str) {
    let mut world = World::new();
    schedule(&mut world, vec![window(&[1, 9], 1)]);
    world.must(StartMaintenance { machines: vec![machine(9)] });
    let rejected = world.ask(command).expect_err(message);
    assert!(rejected.to_string().contains(message), "{rejected}");
}

#[test]
fn machines_go_down_from_draining_and_up_from_down() {
    let down = |numbers: &[u8]| StartMaintenance {
        machines: numbers.iter().copied().map(machine).collect(),
    };
    let up = |numbers: &[u8]| StopMaintenance {
        machines: numbers.iter().copied().map(machine).collect(),
    };
    check_mode(down(&[1, 2]), "is not part of a maintenance schedule");
    check_mode(up(&[2]), "is not part of a maintenance schedule");
    check_mode(down(&[1, 9]), "is not in DRAINING mode and cannot be brought down");
    check_mode(up(&[9, 1]), "is not in DOWN mode and cannot be brought up");
    check_mode(down(&[]), "no machine");
    check_mode(up(&[9, 9]), "twice");
}

#[test]
fn agents_on_down_machines_are_shut_down_and_rejected() {
    let (mut world, framework, agent) = busy();
    let elsewhere = agent_on(&mut world, 2);
    schedule(&mut world, vec![window(&[1], 7), window(&[3], 9)]);
    cycle(&mut world, framework);
    world.must(StartMaintenance { machines: vec![machine(1)] });
    let leaves = world.effects.iter().any(|effect| match effect {
        Effect::Agent { to, directive: Directive::Leave { .. }, .. } => *to == agent,
        _ => false,
    });
    assert!(leaves);
    let lost = (TaskState::Lost, Reason::AGENT_REMOVED);
    assert_eq!(
        reported_states(&world.received(framework)),
        [lost],
        "even for a partition-aware framework"
    );
    assert_eq!(world.state.agents.keys().collect::<Vec<_>>(), [&elsewhere]);
    for known in [None, Some(elsewhere)] {
        let hello = hello_from(&mut world, known, 1);
        let rejected = world.ask(hello).expect_err("down");
        assert!(matches!(rejected, Rejection::AgentDismissed(_)), "{rejected}");
    }
    world.must(StopMaintenance { machines: vec![machine(1)] });
    assert_eq!(world.state.maintenance.windows, [window(&[3], 9)]);
    let back = agent_on(&mut world, 1);
    assert_eq!(world.state.unavailability(back), None);
}

#[test]
fn an_agent_on_a_scheduled_machine_cannot_be_drained() {
    let (mut world, _, agent) = busy();
    schedule(&mut world, vec![window(&[1], 7)]);
    let inverse_offers = DrainAgent { agent, max_grace_ns: None, mark_gone: false };
    let rejected = world.ask(inverse_offers).expect_err("scheduled");
    assert!(rejected.to_string().contains("maintenance schedule"), "{rejected}");
}

#[test]
fn inverse_offers_are_rescinded_when_the_agent_is_removed() {
    let (mut world, framework, agent) = busy();
    schedule(&mut world, vec![window(&[1], 7)]);
    let [offer] = cycle(&mut world, framework)[..] else { panic!("no inverse offer") };
    world.must(MarkGone { agent });
    assert!(world.received(framework).contains(&FrameworkMessage::InverseRescinded(offer.id)));
    assert!(world.state.maintenance.inverse.is_empty());
}
