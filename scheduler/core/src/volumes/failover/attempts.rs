//! Counts the restores of a failover that have failed, so that the next one goes to another host.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Phase, Source, Transfer};
use platform_state::failover::Failover;

use super::protected::Protected;
use crate::model::State;

/// How long a restore may show no progress. Extracting one large file shows none, so the limit grows with the size.
const STALL_MS: u64 = 60_000;
const SLOW_BYTES_PER_MS: u64 = 20_000;
/// The limit doubles with each failure on the same host, so that slow storage does not fail every attempt.
const DOUBLINGS_MAX: u32 = 8;

/// Returns the latest restore since the leases of a unit were assigned, with its record.
pub(super) fn latest_attempt<'a>(
    state: &'a State,
    own: &Protected<'_>,
) -> Option<(&'a Transfer, &'a Failover)> {
    state.platform.failover.failovers.iter().rev().find_map(|(number, failover)| {
        let transfer = state.platform.backups.transfers.get(number)?;
        let is_own = own.is_in(transfer) && own.leases(state).all(|lease| lease.at < transfer.at);
        is_own.then_some((&**transfer, &**failover))
    })
}

/// Counts the failed restores of a unit's current failover, by the names of their targets.
pub(super) fn failures(state: &State, own: &Protected<'_>) -> BTreeMap<Arc<str>, u32> {
    let Some((transfer, failover)) = latest_attempt(state, own) else { return BTreeMap::new() };
    let mut failures = failover.failures.clone();
    if matches!(transfer.phase, Phase::Failed(_)) {
        *failures.entry(failover.target_host.clone()).or_default() += 1;
    }
    failures
}

/// Returns how long the transfer with this number may show no progress, if it is a failover.
pub fn stall_limit_ms(state: &State, number: u64) -> Option<u64> {
    let failover = state.platform.failover.failovers.get(&number)?;
    let Source::Backup { bytes, .. } = state.platform.backups.transfers.get(&number)?.source else {
        return None;
    };
    let failures = failover.failures.get(&failover.target_host).copied().unwrap_or(0);
    Some((STALL_MS + bytes / SLOW_BYTES_PER_MS) << failures.min(DOUBLINGS_MAX))
}
