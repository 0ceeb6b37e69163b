//! Releases of a project with a database, a migration and a server, against a model of the data in its volume.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::Sealed;
use platform_state::backups::{self, Backup, Content, Phase, Policy, Source, Transfer};
use statemachine::resources::Resource;
use statemachine::{AgentId, TaskId, TaskState, Time};

use super::group_volumes::mounting;
use super::transfers::{add_host, request, unit};
use super::{fingerprints, with_needs};
use crate::event::Event;
use crate::model::releases::{History, Kind, RELEASES_MAX, Request, Stage};
use crate::model::{Origin, Port, Reply, Scale, Spec, Uuid};
use crate::releases::{Choice, roll_back};
use crate::services::{Change, Command, Proposal};
use crate::template::{Milestone, Prerequisite, Restart};
use crate::testing::{Harness, definition, path, spec};
use crate::volumes::driver::{Agents, Driver, Progress, Work};

const WITH_DATA: Choice =
    Choice { to: None, with_data: true, snapshot_of: None, interrupts: false };

struct Shop {
    harness: Harness,
    /// The version of the last migration that has written to the volume.
    schema: u64,
    /// That version in each backup.
    saved: BTreeMap<Arc<str>, u64>,
}

fn sealed() -> Sealed {
    Sealed { key: 1, bytes: "sealed".into() }
}

fn definitions(version: u64) -> Request {
    let (mut step, mut web) = (spec(version), spec(version));
    (step.lifecycle.step, step.lifecycle.restart, step.update.rolls_back) =
        (true, Restart::Never, version.is_multiple_of(3));
    web.lifecycle.waits_for =
        vec![Prerequisite { service: "migrate".into(), until: Milestone::Deployed }];
    let all = [("a/db", mounting(1, &["data"], true)), ("a/migrate", step), ("a/web", web)];
    let services = all.map(|(id, spec)| {
        definition(id, Spec { origin: Some(Origin::Compose), ..spec.started() }, Scale::Count(1))
    });
    Request { services: services.into(), ..Request::default() }
}

impl Shop {
    /// Returns a project whose first release has succeeded.
    fn new() -> Self {
        let mut shop = Self { harness: Harness::new(&[]), schema: 0, saved: BTreeMap::new() };
        add_host(&mut shop.harness, "node");
        let policy = Policy {
            repository: "/r".into(),
            secrets: sealed(),
            interval_ms: 60_000,
            retention_ms: 86_400_000,
            is_paused: false,
            is_rehearsal: false,
            storage: platform_state::backups::Storage::default(),
        };
        request(
            &mut shop.harness,
            backups::Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false },
        )
        .expect("enabled");
        shop.release(1, TaskState::Finished);
        shop
    }

    fn history(&self) -> &History {
        &self.harness.state().projects[&path("a")]
    }

    fn stage(&self, number: u64) -> &Stage {
        &self.history().releases[&number].stage
    }

    fn start(&mut self, proposal: Proposal) -> Result<u64, String> {
        match self.harness.request(&Command::StartRelease(Box::new(proposal))) {
            Ok(Reply::Release { number, .. }) => Ok(number),
            other => Err(format!("{other:?}")),
        }
    }

    fn up(&mut self, request: Request) -> u64 {
        let number = self.start(Proposal {
            source: Some(sealed()),
            ..Proposal::new(path("a"), Kind::Up, request)
        });
        self.harness.run(3, |_| ());
        number.expect("accepted")
    }

    fn release(&mut self, version: u64, end: TaskState) {
        self.up(Request { takes_snapshot: true, ..definitions(version) });
        self.back_up();
        self.end_step(end);
    }

    fn roll_back(&mut self, choice: Choice) -> Result<u64, String> {
        let proposal =
            roll_back(self.harness.state(), self.harness.host.world.now, &path("a"), choice)?;
        let number = self.start(proposal.ok_or("no releases")?)?;
        self.harness.run(6, |_| ());
        Ok(number)
    }

    fn deployment(&self, release: u64) -> Uuid {
        self.stage(release).deployment().expect("it is deploying")
    }

    fn step(&self) -> Option<TaskId> {
        Some(self.harness.instances("a/migrate").first()?.tasks.first()?.id.clone())
    }

    /// Ends the migration, which writes even if it fails.
    fn end_step(&mut self, state: TaskState) {
        let Some(task) = self.step() else { return };
        self.schema = fingerprints(&self.harness, "a/migrate")[0];
        self.harness.report(&task, state, None);
        self.harness.run(8, |_| ());
    }

    fn back_up(&mut self) {
        let (unit, snapshot) =
            (unit(&self.harness), Arc::<str>::from(self.saved.len().to_string()));
        self.saved.insert(snapshot.clone(), self.schema);
        let content = Content::Volumes(unit.protected(unit.agent().expect("an agent")));
        let backup = Arc::new(Backup {
            at: self.harness.host.world.now,
            snapshot,
            bytes: 1,
            content,
            details: platform_state::backups::Details::default(),
        });
        request(&mut self.harness, backups::Command::RecordBackup { backup }).expect("recorded");
        self.harness.run(3, |_| ());
    }

    /// Takes the restore through one phase under a new leader, or fails it. Returns false if there is none.
    fn transfer(&mut self, fails: bool) -> bool {
        let active = self
            .harness
            .state()
            .platform
            .backups
            .active()
            .next()
            .map(|(number, transfer)| (number, transfer.clone()));
        let Some((number, transfer)) = active else { return false };
        let serving = self.harness.serving("a/web") + self.harness.serving("a/db");
        assert!(serving == 0 || matches!(transfer.phase, Phase::Copying(_)));
        let phase = match (&transfer.phase, &transfer.source) {
            _ if fails => Phase::Failed("the disk is full".into()),
            (Phase::Copying(agent), _) => Phase::Stopping(*agent),
            (Phase::Stopping(agent), _) => Phase::Installing(*agent),
            (Phase::Installing(agent), Source::Backup { snapshot, .. }) => {
                self.schema = self.saved[snapshot];
                Phase::Done(*agent)
            }
            other => panic!("an unexpected transfer: {other:?}"),
        };
        self.harness.restart_scheduler();
        request(&mut self.harness, backups::Command::AdvanceTransfer { number, phase })
            .expect("advanced");
        self.harness.run(8, |_| ());
        true
    }

    fn code_and_data(&self) -> (Vec<u64>, u64) {
        (fingerprints(&self.harness, "a/web"), self.schema)
    }

    fn change(&mut self, change: Change) -> bool {
        let is_accepted = self
            .harness
            .request(&Command::Change(Change { force: true, keeps_volumes: true, ..change }))
            .is_ok();
        self.harness.run(6, |_| ());
        is_accepted
    }

    /// Scales and starts the server.
    fn scale(&mut self, count: u32) -> bool {
        let spec = self.harness.state().services[&path("a/web")].current.spec.started();
        self.change(Change {
            services: vec![definition("a/web", spec, Scale::Count(count))],
            ..Change::default()
        })
    }
}

