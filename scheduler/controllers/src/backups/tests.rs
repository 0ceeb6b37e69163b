use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{
    self, Command, DELETION, Deletion, Listing, Phase, Policy, REPOSITORY, Source, Storage, Stored,
    Transfer,
};
use platform_state::{Sealed, nodes};
use scheduler_core::testing::{Harness, spec};
use scheduler_core::volumes::units::units;
use scheduler_core::{Host, model, services};
use statemachine::agent::{Cause, Disconnect};
use statemachine::cluster::FeatureLevel;
use statemachine::operation::{Operate, Request};
use statemachine::resources::Scalar;
use statemachine::testing::{reserved, resources, volume};
use statemachine::{AgentId, TaskState, Time};

use super::context::HOUR_MS;
use super::{
    AgentStatus, Assignments, Backups, Done, Order, Reports, Snapshot, Task, maintenance, volumes,
};
use crate::conditions::{ClusterReports, Findings, Survey};
use crate::testing::Rig;

const MINUTE_MS: u64 = 60_000;
const AGENT: AgentId = AgentId(0);

fn policy(repository: &str) -> Arc<Policy> {
    Arc::new(Policy {
        repository: repository.into(),
        secrets: Sealed { key: 1, bytes: vec![1].into() },
        interval_ms: MINUTE_MS,
        retention_ms: MINUTE_MS,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    })
}

/// A cluster with one volume, whose backups expire after a minute.
struct Site {
    rig: Rig<Backups>,
    statuses: BTreeMap<String, AgentStatus>,
    is_recovering: bool,
    snapshots: u64,
    /// The epoch of the repository's owner.
    owner: Time,
}

impl Site {
    fn at_level(level: FeatureLevel) -> Self {
        let mut harness = Harness::at_level(level, &["cpus:1;mem:64;disk:64"]);
        let disk = reserved(&resources("disk:8"), "other");
        for request in [Request::Reserve(Ok(disk)), Request::Create(Ok(volume("data", "other", 8)))]
        {
            harness.call(Operate { agent: Some(AGENT), request });
        }
        Self::of(harness)
    }

    fn of(harness: Harness) -> Self {
        let mut rig = Rig::new(harness);
        rig.pass_ms(MINUTE_MS);
        rig.request(Command::ConfigureBackups { policy: policy("/a"), is_copy: false });
        Self { rig, statuses: BTreeMap::new(), is_recovering: false, snapshots: 0, owner: Time(0) }
    }

    /// Returns a site whose first backups have expired, and are being deleted.
    fn deleting() -> Self {
        let mut site = Self::at_level(FeatureLevel::LATEST);
        for _ in 0..2 {
            site.rig.pass_ms(MINUTE_MS);
            site.work(is_deletion);
        }
        site
    }

    fn state(&self) -> &backups::State {
        &self.rig.harness.state().platform.backups
    }

    fn settle(&mut self) -> Assignments {
        let reports = Reports {
            units: units(self.rig.harness.state(), self.rig.harness.cluster()).into(),
            agents: [(AGENT, self.statuses.clone())].into(),
            free_bytes: BTreeMap::new(),
            access: Ok(self.state().policy.as_ref().expect("a policy").repository.to_string()),
            is_recovering: self.is_recovering,
        };
        self.rig.settle(&reports).unwrap_or_default()
    }

    fn agent_order(&mut self) -> Option<String> {
        self.settle().orders.remove(&AGENT)?.into_keys().next()
    }

    fn snapshot(&mut self) -> Snapshot {
        self.snapshots += 1;
        Snapshot {
            id: format!("{:04}", self.snapshots).into(),
            allocated_bytes: Some(1),
            ..Snapshot::default()
        }
    }

    /// Lets all orders succeed, except those that stall.
    fn work(&mut self, stalls: fn(&Order) -> bool) {
        loop {
            self.rig.pass_ms(1);
            if let Some(name) = self.agent_order() {
                self.statuses = [(name, AgentStatus::Done(Some(self.snapshot())))].into();
                continue;
            }
            let done = match self.rig.orders.values().find(|order| !stalls(order)) {
                None => return,
                Some(Order::Repository(_, Task::StoreJournal)) => {
                    Done::Journal { keys: self.snapshot(), journal: self.snapshot() }
                }
                Some(Order::Repository(_, Task::Open)) => Done::Opened { owner: self.owner },
                Some(Order::Repository(_, Task::List | Task::Verify { .. })) => {
                    listed(1..=self.snapshots, self.owner)
                }
                Some(_) => Done::Nothing,
            };
            self.rig.complete(|order| !stalls(order), Ok(done));
        }
    }
}

