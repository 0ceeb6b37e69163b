//! Volumes through changed definitions, removals and changed agent ids.

use statemachine::agent::{MarkGone, Register};
use statemachine::operation::{Operate, Request};
use statemachine::resources::{Name, Resources, Scalar};
use statemachine::{AgentId, TaskState};
use task_preparation::replica::CAPABILITY;

use super::stateful::{database, reserved, running};
use super::{AGENT, fingerprints, outcome, reason, with_needs};
use crate::model::{Outcome, Port, Scale, Spec, Volume};
use crate::services::{Change, Command, Rejection};
use crate::testing::{Harness, definition, path, spec};
use crate::volumes::{Listed, VolumeState, list};

pub(super) fn volumes(harness: &Harness) -> Vec<Listed> {
    list(harness.state(), harness.cluster())
}

pub(super) fn ids(harness: &Harness) -> Vec<(Option<u32>, Option<std::sync::Arc<str>>)> {
    volumes(harness).into_iter().map(|it| (it.index, it.persistence_id)).collect()
}

pub(super) fn states(harness: &Harness) -> Vec<VolumeState> {
    volumes(harness).iter().map(|it| it.state).collect()
}

pub(super) fn assert_reason(harness: &Harness, id: &str, expected: &str) {
    let reason = reason(harness, id).unwrap_or_default();
    assert!(reason.contains(expected), "{reason}");
}

fn with_mem(spec: Spec, megabytes: i64) -> Spec {
    with_needs(spec, |it| it.tasks[0].mem = Scalar(megabytes * 1000))
}

fn remove(harness: &mut Harness, id: &str, keeps_volumes: bool) {
    let change =
        Change { deleted: vec![path(id)], keeps_volumes, force: true, ..Change::default() };
    harness.request(&Command::Change(change)).expect("accepted");
    harness.run(4, |_| ());
}

fn define(id: &str, spec: Spec) -> Command {
    let services = vec![definition(id, spec, Scale::Count(1))];
    Command::Change(Change { services, ..Change::default() })
}

/// Registers the host of a former agent under a new id, with that agent's work directory.
fn new_id(harness: &mut Harness, hostname: &str, checkpointed: Resources) -> AgentId {
    let id = AgentId(harness.cluster().cluster.agents);
    let mut hello = Register { checkpointed, ..harness.host.world.hello(None, AGENT) };
    hello.description.hostname = hostname.into();
    harness.call(hello);
    id
}

fn disconnect(harness: &mut Harness, agent: AgentId) {
    let before = harness.host.world.events.len();
    harness.host.world.disconnect(agent);
    harness.scheduler.observe(&harness.host.world.state, &harness.host.world.events[before..]);
}

#[test]
fn resources_ports_and_volume_sizes_are_ordinary_updates() {
    let mut harness = running(3);
    let (before, ports) = (ids(&harness), harness.instances("db")[0].ports.clone());
    assert_eq!(before.iter().map(|it| it.0).collect::<Vec<_>>(), [Some(0), Some(1), Some(2)]);
    let larger = with_needs(with_mem(database(2, 300), 500), |it| {
        it.tasks[0].cpus = Scalar(500);
        it.ports.push(Port { task: 0, fixed: None });
    });
    for (next, mem, cpus, count) in [(larger, 1500, 1500, 2), (database(3, 100), 300, 3000, 1)] {
        let deployment = harness.deploy("db", next, Scale::Count(3));
        harness.run(15, |it| assert!(it.serving("db") >= 2));
        assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
        let all = reserved(&harness);
        assert_eq!((all.scalar(&Name::Mem).0, all.scalar(&Name::Cpus).0), (mem * 1000, cpus));
        assert_eq!(all.scalar(&Name::Disk), Scalar(900_000), "a volume never shrinks");
        assert!(volumes(&harness).iter().all(|it| it.size == Some(Scalar(300_000))));
        assert_eq!(ids(&harness), before);
        let instance = &harness.instances("db")[0];
        assert_eq!((instance.ports.len(), instance.ports[0]), (count, ports[0]));
    }
}