#[test]
fn a_release_waits_for_a_running_step_unless_it_interrupts() {
    let mut shop = Shop::new();
    let (first, migration) = (shop.up(definitions(2)), shop.step());
    let second = shop.up(definitions(3));
    shop.harness.restart_scheduler();
    assert!(
        migration.is_some() && shop.step() == migration && *shop.stage(second) == Stage::Waiting
    );
    shop.end_step(TaskState::Finished);
    assert_eq!(*shop.stage(first), Stage::Superseded(second));

    let (waiting, last) =
        (shop.up(definitions(4)), shop.up(Request { interrupts: true, ..definitions(5) }));
    shop.harness.run(5, |_| ());
    shop.end_step(TaskState::Finished);
    assert_eq!(
        [second, waiting, last].map(|number| shop.stage(number).clone()),
        [Stage::Superseded(last), Stage::Superseded(last), Stage::Succeeded]
    );
    assert_eq!(shop.code_and_data(), (vec![5], 5));
}

#[test]
fn a_release_waits_for_a_step_whose_deployment_was_superseded() {
    let mut shop = Shop::new();
    shop.up(definitions(2));
    let (migration, waiting) = (shop.step(), shop.up(definitions(3)));
    // The new version of the step waits for a service that no agent can run.
    let mut step = Spec::clone(&definitions(4).services[1].spec);
    step.lifecycle.waits_for =
        vec![Prerequisite { service: "cache".into(), until: Milestone::Deployed }];
    let cache = with_needs(spec(1), |needs| needs.ports = vec![Port { task: 0, fixed: Some(1) }]);
    let services = vec![
        definition("a/cache", cache, Scale::Count(1)),
        definition("a/migrate", step, Scale::Count(1)),
    ];
    assert!(shop.change(Change { services, ..Change::default() }));
    assert!(shop.harness.state().services[&path("a/migrate")].active_rollout().is_none());
    assert!(migration.is_some() && shop.step() == migration);
    assert_eq!(*shop.stage(waiting), Stage::Waiting);
    shop.end_step(TaskState::Finished);
    assert!(matches!(shop.stage(waiting), Stage::Deploying(_)));
}

