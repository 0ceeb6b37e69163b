//! Verifications and drills.

use super::*;
use crate::backups::drills;

#[test]
fn a_stalled_verification_blocks_no_backup_and_times_out() {
    let mut site = Site::new();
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
        let mut site = Site::new();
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
fn a_drill_runs_daily_and_sooner_after_a_failure() {
    let mut site = Site::saved();
    for (delay_ms, status, fails) in [
        (drills::FIRST_DELAY_MS, AgentStatus::Done(None), false),
        (drills::INTERVAL_MS, AgentStatus::Failed("corrupt".into()), true),
        (drills::RETRY_MS, AgentStatus::Done(None), false),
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
fn frequent_backups_are_verified_daily() {
    let mut site = Site::new();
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
