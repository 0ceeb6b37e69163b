//! Finds the services that would wait for a lost host despite `failover`, and those that have lost writes in a failover.

use platform_state::backups;
use platform_state::conditions::Code;
use platform_state::failover::{Failover, Phase};
use scheduler_core::volumes::failover::{Protected, describe, is_requested, protected, readiness};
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
    // A running move or restore counts against the capacity of its target, and reports its own progress.
    let is_resting =
        |own: &&Protected<'_>| !state.platform.backups.running().any(|it| own.is_in(it));
    for own in all.iter().filter(|own| own.max_loss_ms().is_some()).filter(is_resting) {
        let cause = match readiness((state, view), (&units, &all), own, |_| true) {
            Ok(ready) => {
                findings.has_passed(ready.valid_until.after_ms(1), view.now);
                stall(state, view, own)
            }
            Err(cause) => Some(cause),
        };
        for (id, cause) in own.services().filter_map(|it| Some((it.id.as_str(), cause.as_ref()?))) {
            findings.add(Code::FAILOVER_BLOCKED.of(id, cause).owned_by(id));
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

/// Returns what a unit that is ready to fail over still waits for.
fn stall(state: &State, view: View<'_>, own: &Protected<'_>) -> Option<String> {
    let lease = own.leases(state).next()?;
    if let Phase::Expired { at } = lease.phase {
        let mut transfers = state.platform.backups.transfers.values().rev();
        let latest = transfers.find(|transfer| transfer.at >= at && own.is_in(transfer))?;
        let backups::Phase::Failed(cause) = &latest.phase else { return None };
        return Some(format!("its restore has failed, and is tried again: {cause}"));
    }
    let successor = view.cluster.agents.get(&lease.successor?);
    let is_absent = successor.is_none_or(|agent| !agent.is_reachable());
    is_absent.then(|| "its successor is not connected, and may still renew its lease".into())
}