/// Returns a listing with the full ids of some snapshots.
fn listed(numbers: impl Iterator<Item = u64>, owner: Time) -> Done {
    let stored = |number| Stored { id: format!("{number:04}abc").into(), ..Stored::default() };
    Done::Listed(Arc::new(Listing { snapshots: numbers.map(stored).collect(), owner }))
}

fn is_deletion(order: &Order) -> bool {
    matches!(order, Order::Repository(_, Task::Delete(_)))
}

fn is_verification(order: &Order) -> bool {
    matches!(order, Order::Repository(_, Task::Verify { .. }))
}

#[test]
fn a_snapshot_is_deleted_after_its_expiry_and_the_next_leader_retries() {
    let mut site = Site::deleting();
    let expired: Vec<_> = site.state().expired.values().cloned().collect();
    assert_eq!((expired.len(), site.state().catalog.len()), (3, 3));
    let order = site.rig.complete(is_deletion, Err("denied".into()));
    assert_eq!(order, Order::Repository(policy("/a"), Task::Delete(expired)));
    site.settle();
    assert!(site.state().failures.contains_key(DELETION) && site.rig.orders.is_empty());
    site.rig.fail_over();
    site.rig.pass_ms(MINUTE_MS);
    site.work(|_| false);
    assert!(site.state().expired.is_empty() && site.state().failures.is_empty());
}

#[test]
fn a_scheduled_backup_that_satisfies_a_request_is_retained_like_a_requested_one() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    site.rig.pass_ms(1);
    let name = site.agent_order().expect("a scheduled backup");
    site.rig.pass_ms(10);
    site.rig.request(Command::RequestBackup { path: "".into() });
    site.rig.pass_ms(10);
    let snapshot = Snapshot { delay_ms: 15, ..site.snapshot() };
    site.statuses = [(name, AgentStatus::Done(Some(snapshot)))].into();
    site.settle();
    let backup = site.state().catalog.values().next().expect("a backup");
    assert!(!backup.volumes().is_empty() && !backup.details.is_scheduled);
}

/// Returns the command that restores the first of some backups.
fn restore<'a>(mut all: impl Iterator<Item = &'a Arc<backups::Backup>>) -> Command {
    let backup = all.next().expect("a backup");
    let source = Source::Backup { snapshot: backup.snapshot.clone(), at: backup.at, bytes: 0 };
    let volumes = vec![(backup.volumes()[0].clone(), "data".into())];
    let transfers = vec![Transfer { at: backup.at, source, volumes, phase: Phase::Copying(AGENT) }];
    Command::StartTransfers { transfers }
}

#[test]
fn a_restore_that_was_planned_before_the_expiry_is_rejected() {
    let mut site = Site::deleting();
    let command = services::Command::Platform(restore(site.state().expired.values()).into());
    assert!(
        site.rig.harness.request(&command).expect_err("rejected").to_string().contains("expired")
    );
}

#[test]
fn a_restore_interrupts_a_deletion() {
    let mut site = Site::deleting();
    let command = restore(site.state().catalog.values());
    site.rig.request(command);
    assert!(site.agent_order().is_some() && site.rig.orders.is_empty());
    assert_eq!((site.state().expired.len(), site.state().failures.len()), (3, 0));
}

#[test]
fn nothing_is_deleted_while_a_master_cannot_record_the_expiry() {
    let mut site = Site::at_level(FeatureLevel::TYPED_LAUNCH);
    for _ in 0..3 {
        site.rig.pass_ms(MINUTE_MS);
        site.work(is_deletion);
    }
    assert_eq!((site.state().catalog.len(), site.rig.orders.len()), (9, 0));
}

#[test]
fn a_stalled_verification_blocks_no_backup_and_times_out() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    for count in [3, 6, 9] {
        site.work(is_verification);
        assert_eq!((site.state().catalog.len(), site.rig.orders.len()), (count, 1));
        site.rig.pass_ms(MINUTE_MS);
    }
    site.rig.pass_ms(HOUR_MS);
    site.settle();
    assert_eq!(&*site.state().failures[REPOSITORY].cause, "timed out after 1 h");
}