#[test]
fn an_update_that_does_not_fit_stops_nothing() {
    for (next, cause) in [
        (with_mem(database(2, 100), 9000), "it needs 9000 mem, and the agent can provide 8192"),
        (database(2, 2000), "no disk has the space"),
    ] {
        let mut harness = running(1);
        harness.deploy("db", next, Scale::Count(1));
        harness.run(10, |it| assert_eq!(it.serving("db"), 1));
        assert_eq!(fingerprints(&harness, "db"), [1]);
        assert_reason(&harness, "db", cause);
    }
}

#[test]
fn after_a_failed_resize_an_instance_restarts_with_its_former_resources() {
    let mut harness = running(1);
    let mut next = with_mem(database(2, 100), 9000);
    next.update.deadline_ms = Some(2000);
    let deployment = harness.deploy("db", next, Scale::Count(1));
    harness.run(5, |_| ());
    let failed = outcome(&harness, deployment);
    assert!(
        matches!(&failed, Some(Outcome::Failed { cause, .. }) if cause.contains("9000 mem")),
        "{failed:?}"
    );
    harness.report(&harness.instances("db")[0].tasks[0].id, TaskState::Failed, None);
    harness.run(5, |_| ());
    assert_eq!((harness.serving("db"), fingerprints(&harness, "db")), (1, vec![1]));
}

#[test]
fn a_volume_can_be_added_and_dropped_but_not_renamed() {
    let mut harness = running(1);
    let named = |fingerprint, names: &[&str]| {
        with_needs(database(fingerprint, 100), |needs| {
            let first = needs.volumes[0].clone();
            needs.volumes =
                names.iter().map(|it| Volume { name: (*it).into(), ..first.clone() }).collect();
        })
    };
    let other_role = with_needs(database(2, 100), |it| it.role = "other".into());
    for rejected in [named(2, &["db"]), spec(2), other_role] {
        assert!(matches!(harness.request(&define("db", rejected)), Err(Rejection::Invalid { .. })));
    }
    harness.deploy("db", named(2, &["data", "log"]), Scale::Count(1));
    harness.run(5, |_| ());
    assert_eq!(states(&harness), [VolumeState::InUse; 2]);
    harness.deploy("db", named(3, &["data"]), Scale::Count(1));
    harness.run(5, |_| ());
    assert_eq!(states(&harness), [VolumeState::InUse, VolumeState::Idle]);
}

#[test]
fn kept_volumes_return_under_the_same_or_another_name() {
    let mut harness = running(2);
    let before = ids(&harness);
    remove(&mut harness, "db", true);
    assert!(harness.state().services.is_empty());
    assert_eq!(states(&harness), [VolumeState::Retained; 2]);
    assert!(
        reserved(&harness).iter().all(|it| it.volume_id().is_some()),
        "only disk stays reserved"
    );
    let other_role = with_needs(database(2, 100), |it| it.role = "other".into());
    assert!(matches!(harness.request(&define("db", other_role)), Err(Rejection::Invalid { .. })));

    harness.deploy("db", with_mem(database(2, 100), 200), Scale::Count(1));
    harness.run(3, |_| ());
    assert_eq!(states(&harness), [VolumeState::InUse, VolumeState::Retained]);
    let assign = Command::AssignVolumes { from: path("db"), to: path("store"), owner: None };
    assert!(matches!(harness.request(&assign), Err(Rejection::Conflict(_))));
    remove(&mut harness, "db", true);
    harness.request(&assign).expect("accepted");
    harness.deploy("store", database(2, 100), Scale::Count(2));
    harness.run(3, |_| ());
    assert_eq!((harness.serving("store"), ids(&harness)), (2, before));

    remove(&mut harness, "store", true);
    let first = volumes(&harness)[0].instance;
    harness.request(&Command::Wipe(vec![(path("store"), first)])).expect("accepted");
    assert_eq!(states(&harness), [VolumeState::Retained]);
    harness.deploy("store", database(2, 100), Scale::Count(0));
    remove(&mut harness, "store", false);
    assert!(reserved(&harness).is_empty() && harness.state().retained.is_empty());
}

