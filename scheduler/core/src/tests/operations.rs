//! Drains and requested backups, as the leader carries them out.

use std::sync::Arc;

use platform_state::backups::{self, Content, Phase};
use statemachine::AgentId;
use statemachine::agent::{Deactivate, Reactivate};
use statemachine::cluster::FeatureLevel;

use super::stateful::database;
use super::transfers::{add_host, request, unit};
use super::with_needs;
use crate::Host;
use crate::model::operations::{
    Backup, Drain, DrainOptions, ENDED_OPERATIONS_MAX, Effect, Id, Plan, Submission, Verdict, Work,
};
use crate::model::{Constraint, Field, Operator, Reply, Scale};
use crate::operations::{Wait, admit, waits};
use crate::services::{Command, Rejection};
use crate::testing::{Harness, path, spec};

const FIRST: AgentId = AgentId(0);

pub(super) fn drain(agent: AgentId, stops_services: bool) -> Submission {
    let options = DrainOptions { stops_services, ..DrainOptions::default() };
    Submission { work: Work::Drain(Drain::new(agent, options)), digest: None }
}

pub(super) fn plan(harness: &Harness, submission: &Submission) -> Result<Plan, Rejection> {
    Ok(admit(harness.state(), harness.host.view(), submission)?.plan)
}

pub(super) fn submit(harness: &mut Harness, submission: Submission) -> Result<u64, Rejection> {
    match harness.request(&Command::StartOperation(Box::new(submission)))? {
        Reply::Operation(number) => Ok(number),
        other => panic!("no operation has started: {other:?}"),
    }
}

pub(super) fn verdict(harness: &Harness, number: u64) -> Option<Verdict> {
    harness.state().operations.get(number).expect("it is retained").verdict.clone()
}

pub(super) fn waits_of(harness: &Harness, number: u64) -> Vec<Wait> {
    waits(harness.state(), harness.host.view(), &harness.state().operations.running[&number])
}

/// Takes each transfer to its next phase, as the controller does once the agents have copied the data.
pub(super) fn advance_transfers(harness: &mut Harness) {
    let active = harness.state().platform.backups.active();
    for (number, phase) in active.map(|(number, it)| (number, it.phase.clone())).collect::<Vec<_>>()
    {
        let phase = match phase {
            Phase::Copying(target) => Phase::Stopping(target),
            Phase::Stopping(target) => Phase::Installing(target),
            Phase::Installing(target) => Phase::Done(target),
            _ => continue,
        };
        // It is rejected while the users of the volumes are stopping.
        let _ = request(harness, backups::Command::AdvanceTransfer { number, phase });
    }
}

pub(super) fn run(harness: &mut Harness, seconds: u64) {
    for _ in 0..seconds {
        advance_transfers(harness);
        harness.run(1, |_| ());
    }
}

/// Returns a cluster whose first host runs a database and a web server.
pub(super) fn site(other_hosts: usize) -> Harness {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "node-0");
    harness.deploy("a/db", database(1, 100), Scale::Count(1));
    harness.deploy("a/web", spec(1), Scale::Count(1));
    harness.run(3, |_| ());
    (1..=other_hosts).for_each(|number| add_host(&mut harness, &format!("node-{number}")));
    harness
}

#[test]
fn the_only_host_is_drained_only_if_its_services_may_stop() {
    let mut harness = site(0);
    let before = harness.backup();
    let cause = submit(&mut harness, drain(FIRST, false)).expect_err("nothing fits").to_string();
    assert!(cause.contains("/a/web cannot run on another host"), "{cause}");
    assert!(cause.contains("no other active") && cause.contains("--stop-services"), "{cause}");
    assert_eq!(harness.backup(), before);

    let effects = plan(&harness, &drain(FIRST, true)).expect("a plan").effects;
    assert_eq!(effects[..2], [Effect::Offline(path("a/db")), Effect::Offline(path("a/web"))]);
    let number = submit(&mut harness, drain(FIRST, true)).expect("admitted");
    run(&mut harness, 10);
    assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
    harness.call(Reactivate { agent: FIRST });
    run(&mut harness, 3);
    assert_eq!((harness.serving("a/db"), harness.serving("a/web")), (1, 1));
}

