//! Keeps a successor for each lease that responds, can start its service, and can restore its unit.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::failover::Lease;
use scheduler_core::volumes::failover::{Protected, choose_successor, impossibility};
use statemachine::AgentId;
use task_lease::Status;

use super::context::Context;

/// How long a successor may be unsuitable, so that its agent can restart.
const GRACE_MS: u64 = 10_000;
/// How long an agent is not chosen again after it has not responded, and after it has rejected the service or failed its trial.
const SILENT_MS: u64 = 60_000;
const REJECTED_MS: u64 = 600_000;

/// The former successors of each lease, with the uptime until which they are avoided.
#[derive(Debug, Default)]
pub(super) struct Avoided(BTreeMap<(Arc<str>, AgentId), u64>);

impl Avoided {
    pub(super) fn expire(&mut self, uptime_ms: u64) {
        self.0.retain(|_, until_ms| uptime_ms < *until_ms);
    }

    fn has(&self, own: &Protected<'_>, agent: AgentId) -> bool {
        own.writers.keys().any(|name| self.0.contains_key(&(name.clone(), agent)))
    }
}

/// Returns `None` also if no failover could follow, so that the lease then stops no writer.
fn among(
    context: &Context<'_, '_>,
    own: &Protected<'_>,
    holder: AgentId,
    is_candidate: impl Fn(AgentId) -> bool,
) -> Option<AgentId> {
    let (states, units) = ((context.round.state, context.round.view), &*context.reports.units);
    impossibility(states, own, holder).is_none().then_some(())?;
    let is_candidate = |agent| context.responds(agent) && is_candidate(agent);
    choose_successor(states, (units, context.all), (own, holder), is_candidate).ok()
}

/// Chooses a successor, preferably one that a lease of the unit already has.
pub(super) fn choose(
    context: &Context<'_, '_>,
    avoided: &Avoided,
    own: &Protected<'_>,
    holder: AgentId,
) -> Option<AgentId> {
    let known: Vec<_> =
        own.leases(context.round.state).filter_map(|lease| lease.successor).collect();
    let is_allowed = |agent| !avoided.has(own, agent);
    among(context, own, holder, |agent| is_allowed(agent) && known.contains(&agent))
        .or_else(|| among(context, own, holder, is_allowed))
}

/// Returns the successor that a lease should have. One that still renews it stays, unless another is better.
pub(super) fn review(
    context: &mut Context<'_, '_>,
    avoided: &mut Avoided,
    (own, name): (&Protected<'_>, &Arc<str>),
    lease: &Lease,
) -> Option<AgentId> {
    let Some(current) = lease.successor else { return choose(context, avoided, own, lease.holder) };
    let is_renewing = context.is_active(current)
        && matches!(context.status(current, name), Some(Status::Guaranteeing { epoch, .. }) if epoch == lease.epoch);
    let has_rejected = lease.preparation.as_ref().is_some_and(|verdict| verdict.error.is_some())
        || lease.trial.as_ref().is_some_and(|trial| trial.error.is_some());
    let is_suitable = is_renewing
        && !has_rejected
        && among(context, own, lease.holder, |agent| agent == current).is_some();
    let key = format!("{name} {} unsuitable", lease.epoch);
    if is_suitable || !context.round.has_lasted(key, GRACE_MS) {
        return Some(current);
    }
    if !is_renewing || has_rejected {
        let pause_ms = if is_renewing { REJECTED_MS } else { SILENT_MS };
        avoided.0.insert((name.clone(), current), context.round.uptime_ms + pause_ms);
    }
    let is_other = |agent| agent != current && !avoided.has(own, agent);
    let is_possible =
        || impossibility((context.round.state, context.round.view), own, lease.holder).is_none();
    among(context, own, lease.holder, is_other)
        .or_else(|| (is_renewing && is_possible()).then_some(current))
}