#[test]
fn rolling_back_a_new_service_keeps_its_volumes() {
    let mut harness = Harness::new(&[AGENT]);
    let deployment = harness.deploy("db", database(1, 100), Scale::Count(1));
    harness.request(&Command::Rollback(deployment)).expect("accepted");
    harness.run(4, |_| ());
    assert_eq!(states(&harness), [VolumeState::Retained]);
}

#[test]
fn volumes_belong_to_the_principal_that_defined_the_service() {
    let mut harness = Harness::new(&[AGENT]);
    let define_as = |harness: &mut Harness, name: &str| {
        let command = define("db", database(1, 100));
        harness.commit(|it, host| it.decide_as(host, &command, Some(&name.into())))
    };
    define_as(&mut harness, "ann").expect("accepted");
    harness.run(2, |_| ());
    let all = reserved(&harness);
    let mut principals = all.iter().map(|it| it.dynamic_reservation()?.principal.as_deref());
    assert!(principals.all(|it| it == Some("ann")) && !all.is_empty());
    remove(&mut harness, "db", true);
    assert_eq!(volumes(&harness)[0].owner.as_deref(), Some("ann"));
    let rejection = define_as(&mut harness, "bob").expect_err("rejected").to_string();
    assert!(rejection.contains("another owner"), "{rejection}");
    define_as(&mut harness, "ann").expect("accepted");
    harness.run(2, |_| ());
    assert_eq!(states(&harness), [VolumeState::InUse]);
}

#[test]
fn an_instance_follows_its_volume_to_a_new_agent_id() {
    // The former id is disconnected, unreachable, or pruned.
    for stage in 0..3 {
        let mut harness = running(1);
        let (before, former) = (ids(&harness), harness.instances("db")[0].agent);
        let agent = harness.cluster().agents[&former].clone();
        disconnect(&mut harness, former);
        let memory_ms = harness.host.world.settings.agent_memory_ms;
        [600_000, memory_ms].into_iter().take(stage).for_each(|it| harness.pass_ms(it));
        let id = new_id(&mut harness, &agent.description.hostname, agent.total.clone());
        harness.run(3, |_| ());
        assert_eq!((harness.serving("db"), harness.instances("db")[0].agent), (1, id), "{stage}");
        if stage < 2 {
            harness.call(MarkGone { agent: former });
            harness.run(3, |_| ());
        }
        assert_eq!((harness.serving("db"), ids(&harness)), (1, before), "{stage}");
    }
}

#[test]
fn a_lost_volume_is_reported_and_replaced_only_on_request() {
    for is_destroyed in [false, true] {
        let mut harness = running(1);
        let instance = harness.instances("db")[0].clone();
        if is_destroyed {
            harness.report(&instance.tasks[0].id, TaskState::Failed, None);
            let request =
                Request::Destroy(Ok(reserved(&harness).filtered(|it| it.volume_id().is_some())));
            harness.call(Operate { agent: Some(instance.agent), request });
        } else {
            let mut hello = harness.host.world.hello(None, AGENT);
            hello.description.address =
                harness.cluster().agents[&instance.agent].description.address.clone();
            disconnect(&mut harness, instance.agent);
            harness.call(hello);
        }
        harness.run(10, |it| assert_eq!(it.serving("db"), 0));
        assert_eq!(states(&harness), [VolumeState::Lost]);
        assert_reason(&harness, "db", "the volume of instance 0 is lost");
        harness.request(&Command::Wipe(vec![(path("db"), instance.id)])).expect("accepted");
        harness.run(3, |_| ());
        assert_eq!(
            (states(&harness), volumes(&harness)[0].index),
            (vec![VolumeState::InUse], Some(0))
        );
    }
}

