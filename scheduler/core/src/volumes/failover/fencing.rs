//! What the rest of the scheduler may conclude from an expired lease.

use platform_state::backups::{Phase, Source, Transfer};
use statemachine::AgentId;
use statemachine::task::Task;

use super::protected::is_requested;
use crate::host::View;
use crate::model::{Service, State};
use crate::volumes::restore::creation_hold;

/// Returns whether a transfer is a failover from an agent. It waits for no task there, even while the connection seems open.
pub(crate) fn is_abandoned(state: &State, transfer: &Transfer, agent: AgentId) -> bool {
    former_holder(state, transfer) == Some(agent)
}

/// Returns the agent that a transfer fails over from.
pub(crate) fn former_holder(state: &State, transfer: &Transfer) -> Option<AgentId> {
    state.platform.failover.failovers.iter().find_map(|(number, failover)| {
        (**state.platform.backups.transfers.get(number)? == *transfer).then_some(failover.former)
    })
}

/// Returns whether a failover has left a task of a service behind. It cannot run, because its agent lacks the lease.
pub(crate) fn is_fenced(state: &State, service: &Service, task: &Task) -> bool {
    let (all, id) = (&state.platform.failover, service.id.as_str());
    is_requested(service)
        && task.kill.is_some()
        && all.leases_of(id).all(|(_, lease)| lease.holder != task.agent)
        && all.failovers.values().any(|failover| {
            failover.former == task.agent && failover.services.iter().any(|own| **own == *id)
        })
}

/// Returns whether an agent's former copy has the writes that a failover has lost.
pub fn has_diverged(
    state: &State,
    cluster: &statemachine::State,
    agent: AgentId,
    labels: &[u8],
) -> bool {
    let host = cluster.agents.get(&agent).map_or("", |agent| &agent.description.hostname);
    let is_same_volume = |own: &Vec<u8>| own == labels;
    let mut records = state.platform.failover.failovers.iter().filter(|(_, failover)| {
        // The name of a host is unknown once its agent is removed.
        let is_unknown = !cluster.agents.contains_key(&failover.former);
        (*failover.former_host == *host || failover.former == agent || is_unknown)
            && failover.reservations.iter().any(is_same_volume)
    });
    records.any(|(number, _)| {
        !state.platform.backups.transfers.range(*number..).any(|(_, later)| {
            later.source == Source::Agent(agent)
                && later.includes(labels)
                && matches!(later.phase, Phase::Done(_))
        })
    }) && !crate::planted("DivergedCopyExpires")
}

/// Returns whether every host that may hold a lease of a lost history has reconnected, or was given up.
pub fn is_reconciled(state: &State, view: View<'_>) -> bool {
    creation_hold(state, view).is_none()
}

/// Describes the wait for a writer whose lease, and no operator, decides when it has stopped.
pub(crate) fn lease_hold(agent: &str) -> String {
    format!(
        "{agent} is out of contact; the service fails over once its lease has expired, unless the condition \
         `failover-blocked` names an obstacle"
    )
}
