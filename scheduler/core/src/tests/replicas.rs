//! An instance returns to its container, and anonymous volumes with data stay with their service.

use std::sync::Arc;

use statemachine::agent::Cause;
use statemachine::{AgentId, TaskState};
use task_orders::Notice;
use task_preparation::replica::{CAPABILITY, Order, ReplicaStatus, Unclaimed};

use super::contact::{disconnect, reconnect};
use super::{AGENT, decoded, fingerprints, reason, with_needs};
use crate::model::{Constraint, Field, Instance, Operator, Replica, Scale, Spec};
use crate::services::{Change, Command, Definition, Treatment};
use crate::template::{
    self, Container, GroupVolume, Image, Limits, Mount, MountSource, Runtime, Seconds, Template,
};
use crate::testing::{Harness, definition, path, spec};

const ID: &str = "shop/web";
const ONE: Scale = Scale::Count(1);

pub(super) fn kept(fingerprint: u64) -> Spec {
    with_needs(spec(fingerprint).started(), |needs| needs.role = "*".into())
}

/// Runs a service whose instance is stored without a replica.
fn without_replica(spec: Spec) -> Harness {
    let mut harness = running(spec, ONE);
    harness.restart_with(|state| {
        let service = Arc::make_mut(state.services.get_mut(&path(ID)).expect("it is deployed"));
        let id = *service.instances.keys().next().expect("an instance");
        Arc::make_mut(&mut service.instances[&id]).replica = None;
    });
    let is_adoption = |order: &task_orders::Order| {
        matches!(order, task_orders::Order::Replica(Order::Adopt { .. }))
    };
    assert!(harness.host.orders.iter().any(|(_, order)| is_adoption(order)));
    harness
}

pub(super) fn running(spec: Spec, scale: Scale) -> Harness {
    let mut harness = Harness::new(&[]);
    for number in 0..3 {
        let mut hello = harness.host.world.hello(None, AGENT);
        hello.description.hostname = format!("node-{number}").into();
        hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
        harness.call(hello);
    }
    harness.deploy(ID, spec, scale);
    harness.run(1, |_| ());
    harness
}

/// Lets time pass, and returns the running replicas by number.
fn settle(harness: &mut Harness) -> Vec<(AgentId, Replica)> {
    harness.run(12, |_| ());
    let mut all: Vec<_> =
        harness.instances(ID).iter().map(|it| (it.agent, it.replica.expect("a replica"))).collect();
    all.sort_by_key(|(_, replica)| replica.number);
    all
}

fn containers(harness: &mut Harness) -> Vec<(AgentId, u32, u64)> {
    settle(harness).into_iter().map(|(agent, it)| (agent, it.number, it.container)).collect()
}

pub(super) fn report_data(harness: &mut Harness, instance: &Instance, state: TaskState) {
    report(harness, instance, state, |it| it.has_data = true);
}

fn report(
    harness: &mut Harness,
    instance: &Instance,
    state: TaskState,
    edit: fn(&mut ReplicaStatus),
) {
    let mut status = ReplicaStatus {
        id: instance.id.to_string(),
        number: 1,
        container: 7,
        ..ReplicaStatus::default()
    };
    edit(&mut status);
    let payload = rmp_serde::to_vec_named(&status).expect("it encodes");
    let task =
        harness.state().task(harness.cluster(), &instance.tasks[0].id).expect("a task").clone();
    harness.report_payload(&task, state, None, payload.into());
}

fn with_data() -> (Harness, AgentId, Replica) {
    let mut harness = running(kept(1), ONE);
    let instance = harness.instances(ID).remove(0);
    report_data(&mut harness, &instance, TaskState::Running);
    let (agent, replica) = settle(&mut harness)[0];
    (harness, agent, replica)
}

fn restart(harness: &mut Harness, scale: Scale, treatment: Option<Treatment>) {
    let services = vec![Definition { restart: true, ..definition(ID, kept(1), scale) }];
    let treatments = treatment.map(|it| (path(ID), it)).into_iter().collect();
    harness
        .request(&Command::Change(Change { services, treatments, ..Change::default() }))
        .expect("accepted");
}

#[test]
fn a_drain_announces_that_it_stops_a_replica_with_data() {
    let (harness, agent, _) = with_data();
    let report = crate::drain::departures(harness.state(), crate::Host::view(&harness.host), agent);
    assert_eq!(report[0].treatment, crate::drain::Treatment::Stop);
}