#[test]
fn a_release_waits_for_a_step_whose_deployment_has_ended() {
    let mut shop = Shop::new();
    let (first, migration) = (shop.up(definitions(2)), shop.step());
    let cancel = Command::Cancel(shop.deployment(first));
    shop.harness.request(&cancel).expect("accepted");
    let waiting = shop.up(definitions(3));
    assert!(migration.is_some() && shop.step() == migration);
    assert_eq!(*shop.stage(waiting), Stage::Waiting);
    shop.end_step(TaskState::Finished);
    assert_eq!(fingerprints(&shop.harness, "a/migrate"), [3]);
}

#[test]
fn a_release_waits_for_a_removed_step_until_it_is_withdrawn() {
    let mut shop = Shop::new();
    shop.up(definitions(2));
    // The step stops after the server, whose kill is not confirmed yet.
    let deleted = vec![path("a/migrate"), path("a/web")];
    let removal = Change { deleted, force: true, keeps_volumes: true, ..Change::default() };
    shop.harness.request(&Command::Change(removal)).expect("accepted");
    assert!(shop.harness.instances("a/migrate")[0].stopping.is_none());
    let proposal = Proposal::new(path("a"), Kind::Up, definitions(3));
    let waiting = shop.start(proposal).expect("accepted");
    assert_eq!(*shop.stage(waiting), Stage::Waiting);
    shop.harness.run(8, |_| ());
    assert!(matches!(shop.stage(waiting), Stage::Deploying(_)));
}

#[test]
fn a_rollback_that_removes_a_service_cancels_the_releases_that_would_recreate_it() {
    let with_cache = |version| {
        let mut request = definitions(version);
        request.services.push(definition("a/cache", spec(1), Scale::Count(1)));
        request
    };
    let mut shop = Shop::new();
    let (first, waiting) = (shop.up(with_cache(2)), shop.up(with_cache(3)));
    let rollback = Command::Rollback(shop.deployment(first));
    shop.harness.request(&rollback).expect("accepted");
    shop.harness.run(8, |_| ());
    assert!(matches!(shop.stage(waiting), Stage::Cancelled(_)));
    assert!(shop.harness.state().service(&path("a/cache")).is_none());
}

#[test]
fn a_rollback_with_data_undoes_only_the_latest_release_and_keeps_the_scale() {
    for (version, end) in [(3, TaskState::Failed), (4, TaskState::Failed), (4, TaskState::Finished)]
    {
        let mut shop = Shop::new();
        shop.release(2, TaskState::Finished);
        shop.release(version, end);
        shop.back_up();
        assert!(shop.scale(2));
        shop.roll_back(WITH_DATA).expect("accepted");
        shop.transfer(false);
        assert!(!shop.scale(1), "nothing starts during the restore");
        shop.transfer(true);
        assert!(!shop.scale(1), "nor after its failure");
        let number = shop.roll_back(WITH_DATA).expect("repeated");
        while shop.transfer(false) {}
        assert_eq!(
            (shop.stage(number), shop.code_and_data()),
            (&Stage::Succeeded, (vec![2, 2], 2))
        );
    }
}

#[test]
fn a_rollback_whose_data_cannot_be_read_stops_nothing() {
    let mut shop = Shop::new();
    shop.release(2, TaskState::Finished);
    let before = shop.harness.state().services.clone();
    let number = shop.roll_back(WITH_DATA).expect("accepted");
    assert!(shop.transfer(true));
    assert!(matches!(shop.stage(number), Stage::Failed(cause) if cause.contains("disk is full")));
    assert_eq!(shop.harness.state().services, before);
    assert!(shop.scale(2), "its data matches its code");
    shop.roll_back(WITH_DATA).expect("repeated");
    while shop.transfer(false) {}
    assert_eq!(shop.code_and_data(), (vec![1, 1], 1));
}

#[test]
fn a_rollback_that_ends_early_installs_no_data() {
    let mut shop = Shop::new();
    shop.release(2, TaskState::Finished);
    let number = shop.roll_back(WITH_DATA).expect("accepted");
    let later = shop.up(Request { interrupts: true, ..definitions(3) });
    assert_eq!(*shop.stage(number), Stage::Superseded(later));
    assert!(!shop.transfer(false), "its transfer has ended with it");
}

/// Agents that have extracted the data of some transfers.
struct Extracted(Vec<u64>);

impl Agents for Extracted {
    fn work(&mut self, _: AgentId, (number, _): (u64, &Transfer), _: Work) -> Progress {
        if self.0.contains(&number) { Progress::Done } else { Progress::Running("reading".into()) }
    }

    fn retire(&mut self, _: AgentId, _: &[Resource], _: bool) -> Progress {
        Progress::Done
    }
}

