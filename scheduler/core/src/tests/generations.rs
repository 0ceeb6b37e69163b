//! A service starts only on its newest known data.

use platform_state::backups::Phase;
use statemachine::agent::MarkGone;
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, TaskState};
use task_orders::Notice;
use task_preparation::volume::{Owner, Reported};

use super::data::{assert_reason, ids, states, volumes};
use super::lost_transfers::{complete, move_away};
use super::restore::reconnect;
use super::stateful::database;
use super::transfers::{both_kinds, restores, running, save, serving_on, unit};
use super::{AGENT, replicas};
use crate::Host as _;
use crate::model::{Scale, Spec};
use crate::services::{Change, Command, DataHold, backup_hold};
use crate::template::{MountSource, VolumeKind};
use crate::testing::{Harness, Records, path};
use crate::volumes::VolumeState;
use crate::volumes::newest::{outdated, required};
use crate::volumes::targets::choose_target;

struct Site {
    harness: Harness,
    disks: [Records; 3],
}

impl Site {
    fn new(harness: Harness) -> Self {
        let mut site = Self { harness, disks: Default::default() };
        site.exchange();
        site
    }

    fn exchange(&mut self) {
        for _ in 0..2 {
            for (number, disk) in (0..).zip(&mut self.disks) {
                disk.exchange(&mut self.harness, AgentId(number));
            }
        }
    }

    fn serving_on(&mut self) -> Vec<AgentId> {
        self.exchange();
        serving_on(&mut self.harness);
        self.exchange();
        serving_on(&mut self.harness)
    }

    fn owner(&self) -> AgentId {
        unit(&self.harness).agent().expect("an owner")
    }

    fn generations(&self) -> Vec<u64> {
        self.disks[self.owner().0 as usize].0.values().map(|it| it.generation).collect()
    }

    fn save(&mut self) {
        let volumes = unit(&self.harness).protected(self.owner());
        let snapshot = self.harness.state().platform.backups.catalog.len().to_string();
        save(&mut self.harness, &snapshot, volumes);
        self.exchange();
    }

    /// Boots the owner from a copy of its disk that precedes a backup.
    fn revert(&mut self, id: &str) {
        let (owner, copy) = (self.owner().0 as usize, self.disks.clone());
        self.save();
        self.disks[owner] = copy[owner].clone();
        let task = self.harness.instances(id)[0].tasks[0].id.clone();
        self.harness.report(&task, TaskState::Failed, None);
        self.exchange();
    }

    /// Restores the volumes on another host, while their owner is disconnected.
    fn restore_elsewhere(&mut self) -> AgentId {
        let (all, source) = ([unit(&self.harness)], self.owner());
        let harness = &mut self.harness;
        harness.host.world.disconnect(source);
        let mut transfer = restores(harness, "/a").remove(0);
        let target = choose_target(harness.state(), harness.host.view(), &all, &transfer);
        transfer.phase = Phase::Copying(target.expect("a target"));
        complete(harness, transfer)
    }

    fn accept(&mut self, id: &str) -> bool {
        self.harness.request(&Command::AcceptVolumes(path(id))).is_ok()
    }
}

#[test]
fn a_generation_advances_with_each_backup_and_restart_and_while_it_is_used() {
    for spec in both_kinds() {
        let mut site = Site::new(running(spec));
        let mut earlier = site.generations();
        assert!(!earlier.is_empty() && earlier.iter().all(|it| *it == 1), "{earlier:?}");
        let steps: [fn(&mut Site); 3] = [
            Site::save,
            |site| {
                let task = site.harness.instances("a/db")[0].tasks[0].id.clone();
                site.harness.report(&task, TaskState::Failed, None);
            },
            |site| site.harness.pass_ms(60_000),
        ];
        for step in steps {
            step(&mut site);
            assert_eq!(site.serving_on(), [site.owner()]);
            assert!(site.generations().iter().zip(&earlier).all(|(now, before)| now > before));
            earlier = site.generations();
        }
        let events = site.harness.host.events.len();
        site.serving_on();
        assert_eq!((site.generations(), site.harness.host.events.len()), (earlier, events));
        assert!(!site.accept("a/db"), "nothing is outdated");
    }
}

