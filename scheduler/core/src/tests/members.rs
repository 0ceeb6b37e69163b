//! The members of a set stop in turn, whatever stops them.

use platform_state::backups::{Command as Backups, Phase};
use proptest::prelude::*;
use statemachine::agent::{DrainAgent, Reactivate};
use statemachine::{AgentId, TaskId, TaskState};
use task_orders::{Notice, Order};
use task_preparation::observation::{Inquiry, Observation};

use super::group_volumes::mounting;
use super::stateful::database;
use super::transfers::{add_host, request, start};
use super::{AGENT, fingerprints, outcome, reason};
use crate::Host;
use crate::model::{Outcome, Scale, Spec, Uuid};
use crate::services::{Change, Command, Reply};
use crate::template::{Members, Milestone, Prerequisite, Seconds};
use crate::testing::{Harness, definition, path, spec};
use crate::volumes::transfers::plan_move;
use crate::volumes::units::units;

pub(super) const PEERS: [&str; 3] = ["a/etcd1", "a/etcd2", "a/etcd3"];

pub(super) fn with(mut spec: Spec, members: Members) -> Spec {
    spec.lifecycle.members = Some(Box::new(members));
    spec
}

/// Returns a stateful definition whose update policy alone would stop all instances at once.
pub(super) fn store(fingerprint: u64) -> Spec {
    let mut spec = database(fingerprint, 100);
    spec.update.minimum_healthy_ppm = 0;
    spec
}

pub(super) fn deploy_peers(
    harness: &mut Harness,
    fingerprint: u64,
    edit: impl Fn(usize, &mut Spec),
) -> Uuid {
    let member = |(index, id): (usize, &&str)| {
        let mut spec = mounting(fingerprint, &[format!("data{index}").as_str()], true);
        spec.lifecycle.monitor = Some(Seconds::of(3.0));
        edit(index, &mut spec);
        definition(id, spec, Scale::Count(1))
    };
    let services = PEERS.iter().enumerate().map(member).collect();
    match harness.request(&Command::Change(Change { services, force: true, ..Change::default() })) {
        Ok(Reply::Deployment { id, .. }) => id,
        other => panic!("no deployment started: {other:?}"),
    }
}

pub(super) fn serving_peers(harness: &Harness) -> usize {
    PEERS.iter().map(|id| harness.serving(id)).sum()
}

pub(super) fn three_peers() -> Harness {
    let mut harness = Harness::new(&[AGENT; 3]);
    deploy_peers(&mut harness, 1, |_, _| ());
    harness.run(8, |_| ());
    assert_eq!(serving_peers(&harness), 3);
    harness
}

pub(super) fn running(spec: Spec, count: u32) -> Harness {
    let mut harness = Harness::new(&[AGENT; 5]);
    harness.deploy("db", spec, Scale::Count(count));
    harness.run(3, |_| ());
    assert_eq!(harness.serving("db"), count as usize);
    harness
}

fn drain(harness: &mut Harness, agent: AgentId) {
    harness.call(DrainAgent { agent, max_grace_ns: None, mark_gone: false });
}

/// Responds to the inquiries about stops with the status for each task.
pub(super) fn answer(harness: &mut Harness, status: impl Fn(&str) -> Option<u32>) {
    for (agent, order) in std::mem::take(&mut harness.host.orders) {
        if let Order::Observe { task, inquiry: Inquiry::MayStop { .. }, .. } = order {
            let observation =
                Observation::StopChecked { status: status(&task), description: "behind".into() };
            harness.notify(agent, |framework| Notice::Observed { framework, task, observation });
        }
    }
}

pub(super) fn asking(fingerprint: u64) -> Spec {
    with(store(fingerprint), Members { may_stop: vec!["check".into()], ..Members::default() })
}

#[test]
fn a_release_updates_one_service_of_a_set_at_a_time_without_using_up_deadlines() {
    let mut harness = three_peers();
    let update = deploy_peers(&mut harness, 2, |_, spec| spec.update.deadline_ms = Some(7000));
    harness.run(30, |it| assert!(serving_peers(it) >= 2));
    assert_eq!(outcome(&harness, update), Some(Outcome::Succeeded));
    assert!(PEERS.iter().all(|id| fingerprints(&harness, id) == [2]));
}

