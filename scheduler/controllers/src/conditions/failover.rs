//! Finds the services that would wait for a lost host despite `failover`, and those that have lost writes in a failover.

use platform_state::backups;
use platform_state::conditions::Code;
use platform_state::failover::Failover;
use scheduler_core::volumes::failover::{
    Protection, describe, is_requested, protected, protection,
};
use scheduler_core::volumes::units::units;
use scheduler_core::{State, View};

use super::findings::Findings;

/// How long a failover is shown.
const NOTICE_MS: u64 = 86_400_000;

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    // The end of a long cause is truncated, so the newest comes first.
    for (number, failover) in state.platform.failover.failovers.iter().rev() {
        let Some(at) = failover.completed_at else { continue };
        if is_undone(state, *number, failover) {
            continue;
        }
        let exists = |id: &&str| id.parse().is_ok_and(|id| state.service(&id).is_some());
        for id in failover.services.iter().map(|id| &**id).filter(exists) {
            if !findings.has_passed(at.after_ms(NOTICE_MS), view.now) {
                findings.add(Code::FAILED_OVER.of(id, &describe(failover)).owned_by(id));
            }
        }
    }
    if !state.services.values().any(|service| is_requested(service)) {
        return;
    }
    let units = units(state, view.cluster);
    let all = protected(state, &units);
    for own in &all {
        match protection((state, view), (&units, &all), own) {
            Protection::Ready(ready) => {
                findings.has_passed(ready.valid_until.after_ms(1), view.now);
            }
            Protection::Blocked(cause) => {
                for id in own.services().map(|service| service.id.as_str()) {
                    findings.add(Code::FAILOVER_BLOCKED.of(id, &cause).owned_by(id));
                }
            }
            Protection::Transferring | Protection::Stopped => {}
        }
    }
}

/// Returns whether the copy that the failover with this number has left behind is back in the place of its volumes.
fn is_undone(state: &State, number: u64, failover: &Failover) -> bool {
    state.platform.backups.transfers.range(number..).any(|(_, later)| {
        matches!(later.source, backups::Source::Kept { at } if at >= failover.stopped_at)
            && later.phase == backups::Phase::Done(failover.former)
            && failover.reservations.iter().any(|labels| later.includes(labels))
    })
}
