//! Decides whether a unit can fail over, and plans its restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{self, Backup, Transfer};
use platform_state::failover::{Failover, Lease, Phase};
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Time};
use task_lease::EXPIRY_MS;

use super::attempts::failures;
use super::obstacles::{check_age, objection, timestamp, usable_backup};
use super::protected::Protected;
use super::successor::choose_successor;
use crate::host::View;
use crate::model::State;
use crate::volumes::matching::newest;
use crate::volumes::restore::may_lack_hosts;
use crate::volumes::transfers::restore_of;
use crate::volumes::units::{Part, Unit};

/// What a failover would use.
#[derive(Clone, Copy, Debug)]
pub struct Readiness<'a> {
    pub backup: &'a Backup,
    pub holder: AgentId,
    pub target: AgentId,
    /// Whether a restore of this failover has failed on every suitable host, and so on the target too.
    pub is_retry: bool,
    /// When the writers stopped, or would stop if their host failed now.
    pub stopped_at: Time,
    /// When the backup is too old, while the host has not failed.
    pub valid_until: Time,
}

/// Describes the result of a failover.
pub fn describe(failover: &Failover) -> String {
    failover.describe(timestamp)
}

/// Returns whether the journal may have trials, absences and failed restores.
pub fn records_details(view: View<'_>) -> bool {
    view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
}

/// Returns the name of an agent's host, or its id once it is removed.
pub fn host_name(view: View<'_>, id: AgentId) -> Arc<str> {
    match view.cluster.agents.get(&id) {
        Some(agent) => agent.description.hostname.clone(),
        None => view.cluster.agent_text(id).into(),
    }
}

/// Returns what a unit would fail over with, or why it would wait. `is_candidate` selects the agents that may take the
/// successor's place.
pub fn readiness<'a>(
    (state, view): (&'a State, View<'_>),
    (units, all): (&[Unit], &[Protected<'_>]),
    own: &Protected<'_>,
    is_candidate: impl Fn(AgentId) -> bool,
) -> Result<Readiness<'a>, String> {
    let max_loss_ms = own.max_loss_ms().ok_or("it is stopped")?;
    if may_lack_hosts(state) || state.platform.backups.is_rehearsal() {
        return Err("the masters were restored; see `mesolith backup confirm-restore`".into());
    }
    objection(state, own.unit).map_or(Ok(()), Err)?;
    let leases: Vec<_> = own.leases(state).collect();
    let first = leases.first().filter(|_| leases.len() == own.writers.len());
    let holder = first.ok_or("its host has no lease yet")?.holder;
    if leases.iter().any(|lease| lease.holder != holder)
        || own.unit.parts.iter().any(|part| part.agent.is_some_and(|agent| agent != holder))
    {
        return Err("its volumes are not all on the host that has its lease".into());
    }
    let agent = view.cluster.agents.get(&holder);
    if agent.is_some_and(|agent| agent.drain.is_some() || view.cluster.is_in_maintenance(holder)) {
        return Err("its host is drained or in maintenance, and so is expected to return".into());
    }
    let choose = |is_candidate: &dyn Fn(AgentId) -> bool| {
        let chosen = choose_successor((state, view), (units, all), (own, holder), is_candidate);
        chosen.map_err(|cause| format!("it has no successor: {cause}"))
    };
    for lease in &leases {
        if lease.successor.is_none() {
            return choose(&|_| true).and(Err("no agent has agreed to be its successor".into()));
        }
        if matches!(lease.phase, Phase::Offered | Phase::Revoked { was_held: false }) {
            return Err("its host has not confirmed its lease".into());
        }
    }
    let failed = failures(state, own);
    let (target, is_retry) = choose_host(view, (&leases, &failed), &is_candidate, &choose)?;

    let backup = usable_backup(state, own.unit)?;
    let stops = leases.iter().map(|lease| match lease.phase {
        Phase::Expired { at } => at,
        Phase::Revoked { .. } => view.now,
        Phase::Offered | Phase::Held => view.now.after_ms(EXPIRY_MS),
    });
    let stopped_at = stops.max().unwrap_or(view.now);
    check_age(backup, stopped_at, max_loss_ms)?;
    let valid_until = backup.at.after_ms(max_loss_ms.saturating_sub(EXPIRY_MS));
    Ok(Readiness { backup, holder, target, is_retry, stopped_at, valid_until })
}

/// Chooses among the hosts with the fewest failed restores: a successor that has not failed its trial, else another host,
/// else any successor. Returns also whether that host has failed before.
fn choose_host(
    view: View<'_>,
    (leases, failed): (&[&Lease], &BTreeMap<Arc<str>, u32>),
    is_candidate: &dyn Fn(AgentId) -> bool,
    choose: &impl Fn(&dyn Fn(AgentId) -> bool) -> Result<AgentId, String>,
) -> Result<(AgentId, bool), String> {
    let leases_of = |id: AgentId| leases.iter().filter(move |lease| lease.successor == Some(id));
    let rejection = |lease: &&Lease| lease.preparation.as_ref()?.error.clone();
    let has_failed_trial =
        |lease: &&Lease| lease.trial.as_ref().is_some_and(|it| it.error.is_some());
    let mut cause = String::new();
    for limit in failed.values().copied().chain([0]).collect::<BTreeSet<u32>>() {
        let is_usable = |id: AgentId| {
            is_candidate(id)
                && failed.get(&host_name(view, id)).is_none_or(|count| *count <= limit)
                && leases_of(id).find_map(rejection).is_none()
        };
        let is_sound = |id: AgentId| is_usable(id) && !leases_of(id).any(has_failed_trial);
        let is_successor = |id: AgentId| leases_of(id).next().is_some() && is_sound(id);
        match choose(&is_successor).or_else(|_| choose(&is_sound)).or_else(|_| choose(&is_usable)) {
            Ok(target) => return Ok((target, limit > 0)),
            Err(error) => cause = error,
        }
    }
    let error = leases.iter().find_map(rejection);
    Err(error.map_or(cause, |error| format!("its successor cannot start it: {error}")))
}

/// Plans the restore of a unit that is ready.
pub fn plan(
    (state, view): (&State, View<'_>),
    units: &[Unit],
    own: &Protected<'_>,
    Readiness { backup, holder, target, stopped_at, .. }: Readiness<'_>,
) -> Option<(Transfer, Failover)> {
    let parts: Vec<&Part> = own.unit.parts.iter().collect();
    let (_, pairs) = newest(units, &parts, &[backup]).pop()?;
    let services: BTreeSet<&str> =
        own.writers.values().map(|service| service.id.as_str()).collect();
    let failover = Failover {
        services: services.into_iter().map(Into::into).collect(),
        reservations: parts.iter().map(|part| part.labels.to_vec()).collect(),
        former: holder,
        former_host: host_name(view, holder),
        target_host: host_name(view, target),
        saved_at: backup.at,
        stopped_at,
        completed_at: None,
        failures: if records_details(view) { failures(state, own) } else { BTreeMap::new() },
    };
    Some((restore_of(backup, pairs, backups::Phase::Copying(target)), failover))
}
