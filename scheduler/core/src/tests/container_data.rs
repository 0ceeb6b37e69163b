//! A move that restores the spread destroys nothing that a container has outside its volumes.

use std::sync::Arc;

use statemachine::TaskState;
use task_preparation::replica::{CAPABILITY, Contents, ReplicaStatus};

use super::AGENT;
use super::replicas::kept;
use crate::model::{Instance, Scale, Spec};
use crate::services::container_data::{Obstacle, obstacle};
use crate::testing::{Harness, path};

const ID: &str = "shop/web";

fn join(harness: &mut Harness, hostname: &str) {
    let mut hello = harness.host.world.hello(None, AGENT);
    hello.description.hostname = hostname.into();
    hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
    harness.call(hello);
}

fn report(
    harness: &mut Harness,
    instance: &Instance,
    state: TaskState,
    contents: Option<Contents>,
) {
    let status =
        ReplicaStatus { id: instance.id.to_string(), contents, ..ReplicaStatus::default() };
    let task =
        harness.state().task(harness.cluster(), &instance.tasks[0].id).expect("a task").clone();
    harness.report_payload(
        &task,
        state,
        None,
        rmp_serde::to_vec_named(&status).expect("it encodes").into(),
    );
}

/// Runs two replicas with these contents on one agent, and adds another.
fn stacked(spec: Spec, contents: Option<Contents>) -> Harness {
    let mut harness = Harness::new(&[]);
    join(&mut harness, "first");
    harness.deploy(ID, spec, Scale::Count(2));
    harness.run(8, |_| ());
    for instance in harness.instances(ID) {
        report(&mut harness, &instance, TaskState::Running, contents);
    }
    join(&mut harness, "second");
    harness
}

/// Lets two minutes pass, in which the first `savers` instances to stop write files. Returns the tasks of each agent.
fn pass(harness: &mut Harness, mut savers: usize) -> Vec<usize> {
    for _ in 0..60 {
        harness.pass_ms(2000);
        for instance in harness.instances(ID) {
            if instance.stopping.is_some() {
                report(
                    harness,
                    &instance,
                    TaskState::Killed,
                    (savers > 0).then_some(Contents::Files),
                );
                savers = savers.saturating_sub(1);
            } else if instance.ready_at.is_none() {
                report(harness, &instance, TaskState::Running, None);
            }
        }
    }
    harness.cluster().agents.values().map(|agent| agent.tasks.len()).collect()
}

fn containers(harness: &Harness) -> Vec<(u32, u64)> {
    let mut all: Vec<_> = harness
        .instances(ID)
        .iter()
        .filter_map(|instance| instance.replica)
        .map(|replica| (replica.number, replica.container))
        .collect();
    all.sort_unstable();
    all
}

#[test]
fn only_empty_or_scratch_containers_move() {
    for contents in [None, Some(Contents::Empty), Some(Contents::Listener), Some(Contents::Files)] {
        let mut harness = stacked(kept(1), contents);
        assert_eq!(
            pass(&mut harness, 0),
            if contents == Some(Contents::Empty) { [1, 1] } else { [2, 0] }
        );
        let mut scratch = kept(1);
        scratch.lifecycle.scratch.push("/".into());
        harness.deploy(ID, scratch, Scale::Count(2));
        assert_eq!(pass(&mut harness, 1), [1, 1], "{contents:?}");
    }
}

#[test]
fn a_replica_that_saves_while_it_stops_returns_to_its_container() {
    for savers in [1, 2] {
        let mut harness = stacked(kept(1), Some(Contents::Empty));
        let before = containers(&harness);
        assert_eq!(
            (pass(&mut harness, savers), containers(&harness)),
            (vec![2, 0], before.clone())
        );
        let service = harness.state().services[&path(ID)].clone();
        assert!(matches!(obstacle(&service), Some(Obstacle::Files(_))));
        // The successor's files are kept too.
        let spares: Vec<_> = service
            .dormant_replicas()
            .map(|(_, replica)| (replica.number, replica.container))
            .collect();
        assert_eq!(spares.len(), savers - 1);
        harness.deploy(ID, kept(1), Scale::Count(3));
        pass(&mut harness, 0);
        assert!(containers(&harness).starts_with(&[before, spares].concat()));
    }
}

#[test]
fn a_service_that_never_moves_gets_no_remedy() {
    let harness = stacked(kept(1), Some(Contents::Files));
    let mut service = harness.state().services[&path(ID)].clone();
    assert!(matches!(obstacle(&service), Some(Obstacle::Files(_))));
    let version = Arc::make_mut(&mut Arc::make_mut(&mut service).current);
    Arc::make_mut(&mut version.spec).is_exclusive = true;
    assert_eq!(obstacle(&service), Some(Obstacle::Bound));
}

#[test]
fn files_that_appear_during_a_move_stop_its_successor() {
    let mut harness = stacked(kept(1), Some(Contents::Empty));
    let (before, old) = (containers(&harness), harness.instances(ID));
    harness.pass_ms(31_000);
    assert_eq!(harness.instances(ID).len(), 3);
    report(&mut harness, &old[0], TaskState::Running, Some(Contents::Files));
    assert_eq!((pass(&mut harness, 0), containers(&harness)), (vec![2, 0], before));
}
