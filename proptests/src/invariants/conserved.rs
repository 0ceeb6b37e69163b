//! Operations conserve each agent's resources, and offered and used resources never overlap. Totals
//! are recomputed independently of the state's own sums.

use statemachine::agent::Agent;
use statemachine::resources::{Quantities, Resource, Resources};
use statemachine::{AgentId, Event, State};

use super::{Transition, Violation, require};

pub(super) fn event(transition: &Transition<'_>) -> Result<(), Violation> {
    match transition.event {
        Event::ResourcesConverted(converted) => check(transition.after, converted.agent),
        Event::AgentReregistered(back) => check(transition.after, back.id),
        Event::OffersMade(made) => {
            let mut agents: Vec<_> = made.offers.iter().map(|offer| offer.agent).collect();
            agents.dedup();
            agents.into_iter().try_for_each(|agent| check(transition.after, agent))
        }
        _ => Ok(()),
    }
}

fn check(state: &State, id: AgentId) -> Result<(), Violation> {
    let Some(agent) = state.agents.get(&id) else { return Ok(()) };
    let has = own(&agent.description.resources);
    let total = own(&agent.total);
    require(total == has, "resources are conserved", || {
        format!(
            "agent {id} has {} but the state records {}",
            agent.description.resources, agent.total
        )
    })?;
    let out = allocated(state, agent);
    require(has.covers(&out), "offers never overlap", || {
        format!("agent {id} has {has:?}, and {out:?} of it is offered or in use")
    })
}

/// Sums the resources that are neither revocable nor shared, whatever their reservation.
fn own(resources: &Resources) -> Quantities {
    Quantities::of(resources.iter().filter(|resource| is_own(resource)))
}

fn is_own(resource: &Resource) -> bool {
    !resource.revocable && !resource.shared
}

fn allocated(state: &State, agent: &Agent) -> Quantities {
    let mut out = Quantities::default();
    let offers = agent.offers.iter().filter_map(|offer| state.offers.get(offer));
    offers.for_each(|offer| out.add_all(&own(&offer.resources)));
    let tasks = agent.tasks.iter().filter_map(|task| state.tasks.get(task));
    let holding = tasks.filter(|task| task.holds());
    holding.for_each(|task| out.add_all(&own(&task.resources)));
    let executors = state.executors_on(agent.id).filter(|executor| executor.holds);
    executors.for_each(|executor| out.add_all(&own(&executor.resources)));
    out
}