#[test]
fn a_missing_snapshot_is_a_loss_unless_it_expires_and_its_predecessor_stays() {
    for missing in 1..=6 {
        let mut site = Site::at_level(FeatureLevel::LATEST);
        site.work(is_deletion);
        site.rig.pass_ms(MINUTE_MS);
        site.work(is_verification);
        site.rig
            .complete(is_verification, Ok(listed((1..=6).filter(|id| *id != missing), Time(0))));
        site.settle();
        let kept = (4..=6).map(|number| if number == missing { number - 3 } else { number });
        let catalog = site.state().catalog.keys().copied();
        assert_eq!(catalog.collect::<BTreeSet<_>>(), kept.collect(), "{missing}");
        assert_eq!(site.state().loss().is_some(), missing > 3, "{missing}");
    }
}

#[test]
fn a_stalled_deletion_gives_way_to_backups() {
    let mut site = Site::deleting();
    site.rig.pass_ms(MINUTE_MS);
    assert_eq!(site.agent_order(), None);
    site.rig.pass_ms(maintenance::LOCK_MAX_MS);
    assert!(site.agent_order().is_some() && site.rig.orders.is_empty());
    assert!(site.state().failures.contains_key(DELETION));
}

#[test]
fn the_backup_of_a_silent_or_stalled_agent_fails() {
    for (status, wait_ms) in
        [(None, 30_000), (Some(AgentStatus::Running("uploading".into())), volumes::TIMEOUT_MS)]
    {
        let mut site = Site::at_level(FeatureLevel::LATEST);
        site.statuses = site.agent_order().zip(status).into_iter().collect();
        for (passed_ms, failures) in [(wait_ms - 1, 0), (1, 1)] {
            site.rig.pass_ms(passed_ms);
            site.settle();
            assert_eq!(site.state().failures.len(), failures);
        }
    }
}

#[test]
fn a_backup_waits_for_an_agent_that_restarts() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    site.work(|_| false);
    site.rig.pass_ms(MINUTE_MS);
    let session = site.rig.harness.cluster().agents[&AGENT].session().expect("it is connected");
    site.rig.harness.call(Disconnect { agent: AGENT, session, cause: Cause::Closed });
    for (passed_ms, failures) in [(0, 0), (29_999, 0), (1, 1)] {
        site.rig.pass_ms(passed_ms);
        site.settle();
        assert_eq!(site.state().failures.len(), failures);
    }
}

#[test]
fn a_snapshot_in_the_previous_repository_is_not_recorded() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    let name = site.agent_order().expect("an order");
    site.statuses = [(name, AgentStatus::Done(Some(site.snapshot())))].into();
    site.rig.pass_ms(1);
    site.rig.request(Command::ConfigureBackups { policy: policy("/b"), is_copy: false });
    assert!(site.agent_order().is_some() && site.state().catalog.is_empty());
}

#[test]
fn a_restored_cluster_takes_no_backup_before_its_recovery() {
    let mut site = Site { is_recovering: true, ..Site::at_level(FeatureLevel::LATEST) };
    let (certificate, chain, key) = ("ca".into(), "".into(), policy("/a").secrets.clone());
    let authority =
        nodes::Authority { generation: 1, certificate, chain, key, lifetime_ms: 24 * HOUR_MS };
    site.rig.request(nodes::Command::InstallAuthority { authority });
    let invalid = Arc::new(Policy { interval_ms: 1, ..Policy::clone(&policy("/b")) });
    for policy in [invalid, policy("/b")] {
        assert_eq!(site.agent_order(), None);
        site.rig.complete(
            |order| *order == Order::PrepareRecovery,
            Ok(Done::Recovery {
                policy,
                node_key: "key".into(),
                listing: None,
                until: Time(u64::MAX),
            }),
        );
        assert_eq!(site.agent_order(), None);
        site.rig.pass_ms(1_000);
    }
    assert_eq!(site.state().policy, Some(policy("/b")));
    site.rig.complete(|order| *order == Order::FinishRecovery, Ok(Done::Nothing));
    assert!(site.agent_order().is_some());
}

