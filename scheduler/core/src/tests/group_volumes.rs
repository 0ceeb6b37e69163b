//! Volumes that the services and jobs of a group share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::agent::MarkGone;
use statemachine::{AgentId, TaskState};

use super::data::{assert_reason, ids, states, volumes};
use super::restore::reconnect;
use super::stateful::reserved;
use super::{AGENT, fingerprints, with_needs};
use crate::model::{Constraint, Field, JobSpec, Operator, Scale, Spec, Uuid};
use crate::services::{Change, Command, Rejection};
use crate::template::{Container, GroupVolume, Mount, MountSource, Template};
use crate::testing::{Harness, definition, job_spec, path, spec};
use crate::volumes::VolumeState;

pub(super) fn mounting(fingerprint: u64, names: &[&str], exclusive: bool) -> Spec {
    let mount = |name: &&str| {
        let (group, name, seed) = ("/a".into(), (*name).to_owned(), BTreeMap::new());
        let path = format!("/{name}");
        let volume =
            GroupVolume { group, name, size: 10, exclusive, seed, ..GroupVolume::default() };
        Mount {
            path,
            source: MountSource::Group(Box::new(volume)),
            read_only: false,
            mode: None,
            owner: None,
        }
    };
    let containers =
        vec![Container { mounts: names.iter().map(mount).collect(), ..Container::default() }];
    let template = Arc::new(Template { containers, ..Template::default() });
    Spec { template, is_exclusive: exclusive, ..spec(fingerprint) }
}

pub(super) fn on_host(name: &str, spec: Spec) -> Spec {
    let constraint = Constraint { field: Field::Hostname, operator: Operator::Is(name.into()) };
    with_needs(spec, |it| it.constraints.push(constraint))
}

fn agents(harness: &Harness) -> BTreeSet<AgentId> {
    harness.cluster().tasks.values().map(|it| it.agent).collect()
}

fn remove(harness: &mut Harness, id: &str) {
    let change = Change { deleted: vec![path(id)], force: true, ..Change::default() };
    harness.request(&Command::Change(change)).expect("accepted");
}

fn wipe(harness: &mut Harness) -> Result<(), Rejection> {
    let all = volumes(harness).into_iter().map(|it| (it.service, it.instance));
    harness.request(&Command::Wipe(all.collect())).map(drop)
}

fn database() -> Harness {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("a/db", mounting(1, &["data"], true), Scale::Count(1));
    harness.run(2, |_| ());
    assert_eq!((harness.serving("a/db"), states(&harness)), (1, vec![VolumeState::InUse]));
    harness
}

#[test]
fn volumes_that_are_used_together_go_to_an_agent_that_suits_all_users() {
    let mut harness = Harness::new(&[AGENT; 3]);
    let services = vec![
        definition("a/first", mounting(1, &["x"], false), Scale::Count(3)),
        definition("a/second", mounting(1, &["y"], false), Scale::Count(1)),
        definition("a/third", on_host("node-1", mounting(1, &["x", "y"], false)), Scale::Count(1)),
    ];
    harness.request(&Command::Change(Change { services, ..Change::default() })).expect("accepted");
    harness.start_job(
        "a.backup",
        JobSpec { task: Arc::new(mounting(1, &["y", "z"], false)), ..job_spec() },
    );
    harness.run(3, |_| ());
    assert_eq!((harness.cluster().tasks.len(), agents(&harness)), (6, [AgentId(1)].into()));
    assert_eq!(volumes(&harness).iter().map(|it| it.agent).collect::<Vec<_>>(), [AgentId(1); 3]);
}

#[test]
fn a_volume_outlasts_its_users_until_it_is_wiped() {
    let mut harness = database();
    let (before, home) = (ids(&harness), agents(&harness));
    assert!(matches!(wipe(&mut harness), Err(Rejection::Conflict(_))));
    remove(&mut harness, "a/db");
    harness.run(4, |_| ());
    assert_eq!(states(&harness), [VolumeState::Retained]);
    harness.deploy("a/renamed", mounting(1, &["data"], true), Scale::Count(1));
    harness.run(2, |_| ());
    assert_eq!((ids(&harness), agents(&harness)), (before, home));
    remove(&mut harness, "a/renamed");
    wipe(&mut harness).expect("accepted");
    assert_eq!(states(&harness), [VolumeState::Destroying]);
    harness.run(4, |_| ());
    assert!(reserved(&harness).is_empty() && harness.state().retained.is_empty());
}

#[test]
fn nothing_starts_in_place_of_a_lost_volume() {
    let mut harness = database();
    let agent = volumes(&harness)[0].agent;
    harness.call(MarkGone { agent });
    harness.run(20, |it| assert_eq!(it.serving("a/db"), 0));
    assert_reason(&harness, "a/db", "the volume 'data' is lost");
    wipe(&mut harness).expect("accepted");
    harness.run(5, |_| ());
    assert_eq!((harness.serving("a/db"), states(&harness)), (1, vec![VolumeState::InUse]));
}

#[test]
fn an_update_that_excludes_the_volumes_agent_stops_nothing() {
    let mut harness = database();
    let other = format!("node-{}", (volumes(&harness)[0].agent.0 + 1) % 3);
    harness.deploy("a/db", on_host(&other, mounting(2, &["data"], true)), Scale::Count(1));
    harness.run(5, |it| assert_eq!((it.serving("a/db"), fingerprints(it, "a/db")), (1, vec![1])));
    assert_reason(&harness, "a/db", "which the constraints exclude");
}

