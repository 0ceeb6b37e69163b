//! Operator settings change only through their own events, also across failovers, and ids are never
//! reused (decision 0004).

use statemachine::{AgentId, Event, State};

use super::{Fact, Violation, demand};

pub(super) fn event(fact: &Fact<'_>) -> Result<(), Violation> {
    let (before, after) = (fact.before, fact.after);
    let unchanged = |holds: bool, what: &str| {
        demand(holds, "operator settings persist", || {
            format!("{} changed {what}", fact.event.name())
        })
    };
    if !matches!(fact.event, Event::QuotasUpdated(_)) {
        let same = before.quotas.ptr_eq(&after.quotas) || before.quotas == after.quotas;
        unchanged(same, "quotas")?;
    }
    if !matches!(fact.event, Event::AgentGone(_) | Event::AgentForgotten(_)) {
        let (before, after) = (&before.gone_agents, &after.gone_agents);
        unchanged(before.ptr_eq(after) || before == after, "which agents are gone")?;
    }
    if !matches!(fact.event, Event::MaintenanceScheduled(_) | Event::MachinesUpped(_)) {
        let same = before.maintenance.windows == after.maintenance.windows;
        unchanged(same, "the maintenance schedule")?;
    }
    if matches!(fact.event, Event::LeaderElected(_) | Event::AgentReregistered(_)) {
        unchanged(
            held_back(before).eq(held_back(after)),
            "which agents are deactivated or drained",
        )?;
    }
    let (given, now) = (given(before), given(after));
    let goes_on = given.iter().zip(&now).all(|(given, now)| given <= now);
    demand(goes_on, "ids are never reused", || {
        format!("{} went back from ids {given:?} to {now:?}", fact.event.name())
    })
}

/// How many ids of each kind have been given out.
fn given(state: &State) -> [u64; 3] {
    let cluster = &state.cluster;
    [cluster.agents.into(), cluster.frameworks.into(), cluster.offers]
}

fn held_back(state: &State) -> impl Iterator<Item = (AgentId, bool)> {
    let agents = state.agents.values().filter(|agent| agent.deactivated);
    agents.map(|agent| (agent.id, agent.drain.is_some()))
}