#[test]
fn a_reverted_disk_gets_no_task_and_no_backup_until_an_operator_has_chosen() {
    for (spec, restores_backup) in
        both_kinds().into_iter().flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut site = Site::new(running(spec));
        site.revert("a/db");
        site.harness.restart_scheduler();
        site.harness.pass_ms(3_600_000);
        assert_eq!(site.serving_on(), []);
        let (harness, owner) = (&site.harness, site.owner());
        assert_reason(harness, "a/db", "has an older copy of the volume (generation 1 of 2)");
        assert!(states(harness).iter().all(|it| *it == VolumeState::Outdated));
        assert!(!outdated(harness.state(), harness.host.view()).is_empty());
        let hold = backup_hold(harness.state(), harness.host.view(), &unit(harness), owner);
        assert!(matches!(hold, Some(DataHold::Stale(_))), "{hold:?}");
        if restores_backup {
            let transfer = restores(&site.harness, "/a").remove(0);
            complete(&mut site.harness, transfer);
        } else {
            assert!(site.accept("a/db"));
        }
        assert_eq!(site.serving_on(), [owner]);
        assert!(outdated(site.harness.state(), site.harness.host.view()).is_empty());
        site.revert("a/db");
        assert_eq!(site.serving_on(), [], "the choice does not cover a further reversion");
    }
}

#[test]
fn a_reverted_disk_holds_a_replica_with_anonymous_data() {
    let mut harness = replicas::running(replicas::kept(1), Scale::Count(1));
    let instance = harness.instances("shop/web").remove(0);
    replicas::report_data(&mut harness, &instance, TaskState::Running);
    let mut site = Site::new(harness);
    let stored = site.disks[instance.agent.0 as usize].0.values().next().expect("a record");
    assert_eq!(stored.owner, Owner::Replica { service: "/shop/web".into(), number: 1 });
    site.revert("shop/web");
    site.harness.run(10, |it| assert_eq!(it.serving("shop/web"), 0));
    assert_reason(&site.harness, "shop/web", "has an older copy");
    assert!(site.accept("shop/web"));
    site.harness.run(5, |_| ());
    assert_eq!(site.harness.serving("shop/web"), 1);
}

#[test]
fn a_directory_that_an_operator_has_created_on_a_replaced_disk_is_accepted() {
    let mut site = Site::new(running(database(1, 100)));
    let owner = site.owner();
    let (id, lost) = site.disks[owner.0 as usize].0.pop_first().expect("a record");
    let volumes = vec![Reported { id, role: lost.role, record: None, is_chosen: true }];
    site.harness.notify(owner, |_| Notice::VolumesListed { volumes });
    assert_eq!(site.serving_on(), [owner]);
    assert!(site.generations()[0] > lost.generation);
    assert_eq!(states(&site.harness), [VolumeState::InUse]);
}

#[test]
fn a_launch_requires_the_newest_generation_before_its_agent_has_reported() {
    let mut site = Site::new(running(database(1, 100)));
    site.save();
    let instance = site.harness.instances("a/db").remove(0);
    let found = required(site.harness.state(), [instance.place()].into_iter());
    assert_eq!(found.into_values().collect::<Vec<_>>(), [2]);
}

#[test]
fn a_move_keeps_the_newest_copy_current_and_an_older_one_outdated() {
    for spec in both_kinds() {
        let mut site = Site::new(running(spec));
        for _ in 0..3 {
            let target = move_away(&mut site.harness);
            assert_eq!(site.serving_on(), [target]);
        }
        site.revert("a/db");
        let target = move_away(&mut site.harness);
        assert_eq!(site.serving_on(), []);
        assert!(site.accept("a/db"));
        assert_eq!(site.serving_on(), [target]);
    }
}

