//! The expiry and deletion of backups.

use super::*;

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
    let mut site = Site::new();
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
fn a_stalled_deletion_gives_way_to_backups() {
    let mut site = Site::deleting();
    site.rig.pass_ms(MINUTE_MS);
    assert_eq!(site.agent_order(), None);
    site.rig.pass_ms(maintenance::LOCK_MAX_MS);
    assert!(site.agent_order().is_some() && site.rig.orders.is_empty());
    assert!(site.state().failures.contains_key(DELETION));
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
    let mut site = Site::new();
    let storage = Storage { deletion: Deletion::External, format: 2, is_append_only: true };
    let policy = Arc::new(Policy { storage, ..Policy::clone(&policy("/a")) });
    site.rig.request(Command::ConfigureBackups { policy, is_copy: false });
    for _ in 0..3 {
        site.rig.pass_ms(MINUTE_MS);
        site.work(is_deletion);
    }
    assert_eq!(
        (site.state().catalog.len(), site.state().expired.len(), site.rig.orders.len()),
        (3, 0, 0)
    );
}
