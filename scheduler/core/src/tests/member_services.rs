//! Sets whose members are separate services.

use std::sync::Arc;

use statemachine::TaskState;

use super::group_volumes::mounting;
use super::members::{PEERS, deploy_peers, running, serving_peers, three_peers, with};
use super::{AGENT, fingerprints, outcome, reason};
use crate::members::belongs;
use crate::model::{Outcome, Scale};
use crate::services::{Change, Command};
use crate::template::{Image, Members};
use crate::testing::{Harness, path, spec};

fn remove(harness: &mut Harness, ids: &[&str]) {
    let deleted = ids.iter().map(|id| path(id)).collect();
    let change = Change { deleted, force: true, ..Change::default() };
    harness.request(&Command::Change(change)).expect("accepted");
}

fn stopping(harness: &Harness) -> usize {
    let services = harness.state().services.values();
    services.flat_map(|it| it.instances.values()).filter(|it| it.stopping.is_some()).count()
}

#[test]
fn a_late_crash_of_the_first_member_fails_the_release() {
    let mut harness = three_peers();
    let update = deploy_peers(&mut harness, 2, |_, _| ());
    let updated = |harness: &Harness| {
        PEERS.into_iter().filter(|id| fingerprints(harness, id) == [2]).collect::<Vec<_>>()
    };
    let mut first = None;
    for _ in 0..30 {
        if updated(&harness).len() < 2 {
            first = updated(&harness).pop();
            harness.run(1, |_| ());
        }
    }
    let task = harness.instances(first.expect("an updated member"))[0].tasks[0].id.clone();
    harness.report(&task, TaskState::Failed, None);
    harness.run(30, |_| ());
    assert!(matches!(outcome(&harness, update), Some(Outcome::Failed { .. })));
    assert!(PEERS.iter().any(|id| fingerprints(&harness, id) == [1]));
}

#[test]
fn removed_members_leave_in_turn_unless_the_whole_set_is_removed() {
    let mut harness = three_peers();
    remove(&mut harness, &PEERS[1..]);
    assert_eq!(stopping(&harness), 1);
    harness.run(15, |it| assert!(stopping(it) <= 1));
    assert_eq!(harness.state().services.len(), 1);
    let mut harness = three_peers();
    remove(&mut harness, &PEERS);
    assert_eq!((stopping(&harness), serving_peers(&harness)), (3, 0));
}

#[test]
fn the_wait_for_a_set_that_no_definition_names_says_how_to_separate_it() {
    let mut harness = three_peers();
    let task = harness.instances(PEERS[0])[0].tasks[0].id.clone();
    harness.report(&task, TaskState::Failed, None);
    harness.deploy(PEERS[1], mounting(2, &["data1"], true), Scale::Count(1));
    let text = reason(&harness, PEERS[1]).expect("it waits");
    assert!(text.ends_with("set `x-mesolith: {members: false}`"), "{text}");
}

#[test]
fn members_may_differ_in_the_version_of_their_image() {
    for (other, is_set) in
        [("r:5000/db:8", true), ("r:5000/db@sha256:0", true), ("r:5000/x", false)]
    {
        let mut harness = Harness::new(&[AGENT]);
        for (id, name) in [("a/alpha", "r:5000/db"), ("a/beta", other)] {
            let mut spec = mounting(1, &[&id[2..]], true);
            let container = &mut Arc::make_mut(&mut spec.template).containers[0];
            container.image = Some(Box::new(Image { name: name.into(), ..Image::default() }));
            container.mounts[0].path = "/data".into();
            harness.deploy(id, spec, Scale::Count(1));
        }
        assert_eq!(belongs(harness.state(), &harness.state().services[&path("a/alpha")]), is_set);
    }
}

#[test]
fn members_without_volumes_stop_in_turn_although_their_successors_serve() {
    let member = |fingerprint| with(spec(fingerprint), Members::default());
    let mut harness = running(member(1), 3);
    harness.deploy("db", member(2), Scale::Count(3));
    harness.run(30, |it| assert!(stopping(it) <= 1 && it.serving("db") >= 2));
    assert_eq!(fingerprints(&harness, "db"), [2, 2, 2]);
}
