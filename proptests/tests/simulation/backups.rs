//! Backups, restores and expiry continue through failovers and a repository that fails and stalls.

use proptests::plan::BackupChange;
use proptests::{Action, Definition, Kind, Plan, ServiceChange, Shape, Step, run};

fn backups(change: BackupChange) -> Action {
    Action::ChangeBackups { change }
}

/// Runs some steps on a database with backups, and returns the trace.
fn trace(steps: &[(u64, Action)]) -> String {
    let change = ServiceChange::Deploy(Definition::of(Kind::Stateful, 1));
    let first = [
        (4_000, Action::ChangeService { pick: 0, change }),
        (4_000, backups(BackupChange::Enable { location: 0 })),
    ];
    let steps =
        first.iter().chain(steps).map(|&(after_ms, action)| Step { after_ms, action }).collect();
    let plan =
        Plan { seed: 1, shape: Shape { masters: 1, agents: 1, schedulers: 1, tasks: 0 }, steps };
    let outcome = run(&plan, None, true);
    assert_eq!(outcome.violation, None);
    outcome.trace.join("\n")
}

#[test]
fn backups_are_restored_and_expire_through_faults() {
    let trace = trace(&[
        (6_000, backups(BackupChange::Stall { seconds: 5 })),
        (0, backups(BackupChange::Restore)),
        (2_000, Action::CrashMasters { down_ms: 50 }),
        (15_000, backups(BackupChange::Fail { seconds: 5 })),
        (0, backups(BackupChange::Request)),
        (10_000, backups(BackupChange::Request)),
        (50_000, Action::CrashMasters { down_ms: 50 }),
        (50_000, backups(BackupChange::Request)),
    ]);
    for event in ["TransferAdvanced", "BackupFailed", "BackupsExpired", "BackupsDeleted"] {
        assert!(trace.contains(event), "no {event}");
    }
}

#[test]
fn a_verification_that_never_ends_blocks_no_backup() {
    let trace = trace(&[
        (0, backups(BackupChange::HangVerification)),
        (10_000, backups(BackupChange::Request)),
    ]);
    assert!(trace.matches("BackupTaken").count() >= 6 && !trace.contains("BackupsVerified"));
}

#[test]
fn a_verification_that_hangs_after_a_success_becomes_overdue() {
    let trace = trace(&[
        (10_000, backups(BackupChange::HangVerification)),
        (125_000, backups(BackupChange::Request)),
    ]);
    assert!(
        trace
            .lines()
            .any(|line| line.contains("ConditionOpened") && line.contains("(verification)"))
    );
}

#[test]
fn a_copied_repository_restores_and_a_deleted_snapshot_leaves_the_catalog() {
    let trace = trace(&[
        (10_000, backups(BackupChange::Copy { location: 1 })),
        (1_000, backups(BackupChange::Restore)),
        (10_000, backups(BackupChange::RemoveSnapshot { pick: 0 })),
        (0, backups(BackupChange::Request)),
    ]);
    for expected in ["located: [(1, ", "phase: Done(", "missing: [(1, true)]"] {
        assert!(trace.contains(expected), "no {expected}");
    }
}

#[test]
fn a_cluster_stops_writing_after_a_takeover_and_takes_its_repository_back() {
    let trace = trace(&[
        (10_000, backups(BackupChange::Usurp)),
        (0, backups(BackupChange::Request)),
        (10_000, backups(BackupChange::Request)),
    ]);
    let (_, after) = trace.split_once("RepositoryLost").expect("it notices the takeover");
    let (displaced, _) =
        after.split_once("RepositoryClaimed").expect("it takes the repository back");
    assert!(
        displaced.contains("BackupFailed") && !displaced.contains("BackupTaken"),
        "{displaced}"
    );
}
