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
        storage: Storage::default(),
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
            details: Details::default(),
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
        let backup = Arc::new(Backup {
            at: Time(at),
            snapshot,
            bytes: 1,
            content,
            details: Details::default(),
        });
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
        let backup = Arc::new(Backup {
            at: Time(0),
            snapshot: host.into(),
            bytes: 1,
            content,
            details: Details::default(),
        });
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

fn saved(id: &str, at: u64) -> Backup {
    let (content, details) = (
        Content::Volumes(vec![volume("db")]),
        Details { is_scheduled: true, ..Details::default() },
    );
    Backup { at: Time(at), snapshot: id.into(), bytes: 1, content, details }
}

fn record(state: &mut crate::State, backup: Backup) {
    run(state, backup.at.0, &Command::RecordBackup { backup: Arc::new(backup) }).expect("recorded");
}

fn listed(state: &crate::State) -> Vec<&str> {
    state.backups.catalog.values().map(|backup| &*backup.snapshot).collect()
}

/// Chooses a repository with some content, an hour after the epoch.
fn attach(
    state: &mut crate::State,
    repository: &str,
    listing: Listing,
    takes_over: bool,
) -> Result<(), Rejection> {
    let policy = Policy {
        repository: repository.into(),
        ..Policy::clone(state.backups.policy.as_ref().expect("a policy"))
    };
    let comparison = Comparison {
        listing: Arc::new(listing),
        through: u64::MAX,
        adopts_before: Time(HOUR),
        restored_at: None,
    };
    run(
        state,
        HOUR,
        &Command::AttachRepository { policy: Arc::new(policy), comparison, takes_over },
    )
}

/// Returns a listing of snapshots, each with its id and its first id.
fn listing(ids: &[(&str, Option<&str>)]) -> Listing {
    let stored = |(id, original): &(&str, Option<&str>)| Stored {
        id: (*id).into(),
        original: original.map(Into::into),
        ..Stored::default()
    };
    Listing { snapshots: ids.iter().map(stored).collect(), owner: Time(0) }
}

#[test]
fn the_catalog_follows_its_snapshots_through_moves_and_copies() {
    let mut state = enabled();
    record(&mut state, saved("a1", 1));
    record(&mut state, saved("b2", 2));
    let first = [("a1ff", None), ("b2ff", None)];
    for (repository, ids, expected) in [
        ("/moved", &first[..], &["a1", "b2"][..]),
        ("/empty", &[], &[]),
        ("/copy", &[("c3", Some("a1ff")), ("d4", Some("b2ff"))], &["c3", "d4"]),
        ("/part-of-the-copy", &[("e5", Some("a1ff"))], &["e5"]),
        ("/r", &first, &["a1ff", "b2ff"]),
    ] {
        attach(&mut state, repository, listing(ids), false).expect(repository);
        assert_eq!(
            (listed(&state).as_slice(), state.backups.loss()),
            (expected, None),
            "{repository}"
        );
    }
}

#[test]
fn a_deleted_snapshot_is_a_loss_until_it_returns_or_is_accepted() {
    let mut state = enabled();
    record(&mut state, saved("a", 1));
    record(&mut state, saved("b", 2));
    let mut compare = |ids: &[(&str, Option<&str>)], through| {
        let comparison =
            Comparison { listing: Arc::new(listing(ids)), through, ..Comparison::default() };
        run(&mut state, 3, &Command::CompareCatalog { comparison }).expect("compared");
        (listed(&state).concat(), state.backups.loss().is_some())
    };
    assert_eq!(
        compare(&[("a", None)], 1),
        ("ab".into(), false),
        "the listing began before the backup ended"
    );
    assert_eq!(compare(&[("a", None)], 2), ("a".into(), true));
    assert_eq!(compare(&[("a", None), ("b", None)], 2), ("ab".into(), false));
    assert_eq!(compare(&[], 2), (String::new(), true));
    attach(&mut state, "/r", listing(&[]), false).expect("accepted");
    assert_eq!(state.backups.loss(), None);
}

#[test]
fn the_catalog_is_rebuilt_in_the_order_of_time_without_the_snapshots_of_another_owner() {
    let mut state = enabled();
    let stored = |id: &str, at, epoch| Stored {
        id: id.into(),
        original: None,
        epoch: Time(epoch),
        backup: Some(saved(id, at)),
    };
    let snapshots = vec![stored("drill", 9, 5), stored("later", 3, 0), stored("earlier", 2, 0)];
    let listing = Listing { snapshots, owner: Time(5) };
    attach(&mut state, "/r", listing.clone(), false).expect_err("the drill owns it");
    for takes_over in [true, false] {
        attach(&mut state, "/r", listing.clone(), takes_over).expect("attached");
        assert_eq!((listed(&state), state.backups.epoch()), (vec!["earlier", "later"], Time(HOUR)));
    }
}

#[test]
fn frequent_scheduled_backups_are_thinned_out_and_use_no_allowance() {
    let mut state = enabled();
    for minute in 0..1440 {
        record(&mut state, saved(&format!("{minute:04}"), minute * 60_000));
    }
    state.backups.check_allowance("/shop", Time(DAY)).expect("none was requested");
    // Those of the last hour, and one of each hour before it.
    assert_eq!(1440 - state.backups.expired(Time(DAY - 1), |_| true).len(), 60 + 23);
    for number in 0..500 {
        record(
            &mut state,
            Backup { details: Details::default(), ..saved(&format!("r{number:03}"), DAY) },
        );
    }
    state.backups.check_allowance("/shop", Time(DAY)).expect_err("the limit");
    assert!(
        state.backups.expired(Time(2 * DAY - 1), |_| true).iter().all(|number| *number <= 1440)
    );
}
