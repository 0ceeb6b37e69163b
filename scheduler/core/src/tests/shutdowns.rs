//! The members on a host that shuts down stop in turn.

use statemachine::AgentId;
use statemachine::agent::Cause;
use statemachine::cluster::FeatureLevel;
use task_orders::{Notice, Order};

use super::contact::{disconnect, reconnect};
use super::members::{PEERS, answer, asking, running, serving_peers, store, three_peers, with};
use super::{AGENT, fingerprints, reason};
use crate::model::{Evacuation, Scale};
use crate::template::Members;
use crate::testing::{Harness, spec};

/// Announces a shutdown, and returns the number of members that the host waits for.
fn announce(harness: &mut Harness, agent: AgentId) -> u32 {
    harness.notify(agent, |_| Notice::HostStopping);
    let orders = &mut harness.host.orders;
    let position = orders.iter().position(|(_, order)| matches!(order, Order::AwaitMembers { .. }));
    match orders.remove(position.expect("a response")) {
        (receiver, Order::AwaitMembers { count }) if receiver == agent => count,
        other => panic!("{other:?}"),
    }
}

fn reboot(harness: &mut Harness, agent: AgentId) {
    disconnect(harness, agent, Cause::Closed);
    reconnect(harness, agent);
}

#[test]
fn two_hosts_take_turns_and_their_members_return_with_them() {
    let mut harness = three_peers();
    let [first, second, _] = PEERS.map(|id| harness.instances(id)[0].agent);
    assert_eq!([first, second].map(|agent| announce(&mut harness, agent)), [1, 1]);
    let stopping = harness.instances(PEERS[0])[0].stopping.expect("withdrawn");
    assert_eq!(stopping.evacuation, Some(Evacuation::Shutdown));
    harness.run(20, |it| assert_eq!(serving_peers(it), 2));
    assert_eq!([first, second].map(|agent| announce(&mut harness, agent)), [0, 1]);
    let text = reason(&harness, PEERS[1]).expect("it waits");
    assert!(text.starts_with("a member stops only once those of /a/etcd1 serve"), "{text}");
    harness.restart_scheduler();
    reboot(&mut harness, first);
    harness.run(20, |it| assert!(serving_peers(it) >= 2));
    assert_eq!(
        (PEERS.map(|id| harness.serving(id)), announce(&mut harness, second)),
        ([1, 0, 1], 0)
    );
    reboot(&mut harness, second);
    harness.run(8, |_| ());
    assert_eq!(serving_peers(&harness), 3);
    assert!(harness.state().services.values().all(|service| service.shutdowns.is_empty()));
}

#[test]
fn a_member_can_refuse_and_its_host_does_not_start_it_again() {
    let mut harness = running(asking(1), 3);
    let agent = harness.instances("db")[0].agent;
    for (status, serving) in [(1, 3), (0, 2)] {
        assert_eq!(announce(&mut harness, agent), 1);
        for _ in 0..15 {
            answer(&mut harness, |_| Some(status));
            harness.run(1, |it| assert!(it.serving("db") >= serving));
        }
        assert_eq!(harness.serving("db"), serving);
    }
    assert_eq!(announce(&mut harness, agent), 0);
    reboot(&mut harness, agent);
    harness.run(5, |_| ());
    assert_eq!(harness.serving("db"), 3);
}

#[test]
fn a_shutdown_takes_the_next_turn_of_an_update_even_for_a_leader() {
    let mut harness = running(asking(1), 5);
    let leader = harness.instances("db")[0].clone();
    let status =
        |task: &str| Some(if task == &*leader.tasks[0].id { Members::LAST_STATUS } else { 0 });
    harness.deploy("db", asking(2), Scale::Count(5));
    answer(&mut harness, status);
    let is_done = (0..30).any(|_| {
        answer(&mut harness, status);
        harness.run(1, |it| assert!(it.serving("db") >= 4));
        announce(&mut harness, leader.agent) == 0
    });
    let updated = fingerprints(&harness, "db").into_iter().filter(|it| *it == 2).count();
    assert!(is_done && updated <= 2, "{updated}");
}

#[test]
fn a_member_without_volumes_is_replaced_first() {
    let mut harness = running(with(spec(1), Members::default()), 3);
    let agent = harness.instances("db")[0].agent;
    assert_eq!(announce(&mut harness, agent), 1);
    harness.run(15, |it| assert!(it.serving("db") >= 3));
    assert_eq!(announce(&mut harness, agent), 0);
}

#[test]
fn a_host_stops_other_instances_and_whole_sets_itself() {
    let mut harness = Harness::new(&[AGENT]);
    assert_eq!(announce(&mut harness, AgentId(0)), 0);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.deploy("db", store(1), Scale::Count(1));
    harness.run(3, |_| ());
    assert_eq!(announce(&mut harness, AgentId(0)), 0);
    harness.run(3, |it| assert_eq!((it.serving("web"), it.serving("db")), (1, 1)));
}

#[test]
fn nothing_is_recorded_at_the_previous_feature_level() {
    let mut harness = Harness::at_level(FeatureLevel::MINIMUM, &[AGENT; 3]);
    harness.deploy("db", store(1), Scale::Count(3));
    harness.run(3, |_| ());
    let agent = harness.instances("db")[0].agent;
    assert_eq!(announce(&mut harness, agent), 0);
    harness.run(3, |it| assert_eq!(it.serving("db"), 3));
}