#[test]
fn restored_masters_do_not_start_the_copy_that_a_lost_restore_has_replaced() {
    for (spec, is_reported_late) in
        both_kinds().into_iter().flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut site = Site::new(running(spec.clone()));
        site.save();
        let (former, backup) = (site.owner(), site.harness.backup());
        let newer = site.restore_elsewhere();
        assert_eq!(site.serving_on(), [newer]);
        site.harness.deploy("a/db", spec, Scale::Count(0));
        site.serving_on();
        let restore = site.harness.restore(&backup, true);
        let mut hello = restore.hello(&mut site.harness.host.world, former);
        crate::testing::fail_tasks(&mut hello, site.harness.host.world.now, |_| true);
        site.harness.call(hello);
        site.harness.report_ended_tasks(former);
        reconnect(&mut site.harness, &restore, (0..3).filter(|it| *it != former.0));
        site.harness.request(&Command::ConfirmRestore).expect("accepted");
        if is_reported_late {
            site.harness.run(30, |it| assert_eq!(it.serving("a/db"), 0));
        }
        site.exchange();
        site.harness.run(30, |it| assert_eq!(it.serving("a/db"), 0));
        assert_reason(&site.harness, "a/db", "has an older copy");
        assert!(site.accept("a/db"));
        assert_eq!(site.serving_on(), [former]);
    }
}

#[test]
fn restored_masters_read_the_kind_of_a_found_volume_from_its_record() {
    let [_, mut spec] = both_kinds();
    for mount in &mut std::sync::Arc::make_mut(&mut spec.template).containers[0].mounts {
        if let MountSource::Group(volume) = &mut mount.source {
            (volume.kind, volume.origin) = (Some(VolumeKind::HostPath), Some("/srv".into()));
        }
    }
    let mut site = Site::new(running(crate::testing::spec(1)));
    let backup = site.harness.backup();
    site.harness.deploy("a/store", spec, Scale::Count(1));
    site.serving_on();
    let restore = site.harness.restore(&backup, true);
    reconnect(&mut site.harness, &restore, 0..3);
    site.exchange();
    let found: Vec<_> = volumes(&site.harness).into_iter().map(|it| (it.kind, it.origin)).collect();
    assert_eq!(found, vec![(VolumeKind::HostPath, Some("/srv".to_owned())); 2]);
}

#[test]
fn no_generation_is_recorded_at_the_previous_level() {
    let mut harness = Harness::at_level(FeatureLevel::MINIMUM, &[AGENT; 3]);
    harness.deploy("a/db", database(1, 100), Scale::Count(1));
    let mut site = Site::new(harness);
    assert_eq!(site.serving_on().len(), 1);
    assert!(site.harness.state().generations.is_empty() && site.generations().is_empty());
}

#[test]
fn a_service_of_any_format_waits_for_the_volume_of_a_gone_agent() {
    for spec in [database(1, 100), Spec { definition: "{}".into(), ..database(1, 100) }] {
        let mut harness = running(spec.clone());
        let (instance, before) = (harness.instances("a/db").remove(0), ids(&harness));
        harness.call(MarkGone { agent: instance.agent });
        for is_defined_again in [false, true] {
            if is_defined_again {
                let deleted = vec![path("a/db")];
                let change =
                    Change { deleted, keeps_volumes: true, force: true, ..Change::default() };
                harness.request(&Command::Change(change)).expect("accepted");
                harness.run(5, |_| ());
                harness.deploy("a/db", spec.clone(), Scale::Count(1));
            }
            harness.run(20, |it| assert_eq!(it.serving("a/db"), 0));
            assert_eq!(states(&harness), [VolumeState::Lost]);
            assert_reason(&harness, "a/db", "the volume of instance 0 is lost");
        }
        harness.request(&Command::Wipe(vec![(path("a/db"), instance.id)])).expect("accepted");
        assert_eq!(serving_on(&mut harness).len(), 1);
        assert_ne!(ids(&harness), before);
    }
}

#[test]
fn a_restore_on_another_host_does_not_wait_until_the_former_agent_is_unreachable() {
    for spec in both_kinds() {
        let mut site = Site::new(running(spec));
        site.save();
        let (former, target) = (site.owner(), site.restore_elsewhere());
        assert_eq!(site.serving_on(), [target]);
        assert_eq!(site.harness.cluster().agents[&former].unreachable_since, None);
    }
}
