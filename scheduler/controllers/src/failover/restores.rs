//! Starts the restore of a unit whose leases have expired, and records when its successor has taken over.

use std::sync::Arc;

use platform_state::backups;
use platform_state::failover::{Command, Phase};
use scheduler_core::services;
use scheduler_core::volumes::failover::{Protected, plan, records_details};
use scheduler_core::volumes::restore::may_have_changed;

use super::context::Context;

/// The minimum time between the starts of two restores of a unit, unless the second goes to a host that has not failed.
const RETRY_MS: u64 = 60_000;

pub(super) fn advance(context: &mut Context<'_, '_>, own: &Protected<'_>) -> Option<()> {
    let (state, view) = (context.round.state, context.round.view);
    let is_fenced = own.leases(state).all(|lease| {
        matches!(lease.phase, Phase::Expired { .. })
            && !may_have_changed(state, lease.at)
            && !context.is_active(lease.holder)
    });
    is_fenced.then_some(())?;
    let ready = context.readiness(own)?;
    let mut transfers = state.platform.backups.transfers.values();
    let is_busy = transfers.any(|transfer| {
        // Below feature level 8, a record counts no earlier failures, so two hosts would take turns without a pause.
        let may_follow = matches!(transfer.phase, backups::Phase::Failed(_))
            && !ready.is_retry
            && records_details(view);
        let is_recent = view.now.since_ms(transfer.at) < RETRY_MS
            && matches!(transfer.source, backups::Source::Backup { .. })
            && own.leases(state).all(|lease| lease.at < transfer.at);
        (transfer.phase.is_active() || is_recent && !may_follow) && own.is_in(transfer)
    });
    (!is_busy).then_some(())?;
    let (transfer, failover) = plan((state, view), &context.reports.units, own, ready)?;
    let leases = own.writers.keys().cloned().collect();
    let commands: [platform_state::Command; 2] = [
        backups::Command::StartTransfers { transfers: vec![transfer] }.into(),
        Command::StartFailover { leases, failover: Arc::new(failover) }.into(),
    ];
    context.round.commit_together(commands.map(services::Command::Platform));
    Some(())
}

pub(super) fn complete(context: &mut Context<'_, '_>) {
    let platform = &context.round.state.platform;
    for (number, failover) in &platform.failover.failovers {
        let phase = platform.backups.transfers.get(number).map(|transfer| &transfer.phase);
        if failover.completed_at.is_none() && matches!(phase, Some(backups::Phase::Done(_))) {
            context.round.commit(Command::CompleteFailover { transfer: *number });
        }
    }
}