#[test]
fn restored_masters_save_no_idle_copy_while_an_absent_agent_may_have_a_newer_one() {
    for is_idle in [true, false] {
        let mut harness = Harness::new(&["cpus:4;mem:1024;disk:64", "cpus:4;mem:1024"]);
        let mut database = spec(1);
        Arc::make_mut(&mut database.needs).volumes = vec![model::Volume {
            name: "data".into(),
            size: Scalar(10_000),
            max_size: None,
            disk: model::DiskType::Root,
            mount: "data".into(),
            roots: Vec::new(),
        }];
        harness.deploy("a/db", database, model::Scale::Count(1));
        harness.run(3, |_| ());
        let mut site = Site::of(harness);
        site.work(|_| false);
        let (saved, task) = (site.rig.harness.backup(), site.rig.harness.instances("a/db"));
        let restore = site.rig.harness.restore(&saved, true);
        let reconnect = |site: &mut Site, agent| {
            let hello = restore.hello(&mut site.rig.harness.host.world, agent);
            site.rig.harness.call(hello);
        };
        reconnect(&mut site, AGENT);
        if is_idle {
            site.rig.harness.report(&task[0].tasks[0].id, TaskState::Failed, None);
        }
        let count_newer = |site: &mut Site| {
            site.rig.pass_ms(MINUTE_MS);
            let since = site.rig.harness.host.world.now;
            site.work(|_| false);
            site.state()
                .catalog
                .values()
                .filter(|it| it.at >= since && !it.volumes().is_empty())
                .count()
        };
        assert_eq!(count_newer(&mut site), usize::from(!is_idle));
        let is_explained = site.state().failures.values().any(|it| it.cause.contains("outdated"));
        assert_eq!(is_explained, is_idle);
        reconnect(&mut site, AgentId(1));
        assert_eq!(count_newer(&mut site), 1);
    }
}

#[test]
fn a_stalled_first_backup_is_overdue_after_two_intervals() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    site.statuses =
        [(site.agent_order().expect("an order"), AgentStatus::Running("uploading".into()))].into();
    for (passed_ms, count) in [(2 * MINUTE_MS - 1, 0), (1, 1)] {
        site.rig.pass_ms(passed_ms);
        let reports =
            ClusterReports { stalled_backups: site.settle().stalled, ..ClusterReports::default() };
        let (state, view, mut findings) =
            (site.rig.harness.state(), site.rig.harness.host.view(), Findings::default());
        reports.check(state, view, &mut findings);
        let survey = Survey::new(state, view, Some(&findings));
        assert_eq!(
            survey.current().filter(|(key, _)| key.starts_with("backup-overdue")).count(),
            count
        );
    }
}

#[test]
fn restored_masters_stop_listing_deleted_backups_and_miss_only_the_newest_of_a_volume() {
    for missing in 1..=6 {
        let mut site = Site::at_level(FeatureLevel::LATEST);
        for _ in 0..2 {
            site.work(is_verification);
            site.rig.pass_ms(MINUTE_MS);
        }
        let saved = site.rig.harness.backup();
        site.rig.harness.restore(&saved, true);
        site.settle();
        let is_listing = |order: &Order| matches!(order, Order::Repository(_, Task::List));
        site.rig.complete(is_listing, Ok(listed((1..=6).filter(|id| *id != missing), Time(0))));
        site.settle();
        assert!(site.state().catalog.keys().copied().eq((1..=6).filter(|id| *id != missing)));
        assert_eq!(site.state().loss().is_some(), missing == 4, "{missing}");
        assert!(!site.rig.orders.values().any(is_listing));
    }
}

impl Site {
    /// Returns a site with one backup, and no further work within a week.
    fn saved() -> Self {
        let mut site = Self::at_level(FeatureLevel::LATEST);
        let (interval_ms, retention_ms) = (u64::MAX / 4, u64::MAX / 4);
        let policy = Arc::new(Policy { interval_ms, retention_ms, ..Policy::clone(&policy("/a")) });
        site.rig.request(Command::ConfigureBackups { policy, is_copy: false });
        site.work(|_| false);
        site
    }

    fn drill(&mut self) -> Option<String> {
        let orders = self.settle().orders.remove(&AGENT)?;
        orders.into_iter().find(|it| matches!(it.1, super::AgentOrder::Drill { .. })).map(|it| it.0)
    }