#[test]
fn a_bad_release_stops_at_its_first_member_and_its_fix_is_not_blocked() {
    let mut harness = three_peers();
    let update = deploy_peers(&mut harness, 2, |_, _| ());
    for _ in 0..30 {
        harness.run(1, |it| assert!(serving_peers(it) >= 2));
        for id in PEERS {
            if let ([instance], [2]) = (&harness.instances(id)[..], &fingerprints(&harness, id)[..])
            {
                harness.report(&instance.tasks[0].id, TaskState::Failed, None);
            }
        }
    }
    assert!(matches!(outcome(&harness, update), Some(Outcome::Failed { .. })));
    assert_eq!(PEERS.iter().filter(|id| fingerprints(&harness, id) == [1]).count(), 2);
    // The broken member waits for one that cannot stop without it.
    let fix = deploy_peers(&mut harness, 3, |index, spec| {
        let prerequisite = Prerequisite { service: "etcd3".into(), until: Milestone::Deployed };
        spec.lifecycle.waits_for.extend((index < 2).then_some(prerequisite));
    });
    harness.run(40, |it| assert!(serving_peers(it) >= 2));
    assert_eq!(outcome(&harness, fix), Some(Outcome::Succeeded));
}

#[test]
fn independent_services_and_the_documents_of_marathon_stop_together() {
    let mut harness = three_peers();
    let independent = Members { independent: true, ..Members::default() };
    deploy_peers(&mut harness, 2, |_, spec| *spec = with(spec.clone(), independent.clone()));
    assert_eq!(serving_peers(&harness), 0);
    let app = |fingerprint| Spec { definition: "{}".into(), ..store(fingerprint) };
    let mut harness = running(app(1), 3);
    harness.deploy("db", app(2), Scale::Count(3));
    assert_eq!(harness.serving("db"), 0);
}

#[test]
fn a_second_drain_waits_for_the_member_of_the_first() {
    let mut harness = three_peers();
    let [first, second, _] = PEERS.map(|id| harness.instances(id)[0].agent);
    drain(&mut harness, first);
    drain(&mut harness, second);
    harness.run(20, |it| assert!(serving_peers(it) >= 2));
    let text = reason(&harness, PEERS[1]).expect("it waits");
    assert!(text.starts_with("a member stops only once those of /a/etcd1 serve"), "{text}");
    harness.call(Reactivate { agent: first });
    harness.run(20, |it| assert!(serving_peers(it) >= 2));
    assert_eq!(PEERS.map(|id| harness.serving(id)), [1, 0, 1]);
}

#[test]
fn a_drain_stops_a_set_that_is_whole_on_its_host() {
    let mut harness = Harness::new(&[AGENT]);
    deploy_peers(&mut harness, 1, |_, _| ());
    harness.run(8, |_| ());
    drain(&mut harness, AgentId(0));
    harness.run(8, |_| ());
    assert!(harness.cluster().tasks.values().all(|task| task.state.is_terminal()));
}

#[test]
fn a_move_waits_while_another_member_is_down() {
    let mut harness = Harness::new(&[]);
    for number in 0..4 {
        add_host(&mut harness, &format!("node-{number}"));
    }
    harness.deploy("db", store(1), Scale::Count(3));
    harness.run(3, |_| ());
    let all = units(harness.state(), harness.cluster());
    let transfer = plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a move");
    let target = transfer.phase.target().expect("a target");
    let number = start(&mut harness, transfer);
    let other = harness.instances("db").into_iter().find(|it| Some(it.agent) != all[0].agent());
    harness.report(&other.expect("a peer").tasks[0].id, TaskState::Failed, None);
    let stop = || Backups::AdvanceTransfer { number, phase: Phase::Stopping(target) };
    let rejection = request(&mut harness, stop()).expect_err("a member is down").to_string();
    assert!(rejection.contains("only once those of /db serve"), "{rejection}");
    harness.run(3, |_| ());
    request(&mut harness, stop()).expect("all serve");
}

#[test]
fn members_refuse_and_a_leader_stops_last() {
    let mut harness = running(asking(1), 3);
    let tasks: Vec<TaskId> =
        harness.instances("db").iter().map(|it| it.tasks[0].id.clone()).collect();
    let update = harness.deploy("db", asking(2), Scale::Count(3));
    for status in [Some(1), None].repeat(4) {
        answer(&mut harness, |_| status);
        harness.run(1, |it| assert_eq!(it.serving("db"), 3));
    }
    let text = reason(&harness, "db").expect("it waits");
    assert!(text.starts_with("a member refuses to stop (behind); `mesolith task kill"), "{text}");
    harness.restart_scheduler();
    let leader = harness.instances("db").into_iter().find(|it| it.index == Some(2));
    let leader = leader.expect("an instance").tasks[0].id.clone();
    for _ in 0..30 {
        answer(&mut harness, |task| Some(if task == &*leader { Members::LAST_STATUS } else { 0 }));
        harness.run(1, |it| {
            let runs = |task: &&TaskId| {
                it.state().instance_of(task).is_some_and(|(_, own)| own.stopping.is_none())
            };
            assert!(it.serving("db") >= 2);
            assert!(runs(&&leader) || tasks.iter().filter(runs).count() == 0);
        });
    }
    assert_eq!(outcome(&harness, update), Some(Outcome::Succeeded));
    assert!(harness.state().services[&path("db")].refusals.is_empty());
}

