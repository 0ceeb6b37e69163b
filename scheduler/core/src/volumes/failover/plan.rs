//! Decides whether a unit can fail over, and plans its restore.

use std::collections::BTreeSet;

use platform_state::backups::{self, Backup, Transfer};
use platform_state::failover::{Failover, Phase};
use statemachine::{AgentId, Time};
use task_lease::EXPIRY_MS;

use super::backup::{latest, newer_release};
use super::protected::{Protected, is_leased, is_requested};
use super::successor::choose_successor;
use crate::host::View;
use crate::model::{Service, State, Workload};
use crate::volumes::matching::newest;
use crate::volumes::transfers::restore_of;
use crate::volumes::units::{Part, Unit};
use crate::volumes::users::reservations;

/// What a failover would use.
#[derive(Clone, Copy, Debug)]
pub struct Readiness<'a> {
    pub backup: &'a Backup,
    pub holder: AgentId,
    pub target: AgentId,
    /// When the writers stopped, or would stop if their host failed now.
    pub stopped_at: Time,
    /// When the backup is too old, while the host has not failed.
    pub valid_until: Time,
}

/// Formats a time to the second, in RFC 3339.
pub fn timestamp(time: Time) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).unwrap_or(i64::MAX));
    time.unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Describes the result of a failover.
pub fn describe(failover: &Failover) -> String {
    failover.describe(timestamp)
}

/// Returns why a service that mounts a unit's volumes must not be taken from its host.
fn objection(state: &State, unit: &Unit, service: &Service) -> Option<String> {
    let (id, spec) = (&service.id, &service.current.spec);
    let mounting = service.instances.values().filter(|instance| {
        let mut own = reservations(state, service, instance);
        own.any(|labels| unit.parts.iter().any(|part| part.labels == *labels))
    });
    let running: Vec<_> = mounting.filter(|instance| !instance.is_stopped()).collect();
    if !is_requested(service) {
        let writes = spec.needs.is_stateful()
            || spec.template.written_volumes().next().is_some()
            || service.has_anonymous_data()
            || spec.has_homes();
        let cause = || format!("{id} shares a volume with it and has data, but no `failover`");
        return (writes && !(service.is_removed && running.is_empty())).then(cause);
    }
    if running.iter().any(|instance| instance.is_adopted || !is_leased(service, instance)) {
        return Some(format!("an instance of {id} may run without a lease; deploy it again"));
    }
    let mut replicas = running.iter().filter_map(|instance| instance.replica);
    replicas.any(|replica| replica.has_volumes && !replica.has_data).then(|| {
        format!(
            "{id} has an anonymous volume that is still empty, and so in no backup; give it a name, or list it in \
             x-mesolith.scratch"
        )
    })
}

/// Returns the backup that a unit's services can run on, or why there is none.
fn usable_backup<'a>(state: &'a State, unit: &Unit) -> Result<&'a Backup, String> {
    let parts: Vec<&Part> = unit.parts.iter().collect();
    let backup = latest(state, &parts).ok_or(
        "no backup has the current state of all its volumes; see `mesolith backup status`",
    )?;
    match newer_release(state, unit, backup) {
        None => Ok(backup),
        Some(number) => Err(format!(
            "its latest backup is from before the end of release {number}, which may migrate its data; a backup follows that release"
        )),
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
    if state.is_restore_unconfirmed || state.platform.backups.is_rehearsal() {
        return Err("the masters were restored; see `mesolith backup confirm-restore`".into());
    }
    if state.platform.backups.displaced_by.is_some() {
        return Err("another copy of this cluster has taken over its backups".into());
    }
    for user in own.unit.users.keys() {
        let Workload::Service(id) = user else { continue };
        let service = state.services.get(id);
        if let Some(cause) = service.and_then(|service| objection(state, own.unit, service)) {
            return Err(cause);
        }
    }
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
    let mut failed = BTreeSet::new();
    let mut rejection = None;
    for lease in &leases {
        let Some(successor) = lease.successor else {
            return choose(&|_| true).and(Err("no agent has agreed to be its successor".into()));
        };
        if matches!(lease.phase, Phase::Offered | Phase::Revoked { was_held: false }) {
            return Err("its host has not confirmed its lease".into());
        }
        if let Some(error) = lease.preparation.as_ref().and_then(|verdict| verdict.error.as_ref()) {
            failed.insert(successor);
            rejection = Some(format!("its successor cannot start it: {error}"));
        }
    }
    let is_usable = |id: AgentId| is_candidate(id) && !failed.contains(&id);
    let is_successor = |id| is_usable(id) && leases.iter().any(|lease| lease.successor == Some(id));
    let target = choose(&is_successor).or_else(|_| choose(&is_usable));
    let target = target.map_err(|cause| rejection.unwrap_or(cause))?;

    let backup = usable_backup(state, own.unit)?;
    let stops = leases.iter().map(|lease| match lease.phase {
        Phase::Expired { at } => at,
        Phase::Revoked { .. } => view.now,
        Phase::Offered | Phase::Held => view.now.after_ms(EXPIRY_MS),
    });
    let stopped_at = stops.max().unwrap_or(view.now);
    if stopped_at.since_ms(backup.at) > max_loss_ms && !crate::planted("MaxLossIgnored") {
        return Err(format!(
            "its latest backup, of {}, is older than `max_loss` allows; see `mesolith backup status`",
            timestamp(backup.at)
        ));
    }
    let valid_until = backup.at.after_ms(max_loss_ms.saturating_sub(EXPIRY_MS));
    Ok(Readiness { backup, holder, target, stopped_at, valid_until })
}

/// Plans the restore of a unit that is ready.
pub fn plan(
    view: View<'_>,
    units: &[Unit],
    own: &Protected<'_>,
    Readiness { backup, holder, target, stopped_at, .. }: Readiness<'_>,
) -> Option<(Transfer, Failover)> {
    let parts: Vec<&Part> = own.unit.parts.iter().collect();
    let (_, pairs) = newest(units, &parts, &[backup]).pop()?;
    let host = |id: AgentId| match view.cluster.agents.get(&id) {
        Some(agent) => agent.description.hostname.clone(),
        None => view.cluster.agent_text(id).into(),
    };
    let services: BTreeSet<&str> =
        own.writers.values().map(|service| service.id.as_str()).collect();
    let failover = Failover {
        services: services.into_iter().map(Into::into).collect(),
        reservations: parts.iter().map(|part| part.labels.to_vec()).collect(),
        former: holder,
        former_host: host(holder),
        target_host: host(target),
        saved_at: backup.at,
        stopped_at,
        completed_at: None,
    };
    Some((restore_of(backup, pairs, backups::Phase::Copying(target)), failover))
}
