//! Schedules, retention, and the order of a transfer's phases.

use statemachine::resources::{
    Disk, Name, Persistence, Reservation, ReservationKind, Scalar, Value,
};

use super::*;
use crate::Rejection;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

fn run(state: &mut crate::State, now: u64, command: &Command) -> Result<(), Rejection> {
    for event in decide(state, Time(now), command)? {
        state.backups.apply(Time(now), &event);
    }
    Ok(())
}

fn enabled() -> crate::State {
    let secrets = Sealed { key: 1, bytes: vec![1].into() };
    let policy = Policy {
        repository: "/r".into(),
        secrets,
        interval_ms: DAY,
        retention_ms: 3 * DAY,
        is_paused: false,
        is_rehearsal: false,
    };
    let mut state = crate::State::default();
    run(&mut state, 0, &Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false })
        .expect("valid");
    state
}

fn volume(id: &str) -> Volume {
    let reservation = Reservation {
        kind: ReservationKind::Dynamic,
        role: "r".into(),
        principal: None,
        labels: id.to_owned().into(),
    };
    let persistence = Some(Persistence { id: id.into(), principal: None });
    let resource = Resource {
        name: Name::Disk,
        value: Value::Scalar(Scalar(1000)),
        reservations: [reservation].into(),
        disk: Some(Arc::new(Disk { source: None, persistence, volume: Vec::new().into() })),
        provider: None,
        shared: false,
        revocable: false,
    };
    Volume {
        resource,
        owner: "/shop".into(),
        name: id.into(),
        index: None,
        users: vec!["/shop/db".into()],
        host: None,
    }
}

#[test]
fn a_backup_is_due_once_in_each_interval_and_for_each_request() {
    let mut state = enabled();
    let is_due = |state: &crate::State, last: u64, requested: u64, now| {
        state.backups.is_due("v", (Some(Time(last)), Some(Time(requested))), Time(now))
    };
    assert!(
        !is_due(&state, HOUR, 0, DAY - 1)
            && is_due(&state, HOUR, 0, DAY)
            && is_due(&state, HOUR, HOUR + 1, HOUR + 2)
    );
    let failure = Failure { at: Time(DAY), cause: "no space".into() };
    run(&mut state, DAY, &Command::RecordBackupFailure { subjects: vec!["v".into()], failure })
        .expect("recorded");
    assert!(
        !is_due(&state, HOUR, 0, DAY + 1)
            && is_due(&state, HOUR, 0, DAY + RETRY_MS)
            && is_due(&state, HOUR, DAY + 1, DAY + 2)
    );
}

#[test]
fn the_last_backup_of_an_existing_volume_never_expires() {
    let mut state = enabled();
    let taken = [
        ("stuck", 0),
        ("deleted", 0),
        ("db", 1),
        ("db", 8 * DAY),
        ("db", 8 * DAY + 1),
        ("db", 10 * DAY),
        ("db", 10 * DAY + 1),
    ];
    for (id, at) in taken {
        let backup = Backup {
            at: Time(at),
            snapshot: format!("{id}{at}").into(),
            bytes: 1,
            content: Content::Volumes(vec![volume(id)]),
        };
        run(&mut state, at, &Command::RecordBackup { backup: Arc::new(backup) }).expect("recorded");
    }
    assert_eq!(state.backups.expired(Time(10 * DAY + HOUR), |it| it != "deleted"), [4, 3, 2]);
}

#[test]
fn a_journal_clears_only_the_failures_of_earlier_attempts() {
    let mut state = enabled();
    let (subjects, failure) = (vec![CLUSTER.into()], Failure { at: Time(1), cause: "x".into() });
    run(&mut state, 1, &Command::RecordBackupFailure { subjects, failure }).expect("recorded");
    for (at, has_failed) in [(1, true), (2, false)] {
        let (snapshot, content) = (at.to_string().into(), Content::Journal);
        let backup = Arc::new(Backup { at: Time(at), snapshot, bytes: 1, content });
        run(&mut state, at, &Command::RecordBackup { backup }).expect("recorded");
        assert_eq!(state.backups.failures.contains_key(CLUSTER), has_failed);
    }
}

#[test]
fn volumes_of_frameworks_with_one_id_are_tracked_by_host() {
    let mut state = enabled();
    let on = |host: &str| Volume { owner: "".into(), host: Some(host.into()), ..volume("data") };
    let (subjects, failure) =
        (vec![on("b").key().into()], Failure { at: Time(0), cause: "x".into() });
    for host in ["b", "a"] {
        let content = Content::Volumes(vec![on(host)]);
        let backup = Arc::new(Backup { at: Time(0), snapshot: host.into(), bytes: 1, content });
        run(&mut state, 0, &Command::RecordBackup { backup }).expect("recorded");
        if host == "b" {
            let (subjects, failure) = (subjects.clone(), failure.clone());
            run(&mut state, 0, &Command::RecordBackupFailure { subjects, failure })
                .expect("recorded");
        }
    }
    assert!(state.backups.failures.contains_key("r:data@b"));
    assert_eq!(state.backups.expired(Time(10 * DAY), |_| true), [0_u64; 0]);
}

#[test]
fn a_transfer_keeps_its_target_and_shares_no_volume() {
    let (mut state, target) = (enabled(), AgentId(1));
    let (source, volumes) = (Source::Agent(AgentId(0)), vec![(volume("db"), "db".into())]);
    let start = Command::StartTransfers {
        transfers: vec![Transfer { at: Time(0), source, volumes, phase: Phase::Copying(target) }],
    };
    run(&mut state, 0, &start).expect("started");
    run(&mut state, 0, &start).expect_err("in use");
    for (phase, is_valid, is_held) in [
        (Phase::Installing(target), false, false),
        (Phase::Stopping(AgentId(2)), false, false),
        (Phase::Stopping(target), true, true),
        (Phase::Installing(target), true, true),
        (Phase::Waiting, false, true),
        (Phase::Done(target), true, false),
        (Phase::Failed("late".into()), false, false),
    ] {
        let result =
            run(&mut state, 0, &Command::AdvanceTransfer { number: 1, phase: phase.clone() });
        assert_eq!((result.is_ok(), state.backups.holds(b"db")), (is_valid, is_held), "{phase:?}");
    }
}
