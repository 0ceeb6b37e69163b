//! Keeps work out of the memory that services use above their reservations.

use std::borrow::Cow;

use statemachine::agent::Agent;
use statemachine::quota::counts;
use statemachine::resources::{Name, Resource, Resources, Scalar, Value};
use statemachine::{AgentId, Role};

use super::demand::{Demand, available};
use super::fit::size;
use super::site::Site;
use crate::model::{State, Workload};

/// What a Compose container reserves if it declares nothing.
const UNDECLARED_MEMORY: Scalar = Scalar(8000);
const UNDECLARED_CPUS: Scalar = Scalar(5);

/// Returns the overused memory of an agent that a demand must leave free.
///
/// A service that can run only there may have been measured itself, before it restarted. A container that declares
/// nothing would wait for a nominal amount.
pub(super) fn overused(state: &State, demand: &Demand, agent: AgentId) -> Option<Scalar> {
    let memory = *state.platform.usage.memory.get(&agent)?;
    let belongs_here = demand.agents.is_some()
        || demand.homes.contains(&agent)
        || demand.pinned.iter().any(|pinned| pinned.agent == agent)
        || matches!(demand.site, Some(Site::Agent { .. }));
    let is_exempt = match demand.workload {
        Some(Workload::Job(_)) => declares_nothing(demand),
        _ => belongs_here || demand.needs.total().mem <= UNDECLARED_MEMORY,
    };
    (!is_exempt && !crate::planted("OverusePlacedInto")).then_some(memory)
}

/// Returns the overused memory that counts against the quota of a role for a job. The agents would otherwise evict the
/// role's services for its jobs.
pub(super) fn against_quota(state: &State, demand: &Demand, (role, name): (&Role, &Name)) -> i64 {
    if *name != Name::Mem
        || !matches!(demand.workload, Some(Workload::Job(_)))
        || declares_nothing(demand)
    {
        return 0;
    }
    let own = state.platform.usage.roles.iter().filter(|(inner, _)| inner.is_within(role));
    own.map(|(_, overuse)| overuse.memory().0).sum()
}

/// Returns whether a job is like a Compose migration, or `compose run`.
fn declares_nothing(demand: &Demand) -> bool {
    demand.needs.total().mem <= UNDECLARED_MEMORY && demand.needs.total().cpus <= UNDECLARED_CPUS
}

/// Returns the part of an agent's unused resources that a demand can really use.
pub(crate) fn without_overuse<'a>(
    state: &State,
    demand: &Demand,
    agent: AgentId,
    pool: &'a Resources,
) -> Cow<'a, Resources> {
    match overused(state, demand, agent) {
        Some(_) => Cow::Owned(deduct(state, &demand.needs.role, agent, pool).0),
        None => Cow::Borrowed(pool),
    }
}

/// Returns whether services use memory that is allocated to other tasks, so that what a role's task frees is not free.
pub(crate) fn is_overdrawn(state: &State, role: &Role, agent: &Agent) -> bool {
    state.platform.usage.memory.contains_key(&agent.id)
        && deduct(state, role, agent.id, &available(agent)).1 > 0
}

/// Takes the overuse from the unreserved memory. Only a role's own overuse then continues into its reservations.
/// Returns the rest of the pool, and the thousandths that it lacked.
fn deduct(state: &State, role: &Role, agent: AgentId, pool: &Resources) -> (Resources, i64) {
    let usage = &state.platform.usage;
    let (mut rest, mut owed) =
        (pool.clone(), usage.memory.get(&agent).map_or(0, |memory| memory.0));
    let mut take = |mut most: i64, is_source: &dyn Fn(&Resource) -> bool| {
        for resource in pool.iter().filter(|it| it.name == Name::Mem && is_source(it)) {
            let part = size(resource).0.min(most).min(owed);
            if part > 0 {
                rest.take(&Resource { value: Value::Scalar(Scalar(part)), ..resource.clone() });
                (most, owed) = (most - part, owed - part);
            }
        }
    };
    take(i64::MAX, &counts);
    take(usage.get(agent, role).memory().0, &|resource| {
        resource
            .reservations
            .last()
            .is_some_and(|last| last.labels.is_empty() && role.is_within(&last.role))
    });
    (rest, owed)
}