#[test]
fn a_silent_agent_counts_as_a_refusal() {
    let mut harness = running(asking(1), 1);
    harness.deploy("db", asking(2), Scale::Count(1));
    harness.run(45, |it| assert_eq!(it.serving("db"), 1));
    assert!(reason(&harness, "db").is_some_and(|text| text.contains("does not respond")));
}

#[test]
fn members_start_in_order_and_leave_one_at_a_time() {
    let ordered = with(store(1), Members { ordered: true, ..Members::default() });
    let mut harness = Harness::new(&[AGENT; 5]);
    harness.deploy("db", ordered.clone(), Scale::Count(5));
    harness.run(8, |it| assert!(it.instances("db").len() <= it.serving("db") + 1));
    assert_eq!(harness.serving("db"), 5);
    harness.deploy("db", ordered.clone(), Scale::Count(2));
    harness.run(15, |it| {
        let service = &it.state().services[&path("db")];
        let mut leaving = it.instances("db");
        leaving.retain(|own| own.stopping.is_some() && !own.is_stopped());
        assert!(leaving.len() <= 1);
        assert!(leaving.iter().all(|own| crate::services::leaves_set(it.state(), service, own)));
    });
    assert_eq!(harness.serving("db"), 2);
    harness.deploy("db", ordered, Scale::Count(0));
    assert_eq!(harness.serving("db"), 0);
    let service = &harness.state().services[&path("db")];
    let stopping = harness.instances("db");
    assert!(!stopping.iter().any(|own| crate::services::leaves_set(harness.state(), service, own)));
}

#[test]
fn a_named_set_needs_no_volumes() {
    let named = |fingerprint| {
        let mut spec =
            with(spec(fingerprint), Members { set: Some("zk".into()), ..Members::default() });
        (spec.update.minimum_healthy_ppm, spec.update.maximum_surge_ppm) = (0, 0);
        spec
    };
    let mut harness = Harness::new(&[AGENT; 3]);
    for fingerprint in [1, 2] {
        harness.deploy("a/left", named(fingerprint), Scale::Count(2));
        harness.deploy("a/right", named(fingerprint), Scale::Count(1));
        harness.run(15, |it| {
            assert!(fingerprint == 1 || it.serving("a/left") + it.serving("a/right") >= 2);
        });
    }
    assert_eq!(
        (fingerprints(&harness, "a/left"), fingerprints(&harness, "a/right")),
        (vec![2, 2], vec![2])
    );
}

#[derive(Clone, Copy, Debug)]
enum Act {
    Update,
    Drain(usize),
    Reactivate(usize),
    Crash(usize),
    NewLeader,
    Pass(u64),
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        Just(Act::Update),
        (0..5_usize).prop_map(Act::Drain),
        (0..5_usize).prop_map(Act::Reactivate),
        (0..5_usize).prop_map(Act::Crash),
        Just(Act::NewLeader),
        (1..4_u64).prop_map(Act::Pass),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn no_planned_stop_adds_to_a_member_that_is_down(
        acts in prop::collection::vec(act(), 1..25),
        count in prop::sample::select(vec![3_u32, 5]),
    ) {
        let (mut harness, mut fingerprint) = (running(store(1), count), 1);
        let agents: Vec<AgentId> = harness.cluster().agents.keys().copied().collect();
        let reactivate = |harness: &mut Harness, agent: AgentId| {
            if harness.cluster().agents[&agent].drain.is_some() {
                harness.call(Reactivate { agent });
            }
        };
        for act in acts {
            let mut floor = harness.serving("db").min(count as usize - 1);
            match act {
                Act::Update => {
                    fingerprint += 1;
                    harness.deploy("db", store(fingerprint), Scale::Count(count));
                }
                Act::Drain(index) => drain(&mut harness, agents[index]),
                Act::Reactivate(index) => reactivate(&mut harness, agents[index]),
                Act::Crash(index) => {
                    let instances = harness.instances("db");
                    if let Some(task) = instances.get(index).and_then(|it| it.tasks.first()) {
                        harness.report(&task.id, TaskState::Failed, None);
                        floor = floor.saturating_sub(1);
                    }
                }
                Act::NewLeader => harness.restart_scheduler(),
                Act::Pass(seconds) => harness.run(seconds, |it| assert!(it.serving("db") >= floor)),
            }
            prop_assert!(harness.serving("db") >= floor);
        }
        for agent in agents {
            reactivate(&mut harness, agent);
        }
        harness.run(40, |_| ());
        prop_assert_eq!(fingerprints(&harness, "db"), vec![fingerprint; count as usize]);
        prop_assert_eq!(harness.serving("db"), count as usize);
    }
}