    /// Ends the running drill, and returns whether its recorded result is a failure.
    fn end_drill(&mut self, status: AgentStatus) -> bool {
        self.statuses = [(self.drill().expect("a drill"), status)].into();
        assert_eq!(self.drill(), None);
        let drills = &self.rig.harness.state().platform.restores.drills;
        drills.values().next().expect("a result").failure.is_some()
    }
}

#[test]
fn a_backup_of_a_new_release_is_saved_only_with_the_journal_which_waits_for_no_other_backup() {
    let is_journal = |order: &Order| matches!(order, Order::Repository(_, Task::StoreJournal));
    let saved_at = |site: &Site| super::saved_times(site.state()).into_values().next();
    let mut site = Site::saved();
    let first = backups::Backup::clone(site.state().catalog.values().next().expect("a backup"));
    let record = |site: &mut Site, release: Option<u64>| {
        site.rig.pass_ms(10);
        let (at, snapshot) = (site.rig.harness.host.view().now, site.snapshot().id);
        let details = backups::Details { release, ..first.details.clone() };
        let backup = Arc::new(backups::Backup { at, snapshot, details, ..first.clone() });
        site.rig.request(Command::RecordBackup { backup });
        Some(at)
    };
    let known = record(&mut site, None);
    assert_eq!(saved_at(&site), known);
    let released = record(&mut site, Some(2));
    assert_eq!(saved_at(&site), known);

    // The retry of a failed backup starts, and does not end.
    let failure = backups::Failure { at: site.rig.harness.host.view().now, cause: "denied".into() };
    let subjects = vec![first.volumes()[0].key().into()];
    site.rig.request(Command::RecordBackupFailure { subjects, failure });
    site.rig.pass_ms(10 * MINUTE_MS);
    let name = site.agent_order().expect("a retry");
    site.statuses = [(name, AgentStatus::Running("uploading".into()))].into();
    let is_opening = |order: &Order| matches!(order, Order::Repository(_, Task::Open));
    site.rig.complete(is_opening, Ok(Done::Opened { owner: Time(0) }));
    site.settle();
    assert_eq!(saved_at(&site), known);
    let done = Done::Journal { keys: site.snapshot(), journal: site.snapshot() };
    site.rig.complete(is_journal, Ok(done));
    assert!(site.agent_order().is_some());
    assert_eq!(saved_at(&site), released);
}

#[test]
fn the_backup_of_an_older_agent_is_saved_only_with_a_journal_that_lists_it() {
    let is_opening = |order: &Order| matches!(order, Order::Repository(_, Task::Open));
    let is_journal = |order: &Order| matches!(order, Order::Repository(_, Task::StoreJournal));
    let saved_at = |site: &Site| super::saved_times(site.state()).into_values().next();
    for (ends_first, fails_over) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut site = Site::saved();
        let before = saved_at(&site);
        site.rig.pass_ms(10);
        site.rig.request(Command::RequestBackup { path: "".into() });
        let name = site.agent_order().expect("an order");
        site.statuses = [(name.clone(), AgentStatus::Running("uploading".into()))].into();
        // The journal waits no longer for it.
        site.rig.pass_ms(10 * MINUTE_MS);
        site.settle();
        site.rig.complete(is_opening, Ok(Done::Opened { owner: Time(0) }));
        site.settle();
        let snapshot = Snapshot { allocated_bytes: None, ..site.snapshot() };
        let ended = BTreeMap::from([(name, AgentStatus::Done(Some(snapshot)))]);
        if ends_first {
            site.statuses.clone_from(&ended);
            site.settle();
        }
        let done = Done::Journal { keys: site.snapshot(), journal: site.snapshot() };
        site.rig.complete(is_journal, Ok(done));
        site.settle();
        site.statuses = ended;
        site.settle();
        let latest = site.state().latest_times().into_values().next();
        assert!(latest > before);
        assert_eq!(saved_at(&site), before, "{ends_first}");
        if fails_over {
            site.rig.fail_over();
        }
        site.work(|_| false);
        assert_eq!(saved_at(&site), latest, "{ends_first} {fails_over}");
    }
}

