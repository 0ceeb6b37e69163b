//! Instances with persistent volumes.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::TaskState;
use statemachine::resources::{Resources, Scalar};

use super::{AGENT, fingerprints, outcome, with_needs};
use crate::model::{DiskType, Instance, Outcome, Port, Scale, Spec, Uuid, Volume};
use crate::services::{Change, Command};
use crate::testing::{Harness, path, spec};

pub(super) fn database(fingerprint: u64, megabytes: i64) -> Spec {
    let size = Scalar(megabytes * 1000);
    let mount = Bytes::from_static(b"data");
    with_needs(spec(fingerprint), |it| {
        it.volumes.push(Volume {
            roots: Vec::new(),
            name: "data".into(),
            size,
            max_size: None,
            disk: DiskType::Root,
            mount,
        });
        it.ports.push(Port { task: 0, fixed: None });
    })
}

pub(super) fn running(count: u32) -> Harness {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("db", database(1, 100), Scale::Count(count));
    harness.run(1, |_| ());
    harness
}

pub(super) fn reserved(harness: &Harness) -> Resources {
    harness.cluster().agents.values().flat_map(|it| it.total.converted().cloned()).collect()
}

#[test]
fn instances_keep_their_volumes_through_failures_updates_and_scaling() {
    let mut harness = running(2);
    let (before, volumes) = (harness.instances("db"), reserved(&harness));
    harness.report(&before[0].tasks[0].id, TaskState::Failed, None);
    harness.run(3, |_| ());
    harness.deploy("db", database(2, 100), Scale::Count(2));
    harness.run(8, |it| assert!(it.serving("db") >= 1 && it.cluster().tasks.len() <= 2));
    assert_eq!(fingerprints(&harness, "db"), [2, 2]);
    for count in [0, 2] {
        harness.deploy("db", database(2, 100), Scale::Count(count));
        harness.run(4, |_| ());
        assert_eq!(harness.serving("db"), count as usize);
    }
    for (before, after) in before.iter().zip(harness.instances("db")) {
        assert_eq!((before.id, before.agent, &before.ports), (after.id, after.agent, &after.ports));
    }
    assert_eq!(reserved(&harness), volumes);
}

#[test]
fn unreachable_instance_is_not_replaced() {
    let mut harness = running(1);
    harness.host.world.disconnect(harness.instances("db")[0].agent);
    harness.pass_ms(600_000);
    harness.deploy("db", database(2, 100), Scale::Count(1));
    harness.run(10, |it| assert_eq!((it.instances("db").len(), it.cluster().tasks.len()), (1, 1)));
}

#[test]
fn other_services_do_not_use_a_stopped_instances_reservation() {
    let mut harness = running(1);
    harness.deploy("db", database(1, 100), Scale::Count(0));
    harness.deploy("web", spec(1), Scale::Count(24));
    harness.run(15, |_| ());
    assert_eq!(harness.serving("web"), 23);
}

#[test]
fn wipe_and_deletion_release_the_reservation() {
    let mut harness = running(1);
    let (first, volumes) = (harness.instances("db")[0].id, reserved(&harness));
    harness
        .request(&Command::Kill { instances: vec![(path("db"), first)], wipe: true })
        .expect("accepted");
    harness.run(4, |_| ());
    assert_ne!(harness.instances("db")[0].id, first);
    assert_eq!(reserved(&harness).len(), volumes.len());
    harness
        .request(&Command::Change(Change { deleted: vec![path("db")], ..Change::default() }))
        .expect("accepted");
    harness.run(4, |_| ());
    assert!(reserved(&harness).is_empty() && harness.state().releases.is_empty());
}

/// Starts two stateful instances on two agents, and returns them.
fn pair() -> (Harness, Spec, [Arc<Instance>; 2]) {
    let mut harness = Harness::new(&["cpus:1;mem:1024;disk:1000;ports:[31000-31009]"; 2]);
    let spec = database(1, 100);
    harness.deploy("db", spec.clone(), Scale::Count(2));
    harness.run(3, |_| ());
    let instances = harness.instances("db").try_into().expect("two instances");
    (harness, spec, instances)
}

fn serving(harness: &Harness) -> Vec<Uuid> {
    harness.instances("db").iter().filter(|it| it.accepts_traffic()).map(|it| it.id).collect()
}

#[test]
fn an_instance_that_was_down_at_a_scale_down_never_replaces_the_survivor() {
    for down in 0..2 {
        let (mut harness, spec, instances) = pair();
        harness.host.world.disconnect(instances[down].agent);
        harness.pass_ms(700_000);
        let deployment = harness.deploy("db", spec.clone(), Scale::Count(1));
        harness.run(5, |_| ());
        assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
        harness.report(&instances[1 - down].tasks[0].id, TaskState::Killed, None);
        harness.run(5, |_| ());
        assert_eq!(serving(&harness), [instances[1 - down].id], "unreachable");

        let (mut harness, spec, instances) = pair();
        harness.report(&instances[down].tasks[0].id, TaskState::Failed, None);
        harness.deploy("db", spec, Scale::Count(1));
        harness.report(&instances[1 - down].tasks[0].id, TaskState::Killed, None);
        harness.run(5, |_| ());
        assert_eq!(serving(&harness), [instances[1 - down].id], "stopped");
    }
}