#[test]
fn a_drain_moves_the_volumes_first_and_says_what_it_waits_for() {
    let mut harness = site(1);
    let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
    assert_eq!(submit(&mut harness, drain(FIRST, false)), Ok(number), "a repetition joins it");
    assert!(matches!(waits_of(&harness, number)[..], [Wait::Transfer { phase: "copying", .. }]));
    assert!(harness.cluster().agents[&FIRST].is_active());
    for _ in 0..20 {
        advance_transfers(&mut harness);
        harness.run(1, |it| assert!(it.serving("a/web") >= 1));
    }
    assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
    assert_eq!((unit(&harness).agent(), harness.serving("a/db")), (Some(AgentId(1)), 1));
}

#[test]
fn a_service_that_may_lose_an_instance_does_not_reject_a_drain() {
    for (minimum_healthy_ppm, expected) in [(500_000, true), (1_000_000, false)] {
        let mut harness = Harness::new(&[super::AGENT; 2]);
        let unique = Constraint { field: Field::Hostname, operator: Operator::MaxPer(1) };
        let mut web = with_needs(spec(1), |needs| needs.constraints = vec![unique]);
        web.update.minimum_healthy_ppm = minimum_healthy_ppm;
        harness.deploy("web", web, Scale::Count(2));
        harness.run(3, |_| ());
        let effects = plan(&harness, &drain(FIRST, false)).ok().map(|plan| plan.effects);
        assert_eq!(effects, expected.then(|| vec![Effect::Reduced(path("web"))]));
        let number = submit(&mut harness, drain(FIRST, !expected)).expect("admitted");
        harness.run(30, |it| assert!(it.serving("web") >= 1));
        assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
    }
}

#[test]
fn a_cancellation_undoes_the_stage_that_a_drain_has_reached() {
    let mut harness = site(1);
    let cancel = |number| Command::CancelOperation(Id::Number(number));
    let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
    harness.request(&cancel(number)).expect("cancelled");
    assert!(harness.request(&cancel(number)).is_err());
    run(&mut harness, 5);
    assert_eq!((unit(&harness).agent(), harness.serving("a/db")), (Some(FIRST), 1));

    let number = submit(&mut harness, drain(FIRST, true)).expect("admitted");
    harness.call(Reactivate { agent: FIRST });
    assert!(matches!(verdict(&harness, number), Some(Verdict::Cancelled(_))));
    run(&mut harness, 10);

    harness.call(Deactivate { agent: FIRST });
    let number = submit(&mut harness, drain(FIRST, true)).expect("admitted");
    harness.request(&cancel(number)).expect("cancelled");
    let agent = &harness.cluster().agents[&FIRST];
    assert!(agent.deactivated && agent.drain.is_none());
}

#[test]
fn the_cancellation_of_a_drain_ends_the_move_of_one_that_it_has_superseded() {
    let mut harness = site(1);
    submit(&mut harness, drain(FIRST, false)).expect("admitted");
    let options = DrainOptions { leaves_no_volume: true, ..DrainOptions::default() };
    let second = Submission { work: Work::Drain(Drain::new(FIRST, options)), digest: None };
    let number = submit(&mut harness, second).expect("admitted");
    harness.request(&Command::CancelOperation(Id::Number(number))).expect("cancelled");
    run(&mut harness, 10);
    assert_eq!((unit(&harness).agent(), harness.serving("a/db")), (Some(FIRST), 1));
}