#[test]
fn containers_survive_a_crash_a_restart_and_a_stop() {
    let two = Scale::Count(2);
    let mut harness = running(kept(1), two);
    let first = containers(&mut harness);
    assert_eq!([first[0].1, first[1].1], [1, 2]);
    for instance in harness.instances(ID) {
        harness.report(&instance.tasks[0].id, TaskState::Failed, None);
    }
    assert_eq!(containers(&mut harness), first);
    restart(&mut harness, two, Some(Treatment::Keep));
    harness.run(12, |it| assert!(it.serving(ID) >= 1));
    assert_eq!(containers(&mut harness), first);
    let mut stopped = kept(1);
    stopped.lifecycle.stopped = true;
    harness.deploy(ID, stopped, two);
    assert!(containers(&mut harness).is_empty());
    harness.restart_scheduler();
    harness.deploy(ID, kept(1), two);
    assert_eq!(containers(&mut harness), first);
    harness.deploy(ID, kept(1), ONE);
    assert_eq!(containers(&mut harness), first[..1]);
}

#[test]
fn a_service_without_data_updates_without_downtime_and_fails_over() {
    let mut harness = running(kept(1), ONE);
    let (home, old) = settle(&mut harness)[0];
    harness.host.orders.clear();
    restart(&mut harness, ONE, None);
    harness.run(12, |it| assert!(it.serving(ID) >= 1));
    let last = harness.host.orders.iter().rfind(|(agent, _)| *agent == home).expect("an order");
    assert!(
        matches!(&last.1, task_orders::Order::Replica(Order::Retain { ids, .. }) if !ids.contains(&old.id.to_string()))
    );
    let (agent, _) = settle(&mut harness)[0];
    disconnect(&mut harness, agent, Cause::Silent);
    let all = containers(&mut harness);
    assert!(matches!(all[..], [(other, 1, _)] if other != agent), "{all:?}");
}

#[test]
fn data_pins_a_replica_until_it_is_renewed() {
    let (mut harness, agent, replica) = with_data();
    let wipe = Command::Wipe(vec![(path("shop"), replica.id)]);
    assert!(harness.request(&wipe).is_err());
    disconnect(&mut harness, agent, Cause::Silent);
    assert_eq!(settle(&mut harness), [(agent, replica)]);
    harness.deploy(ID, kept(2), ONE);
    harness.run(12, |it| assert!(it.instances(ID).iter().all(|it| it.agent == agent)));
    reconnect(&mut harness, agent);
    let (home, next) = settle(&mut harness)[0];
    assert!((home, next.id) == (agent, replica.id) && next.container != replica.container);
    restart(&mut harness, ONE, Some(Treatment::Renew));
    assert!(!settle(&mut harness)[0].1.has_data);
    harness.request(&wipe).expect("the old volume is retained");
    assert!(harness.state().retained.is_empty());
}

fn with_unwritten_volumes() -> (Harness, AgentId, Replica) {
    let mut harness = running(kept(1), ONE);
    let instance = harness.instances(ID).remove(0);
    report(&mut harness, &instance, TaskState::Running, |it| it.has_volumes = true);
    let (agent, replica) = settle(&mut harness)[0];
    (harness, agent, replica)
}

#[test]
fn a_replica_with_unwritten_volumes_stops_before_its_successor_starts() {
    let (mut harness, agent, _) = with_unwritten_volumes();
    let report = crate::drain::departures(harness.state(), crate::Host::view(&harness.host), agent);
    assert_eq!(report[0].treatment, crate::drain::Treatment::Restart);
    harness.deploy(ID, kept(2), ONE);
    harness.run(12, |it| assert!(it.instances(ID).len() <= 1));
    assert_eq!(fingerprints(&harness, ID), [2]);
}

#[test]
fn an_added_replica_does_not_take_the_number_of_one_with_unwritten_volumes() {
    let (mut harness, ..) = with_unwritten_volumes();
    harness.deploy(ID, kept(2), Scale::Count(2));
    harness.run(12, |it| {
        let all = it.instances(ID);
        assert!(all.iter().filter(|own| own.slot() == 1).count() <= 1, "{all:?}");
    });
    assert_eq!(fingerprints(&harness, ID), [2, 2]);
}

#[test]
fn a_replica_waits_for_a_host_that_cannot_report_its_first_write() {
    for is_renewed in [false, true] {
        let (mut harness, agent, replica) = with_unwritten_volumes();
        disconnect(&mut harness, agent, Cause::Silent);
        assert_eq!(settle(&mut harness), [(agent, replica)]);
        assert!(reason(&harness, ID).is_some_and(|it| it.contains("up -V")));
        let unreported = |path| crate::services::unreported_data(harness.state(), path).count();
        assert_eq!(["", "/shop", "/shop/web", "/sho"].map(unreported), [1, 1, 1, 0]);
        if is_renewed {
            restart(&mut harness, ONE, Some(Treatment::Renew));
        } else {
            harness.deploy(ID, kept(2), ONE);
            harness.run(12, |it| assert!(it.instances(ID).iter().all(|it| it.agent == agent)));
            reconnect(&mut harness, agent);
        }
        let (home, next) = settle(&mut harness)[0];
        assert_eq!([home != agent, next.id != replica.id], [is_renewed; 2]);
    }
}