#[test]
fn a_volume_is_placed_again_only_if_no_task_can_have_run_on_it() {
    for (has_gate, is_reported) in [(true, false), (true, true), (false, false)] {
        let mut harness = Harness::new(&[]);
        let mut hello = harness.host.world.hello(None, AGENT);
        if has_gate {
            hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
        }
        let address = hello.description.address.clone();
        harness.call(hello);
        harness.deploy("db", database(1, 100), Scale::Count(1));
        if is_reported {
            let task = harness.instances("db")[0].tasks[0].id.clone();
            harness.report(&task, TaskState::Starting, None);
        }
        let mut hello = harness.host.world.hello(None, AGENT);
        hello.description.address = address;
        disconnect(&mut harness, AgentId(0));
        harness.call(hello);
        harness.run(5, |_| ());
        let expected =
            if has_gate && !is_reported { VolumeState::InUse } else { VolumeState::Lost };
        assert_eq!(states(&harness), [expected], "{has_gate} {is_reported}");
    }
}

#[test]
fn an_exclusive_volume_never_gets_a_second_writer() {
    let exclusive = |fingerprint| Spec { is_exclusive: true, ..spec(fingerprint) };
    let replacements: [&dyn Fn(&mut Harness); 4] = [
        &|it| {
            it.deploy("disk", exclusive(2), Scale::Count(1));
        },
        &|it| {
            let instances = vec![(path("disk"), it.instances("disk")[0].id)];
            it.request(&Command::Kill { instances, wipe: false }).expect("accepted");
        },
        &|it| {
            remove(it, "disk", false);
            it.deploy("disk", exclusive(1), Scale::Count(1));
        },
        &|it| {
            it.pass_ms(it.host.world.settings.agent_memory_ms);
            it.restart_scheduler();
        },
    ];
    for replace in replacements {
        let mut harness = Harness::new(&[AGENT; 2]);
        harness.deploy("disk", exclusive(1), Scale::Count(1));
        harness.run(1, |_| ());
        let first = harness.instances("disk")[0].clone();
        disconnect(&mut harness, first.agent);
        harness.pass_ms(600_000);
        replace(&mut harness);
        harness.run(5, |it| assert!(it.cluster().tasks.values().all(|it| it.agent == first.agent)));
        assert_reason(&harness, "disk", "may still write");
        harness.request(&Command::Wipe(vec![(path("disk"), first.id)])).expect("accepted");
        harness.run(3, |_| ());
        assert_eq!(harness.serving("disk"), 1);
    }
}

#[test]
fn a_wipe_does_not_fence_a_writer_whose_agent_is_in_contact() {
    let mut harness = Harness::new(&[AGENT; 2]);
    harness.deploy("disk", Spec { is_exclusive: true, ..spec(1) }, Scale::Count(1));
    harness.run(1, |_| ());
    let first = harness.instances("disk")[0].clone();
    harness.request(&Command::Wipe(vec![(path("disk"), first.id)])).expect("accepted");
    disconnect(&mut harness, first.agent);
    harness.pass_ms(600_000);
    harness.run(5, |it| assert!(it.cluster().tasks.values().all(|it| it.agent == first.agent)));
    assert_reason(&harness, "disk", "may still write");
}

#[test]
fn scaling_down_stops_the_highest_index() {
    let mut harness = running(3);
    harness.deploy("db", database(1, 100), Scale::Count(2));
    harness.run(4, |_| ());
    assert_eq!(states(&harness), [VolumeState::InUse, VolumeState::InUse, VolumeState::Idle]);
}

#[test]
fn changing_a_service_does_not_claim_volumes_without_an_owner() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("db", database(1, 100), Scale::Count(1));
    harness.run(2, |_| ());
    let command = define("db", database(2, 100));
    harness.commit(|it, host| it.decide_as(host, &command, Some(&"ops".into()))).expect("accepted");
    assert_eq!(volumes(&harness)[0].owner, None);
}