#[test]
fn a_drain_does_nothing_that_its_plan_has_not_announced() {
    let mut harness = site(0);
    let digest = Some(plan(&harness, &drain(FIRST, true)).expect("a plan").digest().into());
    harness.deploy("b/web", spec(1), Scale::Count(1));
    harness.run(3, |_| ());
    let rejection = submit(&mut harness, Submission { digest, ..drain(FIRST, true) });
    assert!(matches!(rejection, Err(Rejection::Changed(_))), "{rejection:?}");

    add_host(&mut harness, "node-1");
    let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
    harness.call(Deactivate { agent: AgentId(1) });
    harness.deploy("b/db", database(1, 100), Scale::Count(1));
    harness.run(3, |_| ());
    harness.call(Reactivate { agent: AgentId(1) });
    run(&mut harness, 20);
    let cause = verdict(&harness, number).and_then(|it| it.cause()).unwrap_or_default();
    assert!(cause.contains("did not say that /b/db stops"), "{cause}");
    assert!(harness.cluster().agents[&FIRST].is_active() && harness.serving("b/db") == 1);
}

#[test]
fn restored_masters_cancel_an_operation() {
    let mut harness = site(1);
    let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
    let backup = harness.backup();
    harness.restore(&backup, true);
    assert!(matches!(verdict(&harness, number), Some(Verdict::Cancelled(_))));
}

#[test]
fn operations_need_their_feature_level_and_are_pruned() {
    let mut harness = Harness::at_level(FeatureLevel::MINIMUM, &[super::AGENT]);
    let cause = submit(&mut harness, drain(FIRST, false)).expect_err("too early").to_string();
    assert!(cause.contains("0.5.0"), "{cause}");

    let mut harness = Harness::new(&[super::AGENT]);
    // The snapshot of a scheduler without workloads must have it too.
    submit(&mut harness, drain(FIRST, false)).expect("admitted");
    harness.checks_snapshots = false;
    for _ in 0..ENDED_OPERATIONS_MAX {
        submit(&mut harness, drain(FIRST, false)).expect("admitted");
    }
    let operations = &harness.state().operations;
    assert!(operations.get(1).is_none() && operations.get(2).is_some());
}

fn enable_backups(harness: &mut Harness) {
    let policy = backups::Policy {
        repository: "/r".into(),
        secrets: platform_state::Sealed { key: 1, bytes: "sealed".into() },
        interval_ms: 60_000,
        retention_ms: 86_400_000,
        is_paused: false,
        is_rehearsal: false,
        storage: platform_state::backups::Storage::default(),
    };
    let configure = backups::Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false };
    request(harness, configure).expect("enabled");
}

fn record(harness: &mut Harness, content: Content) {
    harness.pass_ms(10);
    let at = harness.host.world.now;
    let (snapshot, details) = (format!("s{}", at.0).into(), backups::Details::default());
    let backup = Arc::new(backups::Backup { at, snapshot, bytes: 1, content, details });
    request(harness, backups::Command::RecordBackup { backup }).expect("recorded");
}

#[test]
fn a_backup_succeeds_once_a_restore_would_find_it() {
    let mut harness = site(0);
    let backup =
        |path: &str| Submission { work: Work::Backup(Backup::new(path.into())), digest: None };
    assert!(submit(&mut harness, backup("/a")).is_err(), "backups are off");
    enable_backups(&mut harness);
    assert!(submit(&mut harness, backup("/a/web")).is_err(), "it has no volume");
    let volumes = Content::Volumes(unit(&harness).protected(FIRST));
    record(&mut harness, volumes.clone());
    harness.pass_ms(10);

    for path in ["/a", ""] {
        let number = submit(&mut harness, backup(path)).expect("admitted");
        assert!(matches!(waits_of(&harness, number)[0], Wait::Backup { .. }));
        record(&mut harness, volumes.clone());
        harness.restart_scheduler();
        assert_eq!(waits_of(&harness, number), [Wait::ClusterBackup]);
        record(&mut harness, Content::Journal);
        assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
        harness.pass_ms(10);
    }

    let (first, second) = (submit(&mut harness, backup("/a")), submit(&mut harness, backup("")));
    let (first, second) = (first.expect("admitted"), second.expect("admitted"));
    harness.request(&Command::CancelOperation(Id::Number(first))).expect("cancelled");
    record(&mut harness, Content::Journal);
    let cause = verdict(&harness, second).and_then(|it| it.cause()).unwrap_or_default();
    assert!(cause.ends_with("it was cancelled"), "{cause}");
}
