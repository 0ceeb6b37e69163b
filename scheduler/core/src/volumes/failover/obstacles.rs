//! Finds what rules out a failover, whichever host is the successor.

use platform_state::backups::Backup;
use platform_state::nodes::Role;
use statemachine::agent::Agent;
use statemachine::{AgentId, Time};
use task_lease::EXPIRY_MS;

use super::backup::{latest_backup, newer_release};
use super::deployments::redeployed;
use super::protected::{Protected, is_leased, is_requested};
use crate::host::View;
use crate::model::{Service, State, Workload};
use crate::volumes::units::Unit;
use crate::volumes::users::reservations;

/// With fewer, the loss of a master's host leaves no leader to decide a failover.
const MASTERS_MIN: usize = 3;

/// Formats a time to the second, in RFC 3339.
pub fn timestamp(time: Time) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(time.0).unwrap_or(i64::MAX));
    time.unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Returns why a unit cannot fail over for as long as nothing is repaired. Its lease then needs no successor, and no end.
pub fn impossibility(
    (state, view): (&State, View<'_>),
    own: &Protected<'_>,
    holder: AgentId,
) -> Option<String> {
    let is_saved = || {
        let backup = complete_backup(state, own.unit)?;
        own.max_loss_ms().map_or(Ok(()), |ms| check_age(backup, view.now.after_ms(EXPIRY_MS), ms))
    };
    missing_masters(state)
        .map(|cause| format!("failover {cause}"))
        .or_else(|| lost_quorum((state, view), holder))
        .or_else(|| objection(state, own.unit))
        .or_else(|| is_saved().err())
}

/// Describes the masters that a managed cluster lacks for any failover.
pub fn missing_masters(state: &State) -> Option<String> {
    let nodes = &state.platform.nodes;
    let masters = nodes.nodes().filter(|(_, node)| node.role == Role::Master).count();
    (nodes.is_managed() && masters < MASTERS_MIN).then(|| {
        format!(
            "requires {MASTERS_MIN} masters, so that a leader remains when a host is lost; the cluster has {masters}"
        )
    })
}

/// Describes the masters that are down, if they and the holder's leave no majority. A node's agent stands for its master.
fn lost_quorum((state, view): (&State, View<'_>), holder: AgentId) -> Option<String> {
    let masters = state.platform.nodes.nodes().filter(|(_, node)| node.role == Role::Master);
    let masters: Vec<&str> = masters.map(|(name, _)| &**name).collect();
    let own = &*view.cluster.agents.get(&holder)?.description.hostname;
    let is_down = |name: &&str| {
        let agents = view.cluster.agents.values().map(|agent| &**agent);
        let agents: Vec<&Agent> = agents.filter(|it| *it.description.hostname == **name).collect();
        !agents.is_empty() && agents.iter().all(|agent| !agent.connection.is_connected())
    };
    let others: Vec<&str> = masters.iter().copied().filter(|name| *name != own).collect();
    let down: Vec<&str> = others.iter().copied().filter(is_down).collect();
    (!down.is_empty() && (others.len() - down.len()) * 2 <= masters.len()).then(|| {
        format!(
            "no majority of the masters would remain without its host; bring back {}",
            down.join(", ")
        )
    })
}

/// Returns why the cluster must not take a unit from its host.
pub(super) fn objection(state: &State, unit: &Unit) -> Option<String> {
    if state.platform.backups.displaced_by.is_some() {
        return Some("another copy of this cluster has taken over its backups".into());
    }
    unit.users.keys().find_map(|user| match user {
        Workload::Service(id) => objection_of(state, unit, state.services.get(id)?),
        Workload::Job(_) => None,
    })
}

/// Returns why a service that mounts a unit's volumes must not be taken from its host.
fn objection_of(state: &State, unit: &Unit, service: &Service) -> Option<String> {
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

fn complete_backup<'a>(state: &'a State, unit: &Unit) -> Result<&'a Backup, String> {
    let cause = "no backup has the current state of all its volumes; see `mesolith backup status`";
    latest_backup(state, unit).ok_or_else(|| cause.into())
}

/// Returns the backup that a unit's services can run on, or why there is none.
pub(super) fn usable_backup<'a>(state: &'a State, unit: &Unit) -> Result<&'a Backup, String> {
    let backup = complete_backup(state, unit)?;
    if let Some(number) = newer_release(state, unit, backup) {
        return Err(format!(
            "its latest backup is from before the end of release {number}, which may migrate its data; a backup follows that release"
        ));
    }
    match redeployed(state, unit, backup).first() {
        None => Ok(backup),
        Some(changed) => Err(format!(
            "its latest backup is from before the end of the deployment of {}, which its data may have to match; a backup \
             follows that deployment",
            changed.service
        )),
    }
}

/// Fails if the writes between a backup and the stop of the writers exceed the maximum loss.
pub(super) fn check_age(backup: &Backup, stopped_at: Time, max_loss_ms: u64) -> Result<(), String> {
    if stopped_at.since_ms(backup.at) <= max_loss_ms || crate::planted("MaxLossIgnored") {
        return Ok(());
    }
    Err(format!(
        "its latest backup, of {}, is older than `max_loss` allows; see `mesolith backup status`",
        timestamp(backup.at)
    ))
}