#[test]
fn a_drill_runs_daily_and_sooner_after_a_failure() {
    let mut site = Site::saved();
    for (delay_ms, status, fails) in [
        (super::drills::FIRST_DELAY_MS, AgentStatus::Done(None), false),
        (super::drills::INTERVAL_MS, AgentStatus::Failed("corrupt".into()), true),
        (super::drills::RETRY_MS, AgentStatus::Done(None), false),
    ] {
        site.rig.pass_ms(delay_ms - MINUTE_MS);
        assert_eq!(site.drill(), None);
        site.rig.pass_ms(MINUTE_MS);
        assert_eq!(site.end_drill(status), fails);
    }
}

#[test]
fn the_next_leader_repeats_a_requested_drill_and_a_silent_agent_fails_it() {
    let mut site = Site::saved();
    site.rig.request(platform_state::restores::Command::RequestDrill { path: "".into() });
    let first = site.drill().expect("a drill");
    site.rig.fail_over();
    site.rig.pass_ms(1);
    site.statuses = [(first.clone(), AgentStatus::Done(None))].into();
    assert!(site.drill().is_some_and(|second| second != first));
    site.rig.pass_ms(MINUTE_MS);
    assert_eq!(site.drill(), None);
    let drills = &site.rig.harness.state().platform.restores.drills;
    assert_eq!(drills.values().filter(|drill| drill.failure.is_some()).count(), 1);
}

#[test]
fn a_cancelled_backup_is_withdrawn() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    let name = site.agent_order().expect("an order");
    site.statuses = [(name, AgentStatus::Running("dumping".into()))].into();
    let subjects = site.settle().progress.into_keys().filter(|it| it.contains("data"));
    let failure =
        backups::Failure { at: site.rig.harness.host.view().now, cause: "cancelled".into() };
    site.rig.request(Command::RecordBackupFailure {
        subjects: subjects.map(Into::into).collect(),
        failure,
    });
    assert_eq!(site.agent_order(), None);
}

#[test]
fn frequent_backups_are_verified_daily() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    let policy = Policy {
        interval_ms: HOUR_MS / 2,
        retention_ms: 336 * HOUR_MS,
        ..Policy::clone(&policy("/a"))
    };
    site.rig.request(Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false });
    site.rig.pass_ms(24 * HOUR_MS);
    let mut verifications = BTreeSet::new();
    for _ in 0..96 {
        site.work(|_| false);
        verifications.insert(site.state().verified_at);
        site.rig.pass_ms(HOUR_MS / 2);
    }
    assert!((2..=3).contains(&verifications.len()), "{verifications:?}");
    assert!(site.state().failures.is_empty() && site.state().loss().is_none());
}

#[test]
fn a_displaced_cluster_neither_writes_nor_deletes_until_it_claims_the_repository() {
    let mut site = Site::deleting();
    site.rig.fail_over();
    site.owner = Time(1);
    site.work(is_deletion);
    assert_eq!((site.state().displaced_by, site.rig.orders.len()), (Some(Time(1)), 0));
    let stored = site.snapshots;
    site.rig.pass_ms(MINUTE_MS);
    site.work(is_deletion);
    assert_eq!(
        (site.snapshots, site.rig.orders.len(), site.state().failures.len()),
        (stored, 0, 2)
    );
    site.rig.request(Command::ClaimRepository { owner: site.owner });
    site.rig.pass_ms(MINUTE_MS);
    site.work(|_| false);
    assert!(
        site.snapshots > stored
            && site.state().expired.is_empty()
            && site.state().failures.is_empty()
    );
}

#[test]
fn backups_expire_without_a_deletion_if_another_program_prunes() {
    let mut site = Site::at_level(FeatureLevel::LATEST);
    let storage = Storage { deletion: Deletion::External, format: 2 };
    let policy = Arc::new(Policy { storage, ..Policy::clone(&policy("/a")) });
    let command = Command::ConfigureBackups { policy, is_copy: false };
    site.rig.request(command.clone());
    for _ in 0..3 {
        site.rig.pass_ms(MINUTE_MS);
        site.work(is_deletion);
    }
    assert_eq!(
        (site.state().catalog.len(), site.state().expired.len(), site.rig.orders.len()),
        (3, 0, 0)
    );
    let mut older = Site::at_level(FeatureLevel::TYPED_LAUNCH);
    older
        .rig
        .harness
        .request(&services::Command::Platform(command.into()))
        .expect_err("it needs level 7");
}
