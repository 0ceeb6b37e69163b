//! Operator settings change only through their own events, also across failovers, and ids are never
//! reused (`docs/internals/decisions/state-machine.md#ids`).

use statemachine::{AgentId, Event, State};

use super::{Transition, Violation, require};

pub(super) fn event(transition: &Transition<'_>) -> Result<(), Violation> {
    let (before, after) = (transition.before, transition.after);
    let unchanged = |holds: bool, what: &str| {
        require(holds, "operator settings persist", || {
            format!("{} changed {what}", transition.event.name())
        })
    };
    if !matches!(transition.event, Event::QuotasUpdated(_)) {
        let same = before.quotas.ptr_eq(&after.quotas) || before.quotas == after.quotas;
        unchanged(same, "quotas")?;
    }
    if !matches!(transition.event, Event::AgentGone(_) | Event::AgentForgotten(_)) {
        let (before, after) = (&before.gone_agents, &after.gone_agents);
        unchanged(before.ptr_eq(after) || before == after, "which agents are gone")?;
    }
    if !matches!(transition.event, Event::MaintenanceScheduled(_) | Event::MachinesUpped(_)) {
        let same = before.maintenance.windows == after.maintenance.windows;
        unchanged(same, "the maintenance schedule")?;
    }
    if matches!(transition.event, Event::LeaderElected(_) | Event::AgentReregistered(_)) {
        unchanged(
            deactivated_agents(before).eq(deactivated_agents(after)),
            "which agents are deactivated or drained",
        )?;
    }
    let (issued, now) = (issued(before), issued(after));
    let is_monotonic = issued.iter().zip(&now).all(|(issued, now)| issued <= now);
    require(is_monotonic, "ids are never reused", || {
        format!("{} went back from ids {issued:?} to {now:?}", transition.event.name())
    })
}

/// Returns how many IDs of each kind have been issued.
fn issued(state: &State) -> [u64; 3] {
    let cluster = &state.cluster;
    [cluster.agents.into(), cluster.frameworks.into(), cluster.offers]
}

fn deactivated_agents(state: &State) -> impl Iterator<Item = (AgentId, bool)> {
    let agents = state.agents.values().filter(|agent| agent.deactivated);
    agents.map(|agent| (agent.id, agent.drain.is_some()))
}