#[test]
fn data_that_is_saved_at_the_stop_displaces_the_successor() {
    let mut harness = running(kept(1), ONE);
    let old = harness.instances(ID).remove(0);
    harness.deploy(ID, kept(2), ONE);
    harness.run(1, |_| ());
    report_data(&mut harness, &old, TaskState::Killed);
    let ids: Vec<_> = settle(&mut harness).iter().map(|(_, it)| Some(it.id)).collect();
    assert_eq!((ids, fingerprints(&harness, ID)), (vec![old.replica.map(|it| it.id)], vec![2]));
}

#[test]
fn data_that_a_returning_host_reports_is_listed_and_displaces_an_empty_successor() {
    for has_own_data in [false, true] {
        let mut harness = running(kept(1), ONE);
        let (home, old) = settle(&mut harness)[0];
        let launch =
            crate::volumes::replica_launch(harness.cluster(), (&path(ID), &kept(1)), home, &old);
        disconnect(&mut harness, home, Cause::Silent);
        let (_, successor) = settle(&mut harness)[0];
        if has_own_data {
            let instance = harness.instances(ID).remove(0);
            report_data(&mut harness, &instance, TaskState::Running);
        }
        reconnect(&mut harness, home);
        settle(&mut harness);
        let volumes = [(launch.volume, launch.role), ("other#group".into(), "a".into())].into();
        let data = Unclaimed { volumes };
        for _ in 0..2 {
            harness
                .notify(home, |framework| Notice::DataUnclaimed { framework, data: data.clone() });
            let ids: Vec<_> = settle(&mut harness).iter().map(|(_, it)| it.id).collect();
            assert_eq!(ids, [if has_own_data { successor.id } else { old.id }]);
            assert_eq!(harness.state().retained.len(), 1 + usize::from(has_own_data));
            assert_eq!(harness.state().retained[&old.id].agent, home);
        }
    }
}

#[test]
fn instances_start_on_their_homes_and_wait_for_them() {
    let mut homebound = kept(1);
    homebound.lifecycle.homes = Some(vec!["node-2".into(), "node-2".into()]);
    let mut harness = running(homebound.clone(), Scale::Count(2));
    let first = containers(&mut harness);
    assert_eq!([first[0].0, first[1].0], [AgentId(2); 2]);
    disconnect(&mut harness, AgentId(2), Cause::Silent);
    assert_eq!(containers(&mut harness), first);
    harness.deploy("shop/other", homebound, ONE);
    harness.run(12, |it| assert!(it.instances("shop/other").is_empty()));
    assert!(reason(&harness, "shop/other").is_some_and(|it| it.contains("files on agent")));
    reconnect(&mut harness, AgentId(2));
    harness.run(12, |_| ());
    assert_eq!(harness.instances("shop/other")[0].agent, AgentId(2));
}

/// Returns a Compose service of release 0.3.0 with a host path and `max_replicas_per_node: 1`.
fn older_with_host_path(path: &str, read_only: bool) -> Spec {
    let source = MountSource::Host(path.into());
    let containers = vec![Container {
        image: Some(Box::new(Image { runtime: Runtime::Docker, ..Image::default() })),
        command: template::Command::Entrypoint(Vec::new()),
        kill_grace_period: Some(Seconds::default()),
        limits: Some(Limits::default()),
        mounts: vec![Mount { path: "/data".into(), source, read_only, mode: None, owner: None }],
        ..Container::default()
    }];
    let template = Template { containers, ..Template::default() }.into();
    let unique = Constraint { field: Field::Hostname, operator: Operator::MaxPer(1) };
    let older = Spec { template, definition: bytes::Bytes::new(), ..spec(1) };
    decoded(&with_needs(older, |needs| needs.constraints = vec![unique]))
}

#[test]
fn an_older_service_stays_with_its_host_paths_without_a_deployment() {
    assert!(!older_with_host_path("/run/a", false).has_homes());
    assert!(!older_with_host_path("/runner", true).has_homes());
    let older = older_with_host_path("/runner", false);
    assert!(older.started().has_homes());
    assert_eq!(decoded(&older.started()), older.started());
    let mut harness = without_replica(older);
    let old = harness.instances(ID).remove(0);
    report(&mut harness, &old, TaskState::Running, |_| ());
    harness.report(&old.tasks[0].id, TaskState::Failed, None);
    disconnect(&mut harness, old.agent, Cause::Silent);
    harness.run(12, |it| assert!(it.instances(ID).iter().all(|it| it.agent == old.agent)));
    reconnect(&mut harness, old.agent);
    assert_eq!(containers(&mut harness), [(old.agent, 1, 7)]);
}