#[test]
fn the_transfers_of_a_rollback_stop_their_users_only_together() {
    let mut shop = Shop::new();
    shop.release(2, TaskState::Finished);
    let number = shop.roll_back(WITH_DATA).expect("accepted");
    let (mut state, first) =
        (shop.harness.state().clone(), shop.history().releases[&number].extractions[0]);
    let transfer = state.platform.backups.transfers[&first].clone();
    state.platform.backups.transfers.insert(first + 1, transfer);
    let both = Stage::Extracting(vec![first, first + 1]);
    crate::apply(&mut state, Time(0), &Event::release_advanced(&path("a"), number, both));
    let stops = |extracted: Vec<u64>| {
        let world = (&state, crate::Host::view(&shop.harness.host));
        Driver::default().advance(world, &[], &mut Extracted(extracted)).commands.len()
    };
    assert_eq!([stops(vec![first]), stops(vec![first, first + 1])], [0, 2]);
}

#[test]
fn a_rollback_after_an_automatic_one_stays_at_the_last_good_release() {
    let mut shop = Shop::new();
    shop.release(2, TaskState::Finished);
    shop.release(3, TaskState::Failed);
    for expected in [2, 1] {
        shop.roll_back(Choice::default()).expect("accepted");
        shop.harness.run(10, |_| ());
        assert_eq!(fingerprints(&shop.harness, "a/web"), [expected]);
    }
}

#[test]
fn an_unclear_snapshot_is_refused_with_the_choice() {
    let mut shop = Shop::new();
    shop.release(2, TaskState::Failed);
    shop.release(3, TaskState::Finished);
    assert!(
        shop.roll_back(WITH_DATA)
            .is_err_and(|cause| cause.contains("--snapshot-of 2 or --snapshot-of 3"))
    );
    let number = shop.roll_back(Choice::default()).expect("accepted");
    shop.harness.run(10, |_| ());
    assert_eq!(*shop.stage(number), Stage::Succeeded);
    assert!(shop.roll_back(WITH_DATA).is_err_and(|cause| cause.contains("--to")));
    let verification = backups::Command::RecordVerification {
        at: shop.harness.host.world.now,
        expired: (0..10).collect(),
    };
    request(&mut shop.harness, verification).expect("verified");
    shop.roll_back(Choice { to: Some(1), snapshot_of: Some(2), ..WITH_DATA }).expect("accepted");
    while shop.transfer(false) {}
    assert_eq!(shop.code_and_data(), (vec![1], 1));
}

#[test]
fn old_releases_are_pruned_and_a_removed_project_leaves_none() {
    let mut shop = Shop::new();
    shop.harness.checks_snapshots = false;
    assert_eq!(shop.up(definitions(1)), 1, "nothing has changed");
    for version in 2..RELEASES_MAX as u64 + 4 {
        shop.up(Request { interrupts: true, ..definitions(version) });
    }
    assert_eq!(
        (shop.history().releases.len(), shop.history().current().map(|release| release.number)),
        (RELEASES_MAX + 1, Some(1))
    );
    assert_eq!(
        shop.harness.state().platform.sealed().len(),
        RELEASES_MAX + 2,
        "the sources, and the repository's secrets"
    );
    shop.up(Request { takes_snapshot: true, ..definitions(100) });
    assert!(shop.change(Change { deleted_groups: vec![path("a")], ..Change::default() }));
    shop.back_up();
    let state = shop.harness.state();
    assert!(
        state.services.is_empty()
            && state.projects.is_empty()
            && state.platform.projects.sources.is_empty()
    );
}

#[test]
fn generated_sequences_never_pair_code_with_the_data_of_another_release() {
    let mut restored = 0;
    for seed in 0..12_u8 {
        let mut shop = Shop::new();
        shop.harness.checks_snapshots = false;
        for (version, pick) in (2..).zip(*blake3::hash(&[seed]).as_bytes()) {
            match pick % 10 {
                0 if shop.history().active().count() < 4 => {
                    shop.up(Request { takes_snapshot: pick > 64, ..definitions(version) });
                }
                1 | 2 if shop.history().active().count() < 4 => {
                    shop.release(version, TaskState::Finished);
                }
                3 => shop.back_up(),
                4 | 5 => {
                    shop.end_step(if pick > 80 { TaskState::Finished } else { TaskState::Failed });
                }
                6 => shop.harness.restart_scheduler(),
                7 if shop.history().is_settled() => assert!(shop.scale(1 + u32::from(pick % 3))),
                _ => {
                    let Ok(number) = shop.roll_back(WITH_DATA) else { continue };
                    shop.end_step(TaskState::Finished);
                    while shop.transfer(false) {}
                    let (code, data) = shop.code_and_data();
                    assert_eq!(*shop.stage(number), Stage::Succeeded, "seed {seed}");
                    assert!(
                        !code.is_empty() && code.iter().all(|own| *own == data),
                        "seed {seed}: {code:?} runs on {data}"
                    );
                    restored += 1;
                }
            }
        }
    }
    assert!(restored >= 10, "only {restored} rollbacks were accepted");
}