#[test]
fn a_volume_that_the_backup_lacks_is_found() {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("other", spec(1), Scale::Count(0));
    let backup = harness.backup();
    harness.deploy("a/db", mounting(1, &["data"], true), Scale::Count(1));
    harness.run(2, |_| ());
    let (before, home) = (ids(&harness), volumes(&harness)[0].agent.0);
    let restore = harness.restore(&backup, true);
    reconnect(&mut harness, &restore, (0..3).filter(|it| *it != home));
    harness.deploy("a/db", mounting(1, &["data"], true), Scale::Count(1));
    harness.run(20, |it| assert!(volumes(it).is_empty()));
    reconnect(&mut harness, &restore, [home]);
    harness.run(15, |_| ());
    assert_eq!((harness.serving("a/db"), ids(&harness)), (1, before));
}

#[test]
fn a_volume_that_was_recreated_after_the_backup_replaces_the_destroyed_one() {
    let (mut harness, db) = (Harness::new(&[AGENT]), mounting(1, &["data"], true));
    harness.deploy("a/db", db.clone(), Scale::Count(1));
    harness.run(2, |_| ());
    let backup = harness.backup();
    remove(&mut harness, "a/db");
    wipe(&mut harness).expect("accepted");
    harness.run(4, |_| ());
    harness.deploy("a/db", db, Scale::Count(1));
    harness.run(2, |_| ());
    let (before, restore) = (ids(&harness), harness.restore(&backup, true));
    reconnect(&mut harness, &restore, [0]);
    harness.run(15, |_| ());
    assert_eq!((states(&harness), ids(&harness)), (vec![VolumeState::InUse], before));
}

/// Whatever happens to their users, each volume is created once, its users are on its agent, and an exclusive service
/// has one task.
#[test]
fn random_changes_keep_the_users_with_their_data() {
    const MOUNTS: [&[&str]; 4] = [&["x"], &["y"], &["x", "y"], &["z"]];
    for seed in 0..5 {
        let (mut harness, mut known) = (Harness::new(&[AGENT; 3]), BTreeMap::new());
        for turn in 0..25 {
            let random = Uuid::new(seed, statemachine::Time(turn)).to_string();
            let pick = |at: usize, count: usize| usize::from(random.as_bytes()[at]) % count;
            let id = ["a/db", "a/web", "a/worker"][pick(0, 3)];
            let running = harness.instances(id).first().map(|it| it.tasks[0].id.clone());
            match (pick(1, 6), running) {
                (0, Some(task)) => harness.report(&task, TaskState::Failed, None),
                (1, Some(_)) if harness.state().service(&path(id)).is_some() => {
                    remove(&mut harness, id);
                }
                (2, _) => harness.restart_scheduler(),
                _ => {
                    let count = if id == "a/db" { 1 } else { 1 + pick(3, 2) as u32 };
                    let next = mounting(turn, MOUNTS[pick(2, 4)], id == "a/db");
                    harness.deploy(id, next, Scale::Count(count));
                }
            }
            harness.run(pick(4, 3) as u64, |it| {
                for volume in volumes(it) {
                    let place = (volume.agent, volume.persistence_id);
                    assert_eq!(
                        *known.entry(volume.name).or_insert(place.clone()),
                        place,
                        "seed {seed}"
                    );
                }
                for service in it.state().services.values() {
                    for instance in service.instances.values() {
                        for volume in service.version_of(instance).spec.template.group_volumes() {
                            assert_eq!(known[&*volume.name].0, instance.agent, "seed {seed}");
                        }
                    }
                }
                assert!(it.instances("a/db").len() <= 1, "seed {seed}");
            });
        }
    }
}

#[test]
fn a_volume_that_moves_to_another_service_never_has_two_writers() {
    let mut harness = database();
    let services = vec![
        definition("a/db", spec(2), Scale::Count(1)),
        definition("a/next", mounting(1, &["data"], true), Scale::Count(1)),
    ];
    harness.request(&Command::Change(Change { services, ..Change::default() })).expect("accepted");
    harness.run(60, |harness| {
        assert!(
            !fingerprints(harness, "a/db").contains(&1) || harness.instances("a/next").is_empty()
        );
    });
    assert_eq!((fingerprints(&harness, "a/db"), harness.serving("a/next")), (vec![2], 1));
}

#[test]
fn a_volume_keeps_the_host_and_the_origin_of_its_creation() {
    let mut harness = Harness::new(&[AGENT; 3]);
    for (fingerprint, host, origin) in [(1, "node-1", "/first"), (2, "node-2", "/second")] {
        let mut spec = mounting(fingerprint, &["data"], true);
        let mount = &mut Arc::make_mut(&mut spec.template).containers[0].mounts[0];
        let MountSource::Group(volume) = &mut mount.source else { panic!("a group volume") };
        (volume.host, volume.origin) = (Some(host.into()), Some(origin.into()));
        harness.deploy("a/db", spec, Scale::Count(1));
        harness.run(5, |_| ());
    }
    remove(&mut harness, "a/db");
    harness.run(5, |_| ());
    let kept: Vec<_> = volumes(&harness).into_iter().map(|it| (it.agent, it.origin)).collect();
    assert_eq!(kept, [(AgentId(1), Some("/first".to_owned()))]);
}
