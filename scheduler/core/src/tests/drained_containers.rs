//! Every service with a Docker image keeps its anonymous volumes, and a drain deletes none of its files unasked.

use std::sync::Arc;

use statemachine::agent::DrainAgent;
use statemachine::{AgentId, TaskState};
use task_preparation::replica::{Contents, Order, ReplicaStatus};

use super::contact::disconnect;
use super::operations::{drain, submit, verdict, waits_of};
use super::retirements::{gone, named};
use super::transfers::add_host;
use super::with_needs;
use crate::model::operations::{Drain, DrainOptions, Submission, Verdict, Work};
use crate::model::{Instance, Scale, Spec};
use crate::operations::Wait;
use crate::template::{Container, Image, Runtime, Template};
use crate::testing::{Harness, path, spec};

const FIRST: AgentId = AgentId(0);
const ID: &str = "web";

/// Returns what `service run --image` defines.
fn typed(fingerprint: u64) -> Spec {
    let image = Image { name: "web".into(), runtime: Runtime::Docker, ..Image::default() };
    let containers = vec![Container { image: Some(image.into()), ..Container::default() }];
    let template = Arc::new(Template { containers, ..Template::default() });
    with_needs(Spec { template, ..spec(fingerprint) }, |needs| needs.role = "*".into())
}

fn running(spec: Spec) -> Harness {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "node-0");
    harness.deploy(ID, spec, Scale::Count(1));
    harness.run(3, |_| ());
    add_host(&mut harness, "node-1");
    harness
}

fn first(harness: &Harness) -> Arc<Instance> {
    harness
        .instances(ID)
        .into_iter()
        .find(|own| own.agent == FIRST)
        .expect("it is on its first host")
}

fn report(harness: &mut Harness, state: TaskState, mut status: ReplicaStatus) {
    let instance = first(harness);
    status.id = instance.id.to_string();
    let task =
        harness.state().task(harness.cluster(), &instance.tasks[0].id).expect("a task").clone();
    let payload = rmp_serde::to_vec_named(&status).expect("it encodes");
    harness.report_payload(&task, state, None, payload.into());
}

fn found(contents: Contents, is_temporary: bool) -> ReplicaStatus {
    let (contents, is_temporary) = (Some(contents), Some(is_temporary));
    ReplicaStatus { contents, is_temporary, ..ReplicaStatus::default() }
}

fn hosts(harness: &mut Harness) -> Vec<AgentId> {
    harness.run(12, |_| ());
    harness.instances(ID).iter().map(|own| own.agent).collect()
}

#[test]
fn the_volume_of_an_image_outlasts_a_crash_and_an_update() {
    let mut harness = running(typed(1));
    let data = ReplicaStatus { has_data: true, has_volumes: true, ..ReplicaStatus::default() };
    report(&mut harness, TaskState::Running, data.clone());
    let id = first(&harness).replica.expect("a replica").id;
    report(&mut harness, TaskState::Failed, data);
    for fingerprint in [1, 2] {
        harness.deploy(ID, typed(fingerprint), Scale::Count(1));
        assert_eq!(hosts(&mut harness), [FIRST]);
        assert!(first(&harness).replica.is_some_and(|own| own.id == id && own.has_data));
        assert!(harness.state().retained.contains_key(&id));
    }
}

#[test]
fn an_app_of_marathon_gets_a_new_container_at_each_start() {
    let harness = running(Spec { definition: "{}".into(), ..typed(1) });
    assert_eq!(first(&harness).replica, None);
}

#[test]
fn a_running_container_is_adopted_without_a_restart() {
    let mut harness = running(typed(1));
    harness.restart_with(|state| {
        let service = Arc::make_mut(state.services.get_mut(&path(ID)).expect("it is deployed"));
        let id = *service.instances.keys().next().expect("an instance");
        (Arc::make_mut(&mut service.instances[&id]).replica, service.dormant) = (None, None);
    });
    let tasks = first(&harness).tasks.clone();
    assert_eq!((hosts(&mut harness), first(&harness).tasks.clone()), (vec![FIRST], tasks));
    let mut orders = harness.host.orders.iter();
    assert!(orders.any(|(_, own)| matches!(own, task_orders::Order::Replica(Order::Adopt { .. }))));
}

#[test]
fn a_drain_asks_nothing_about_temporary_files() {
    for status in [
        found(Contents::Empty, false),
        found(Contents::Listener, false),
        found(Contents::Files, true),
    ] {
        let mut harness = running(typed(1));
        report(&mut harness, TaskState::Running, status.clone());
        let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
        assert_eq!(hosts(&mut harness), [FIRST], "an earlier result does not count");
        assert!(matches!(waits_of(&harness, number)[..], [Wait::Inspection { .. }]));
        report(&mut harness, TaskState::Running, status);
        assert_eq!(
            (hosts(&mut harness), verdict(&harness, number)),
            (vec![AgentId(1)], Some(Verdict::Succeeded))
        );
    }
}

#[test]
fn a_drain_waits_until_files_are_deleted_or_named() {
    for is_named in [false, true] {
        let mut harness = running(typed(1));
        let mut number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
        report(&mut harness, TaskState::Running, found(Contents::Files, false));
        harness.run(40, |_| ());
        assert_eq!(hosts(&mut harness), [FIRST]);
        assert_eq!(waits_of(&harness, number), [Wait::Files { service: path(ID), number: 1 }]);
        if is_named {
            let work =
                Drain { discarded: named(&[ID]), ..Drain::new(FIRST, DrainOptions::default()) };
            number = submit(&mut harness, Submission { work: Work::Drain(work), digest: None })
                .expect("admitted");
        } else {
            report(&mut harness, TaskState::Running, found(Contents::Empty, false));
        }
        assert_eq!(
            (hosts(&mut harness), verdict(&harness, number)),
            (vec![AgentId(1)], Some(Verdict::Succeeded))
        );
    }
}

#[test]
fn a_container_that_stops_with_files_stays_on_its_drained_host() {
    let mut harness = running(typed(1));
    harness.call(DrainAgent { agent: FIRST, max_grace_ns: Some(0), mark_gone: false });
    harness.pass_ms(1000);
    report(&mut harness, TaskState::Killed, found(Contents::Files, false));
    assert_eq!(hosts(&mut harness), [AgentId(1)]);
    let service = harness.state().services[&path(ID)].clone();
    assert!(service.dormant_replicas().any(|(last, own)| last.agent == FIRST && own.is_rescued));
    let cause = submit(&mut harness, gone(&[])).expect_err("it has files").to_string();
    assert!(cause.contains("--discard '/web'"), "{cause}");
}

#[test]
fn a_replica_that_is_cut_off_while_it_starts_waits_for_its_host() {
    let mut harness = running(typed(1));
    report(
        &mut harness,
        TaskState::Running,
        ReplicaStatus { has_volumes: true, ..ReplicaStatus::default() },
    );
    harness.deploy(ID, typed(1), Scale::Count(2));
    harness.pass_ms(1000);
    let starting =
        harness.instances(ID).into_iter().find(|own| own.ready_at.is_none()).expect("a launch");
    assert_eq!(starting.agent, AgentId(1));
    disconnect(&mut harness, starting.agent, statemachine::agent::Cause::Closed);
    harness.run(120, |own| assert_eq!(own.instances(ID).len(), 2));
    assert!(harness.instances(ID).iter().any(|own| own.id == starting.id));
}