/// Returns a Compose service of release 0.3.0 that can run anywhere.
fn older(fingerprint: u64) -> Spec {
    decoded(&Spec { fingerprint, needs: kept(1).needs, ..older_with_host_path("/etc/ssl", true) })
}

#[test]
fn an_older_service_keeps_its_data_without_a_deployment() {
    for mut harness in [without_replica(older(1)), running(older(1), ONE)] {
        let old = harness.instances(ID).remove(0);
        report_data(&mut harness, &old, TaskState::Running);
        let before = settle(&mut harness);
        assert!(harness.state().retained.contains_key(&before[0].1.id));
        harness.report(&old.tasks[0].id, TaskState::Failed, None);
        assert_eq!(settle(&mut harness), before);
    }
}

#[test]
fn an_update_by_an_older_client_waits_for_the_adoption() {
    let mut harness = without_replica(older(1));
    let old = harness.instances(ID).remove(0);
    harness.deploy(ID, older(2), ONE);
    harness.run(12, |it| assert_eq!((fingerprints(it, ID), it.serving(ID)), (vec![1], 1)));
    report_data(&mut harness, &old, TaskState::Running);
    let (agent, replica) = settle(&mut harness)[0];
    assert_eq!((agent, replica.id, fingerprints(&harness, ID)), (old.agent, old.id, vec![2]));
}

#[test]
fn an_older_instance_runs_until_its_agent_keeps_its_volumes() {
    let mut harness = running(spec(1), ONE);
    let old = harness.instances(ID).remove(0);
    harness.deploy(ID, kept(2), ONE);
    harness.run(12, |it| assert_eq!((fingerprints(it, ID), it.serving(ID)), (vec![1], 1)));
    assert!(reason(&harness, ID).is_some_and(|it| it.contains("to keep the anonymous volumes")));
    report_data(&mut harness, &old, TaskState::Running);
    let (agent, replica) = settle(&mut harness)[0];
    assert_eq!((agent, replica.id, fingerprints(&harness, ID)), (old.agent, old.id, vec![2]));
}

#[test]
fn only_a_rollback_returns_the_data_of_a_removed_service() {
    for is_rollback in [false, true] {
        let (mut harness, _, replica) = with_data();
        harness
            .request(&Command::Change(Change { deleted: vec![path(ID)], ..Change::default() }))
            .expect("accepted");
        assert!(settle(&mut harness).is_empty());
        let undoes = harness.state().finished.back().map(|it| it.id).filter(|_| is_rollback);
        let services = vec![definition(ID, kept(1), ONE)];
        harness
            .request(&Command::Change(Change { services, undoes, ..Change::default() }))
            .expect("accepted");
        assert_eq!(settle(&mut harness)[0].1.id == replica.id, is_rollback);
        assert!(harness.state().retained.contains_key(&replica.id));
    }
}

#[test]
fn a_new_group_volume_joins_the_anonymous_data_of_its_users() {
    let volume = GroupVolume {
        group: "/shop".into(),
        name: "dumps".into(),
        size: 1,
        ..GroupVolume::default()
    };
    let mount = Mount {
        path: "/dumps".into(),
        source: MountSource::Group(Box::new(volume)),
        read_only: false,
        mode: None,
        owner: None,
    };
    let containers = vec![Container { mounts: vec![mount], ..Container::default() }];
    let sharing = Spec {
        template: Template { containers, ..Template::default() }.into(),
        ..spec(2).started()
    };
    for count in [1, 2] {
        let mut harness = running(kept(1), Scale::Count(count));
        for instance in harness.instances(ID) {
            report_data(&mut harness, &instance, TaskState::Running);
        }
        let services = vec![
            definition("shop/backup", sharing.clone(), ONE),
            definition(ID, sharing.clone(), Scale::Count(count)),
        ];
        harness
            .request(&Command::Change(Change { services, ..Change::default() }))
            .expect("accepted");
        let (agent, replica) = settle(&mut harness)[0];
        if count == 1 {
            assert!(replica.has_data && harness.instances("shop/backup")[0].agent == agent);
            assert_eq!(fingerprints(&harness, ID), [2]);
        } else {
            assert_eq!(fingerprints(&harness, ID), [1, 1]);
            assert!(reason(&harness, ID).is_some_and(|it| it.contains("on another host")));
        }
    }
}
