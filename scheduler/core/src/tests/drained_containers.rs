//! Every service with a Docker image keeps its anonymous volumes, and a drain deletes none of its files unasked.

use std::sync::Arc;

use platform_state::backups::{Command, Phase};
use statemachine::agent::{Deactivate, DrainAgent, Reactivate};
use statemachine::resources::Scalar;
use statemachine::{AgentId, TaskState};
use task_preparation::replica::{Contents, Order, ReplicaStatus};

use super::contact::disconnect;
use super::operations::{drain, run, submit, verdict, waits_of};
use super::retirements::{gone, named};
use super::transfers::{add_host, request};
use super::with_needs;
use crate::model::operations::{Drain, DrainOptions, Submission, Verdict, Work};
use crate::model::{Instance, Scale, Spec, Uuid};
use crate::operations::Wait;
use crate::services::{self, Change, Definition, Treatment};
use crate::template::{Container, Image, Runtime, Template};
use crate::testing::{Harness, definition, path, spec};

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

fn report(harness: &mut Harness, state: TaskState, status: ReplicaStatus) {
    let instance = first(harness);
    report_of(harness, &instance, state, status);
}

fn report_of(
    harness: &mut Harness,
    instance: &Instance,
    state: TaskState,
    mut status: ReplicaStatus,
) {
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
fn a_restart_on_a_full_host_keeps_a_container_with_files() {
    for (is_crash, is_temporary) in [(true, false), (false, false), (true, true)] {
        let mut harness = running(typed(1));
        let container = first(&harness).replica.expect("a replica").container;
        // It takes the whole host before the replica can restart.
        let mut large = with_needs(spec(1), |needs| {
            (needs.role, needs.tasks[0].cpus) = ("*".into(), Scalar(8000));
        });
        large.priority = 1;
        harness.call(Deactivate { agent: AgentId(1) });
        harness.call(Deactivate { agent: FIRST });
        if !is_crash {
            let services =
                vec![Definition { restart: true, ..definition(ID, typed(1), Scale::Count(1)) }];
            let treatments = [(path(ID), Treatment::Keep)].into_iter().collect();
            let change = Change { services, treatments, ..Change::default() };
            harness.request(&services::Command::Change(change)).expect("accepted");
            harness.pass_ms(1000);
            assert!(first(&harness).stopping.is_some());
        }
        let state = if is_crash { TaskState::Failed } else { TaskState::Killed };
        report(&mut harness, state, found(Contents::Files, is_temporary));
        harness.deploy("large", large, Scale::Count(1));
        harness.call(Reactivate { agent: FIRST });
        harness.run(3, |_| ());
        assert_eq!(harness.serving("large"), 1);
        harness.call(Reactivate { agent: AgentId(1) });
        assert_eq!(hosts(&mut harness), [AgentId(1)]);
        let service = harness.state().services[&path(ID)].clone();
        let kept: Vec<_> =
            service.dormant_replicas().map(|(_, it)| (it.number, it.container)).collect();
        assert_eq!(kept, Vec::from_iter((!is_temporary).then_some((2, container))));
    }
}

/// Starts a second instance, until the first one is stopping. Returns both.
fn start_successor(harness: &mut Harness) -> (Arc<Instance>, Arc<Instance>) {
    for _ in 0..30 {
        let (mut old, mut new): (Vec<_>, Vec<_>) =
            harness.instances(ID).into_iter().partition(|it| it.stopping.is_some());
        if let Some(both) = old.pop().zip(new.pop()) {
            return both;
        }
        let starting = harness.due_reports().into_iter().filter(|it| it.1 == TaskState::Running);
        starting.for_each(|(task, state)| harness.report(&task, state, None));
        harness.pass_ms(1000);
    }
    panic!("no successor has started");
}

#[test]
fn an_update_keeps_no_successor_that_has_made_way_for_late_data() {
    let mut harness = running(typed(1));
    let empty = ReplicaStatus { has_volumes: true, ..found(Contents::Empty, false) };
    // The update begins before the agent has reported the volume.
    harness.deploy(ID, typed(2), Scale::Count(1));
    let (old, usurper) = start_successor(&mut harness);
    report_of(&mut harness, &old, TaskState::Killed, ReplicaStatus { has_data: true, ..empty });
    assert!(harness.instances(ID).iter().any(|it| it.id == usurper.id && it.stopping.is_some()));
    report_of(&mut harness, &usurper, TaskState::Killed, found(Contents::Files, false));
    assert_eq!(hosts(&mut harness), [FIRST]);
    assert_eq!(first(&harness).replica.map(|it| it.id), old.replica.map(|it| it.id));
    assert_eq!(harness.state().services[&path(ID)].dormant_replicas().count(), 0);
}

/// Drains the first host, whose replica first writes to its volume while it stops. Returns the operation and the replica.
fn saved_in_drain() -> (Harness, u64, Uuid) {
    let mut harness = running(typed(1));
    let started = ReplicaStatus { has_volumes: true, ..ReplicaStatus::default() };
    report(&mut harness, TaskState::Running, started);
    let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
    let empty = ReplicaStatus { has_volumes: true, ..found(Contents::Empty, false) };
    report(&mut harness, TaskState::Running, empty.clone());
    let id = first(&harness).replica.expect("a replica").id;
    for _ in 0..30 {
        harness.pass_ms(1000);
    }
    assert!(matches!(&harness.instances(ID)[..], [only] if only.stopping.is_some()));
    report(&mut harness, TaskState::Killed, ReplicaStatus { has_data: true, ..empty });
    assert_eq!((hosts(&mut harness), verdict(&harness, number)), (vec![], None));
    assert!(matches!(
        waits_of(&harness, number)[..],
        [Wait::Transfer { .. }, Wait::Recovery { .. }]
    ));
    assert!(super::reason(&harness, ID).is_some_and(|it| it.contains("are being moved")));
    (harness, number, id)
}

#[test]
fn a_drain_moves_a_volume_that_is_first_written_at_the_stop() {
    let (mut harness, number, id) = saved_in_drain();
    run(&mut harness, 10);
    assert_eq!(
        (hosts(&mut harness), verdict(&harness, number)),
        (vec![AgentId(1)], Some(Verdict::Succeeded))
    );
    assert!(harness.instances(ID)[0].replica.is_some_and(|own| own.id == id && own.has_data));
}

#[test]
fn a_replica_restarts_on_its_host_if_that_move_fails() {
    let (mut harness, number, id) = saved_in_drain();
    let (transfer, _) = harness.state().platform.backups.active().next().expect("a move");
    let phase = Phase::Failed("no space".into());
    request(&mut harness, Command::AdvanceTransfer { number: transfer, phase }).expect("accepted");
    assert_eq!(hosts(&mut harness), [FIRST]);
    assert!(first(&harness).replica.is_some_and(|own| own.id == id && own.has_data));
    assert!(
        matches!(verdict(&harness, number), Some(Verdict::Failed(cause)) if cause.contains("no space"))
    );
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
