//! Explains why instances wait, and predicts how many would fit.

use std::collections::BTreeMap;
use std::fmt;

use statemachine::agent::Agent;
use statemachine::resources::{Name, Quantities, Resources, Scalar};
use statemachine::{AgentId, Role};

use super::assign::assign;
use super::backfill::{allowance, consumption, quota_allowance};
use super::demand::{Demand, Obstacle, available};
use super::fit::Shortage;
use super::overuse::{against_quota, without_overuse};
use crate::host::View;
use crate::model::{Amounts, State};

/// Why the instances of a [`Demand`] are not placed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The number of agents that were considered.
    pub agents: usize,
    /// The number of agents with enough unused resources.
    pub suitable: usize,
    /// The number of suitable agents whose resources are offered to other frameworks.
    pub offered_elsewhere: usize,
    /// The other agents by their first obstacle, most frequent first.
    pub rejected: Vec<Rejected>,
    /// The quota limit that one more instance would exceed.
    pub limit: Option<Limit>,
    /// Another role, for whose unmet quota guarantee the unused resources are held back.
    pub guarantee: Option<Role>,
    /// Whether the rest of a quota limit is held for work that is ahead in the queue.
    pub is_limit_held: bool,
    /// For a gang, whether all its tasks fit on the suitable agents.
    pub gang_fits: Option<bool>,
}

/// Agents with the same obstacle. A shortage has the largest amount that any of them has available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    pub obstacle: Obstacle,
    pub agents: usize,
    /// The host name of one of them.
    pub example: String,
}

/// An exhausted quota limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    pub role: Role,
    pub name: Name,
    pub limit: Scalar,
    pub consumed: Scalar,
    pub needed: Scalar,
}

/// Evaluates every agent for the next instance of a demand. [`crate::preemption::explain_wait`] adds the guarantees.
pub fn explain(state: &State, view: View<'_>, demand: &Demand) -> Explanation {
    let (together, mut places) = (demand.together(), Vec::new());
    let allowed =
        quota_allowance((state, view), &consumption(state, view), demand, Amounts::default());
    let mut explanation = Explanation {
        limit: exceeded_with(view, demand, together, |role, name| {
            against_quota(state, demand, (role, name))
        }),
        is_limit_held: demand.count > 0 && allowed < together,
        ..Explanation::default()
    };
    for agent in view.cluster.agents.values().filter(|agent| demand.concerns(agent.id)) {
        explanation.agents += 1;
        match check((state, view), demand, agent) {
            Ok(()) => {
                if demand.is_gang {
                    let allowed = allowance((state, view), demand, agent, Amounts::default());
                    places.push((
                        &**agent,
                        demand.copies(view, agent, &available(agent)).min(allowed),
                    ));
                }
                explanation.suitable += 1;
                explanation.offered_elsewhere +=
                    usize::from(demand.fit(view, agent, &agent.free(), 0).is_err());
            }
            Err(obstacle) => explanation.reject(obstacle, &agent.description.hostname),
        }
    }
    for pinned in demand.pinned.iter().filter(|it| !view.cluster.agents.contains_key(&it.agent)) {
        explanation.agents += 1;
        explanation.reject(Obstacle::Disconnected, &view.cluster.agent_text(pinned.agent));
    }
    explanation.gang_fits = demand.is_gang.then(|| assign(view, demand, &places).is_some());
    explanation.rejected.sort_by_key(|it| std::cmp::Reverse(it.agents));
    explanation
}

/// Returns an agent's first obstacle. A fault precedes the others. A claim is short, so it precedes only a shortage.
fn check(
    (state, view): (&State, View<'_>),
    demand: &Demand,
    agent: &Agent,
) -> Result<(), Obstacle> {
    let fit = demand.fit(view, agent, &available(agent), 0).map(drop);
    match (&fit, state.faults.get(&agent.id), state.claims.get(&agent.id)) {
        (Err(Obstacle::Disconnected), ..) => fit,
        (_, Some(fault), _) => Err(Obstacle::Unhealthy(fault.cause.clone())),
        (Ok(()) | Err(Obstacle::Shortage(_)), _, Some(claim)) => {
            let is_concealed = |it| state.conceals(it, &claim.claimant);
            let is_named = !demand.workload.as_ref().is_some_and(is_concealed);
            Err(Obstacle::Claimed(is_named.then(|| claim.claimant.clone())))
        }
        (Ok(()), ..) if allowance((state, view), demand, agent, Amounts::default()) == 0 => {
            if demand.copies(
                view,
                agent,
                &without_overuse(state, demand, agent.id, &available(agent)),
            ) == 0
            {
                Err(Obstacle::Overused)
            } else if state.holds.values().any(|hold| hold.agents.contains_key(&agent.id)) {
                Err(Obstacle::Held)
            } else {
                // The memory that services leave is on offer to other frameworks.
                Ok(())
            }
        }
        _ => fit,
    }
}

/// Iterates over the agents that a demand concerns, each with its first obstacle.
pub fn obstacles<'a>(
    state: &'a State,
    view: View<'a>,
    demand: &'a Demand,
) -> impl Iterator<Item = (&'a Agent, Option<Obstacle>)> {
    let agents = view.cluster.agents.values().filter(|agent| demand.concerns(agent.id));
    agents.map(move |agent| (&**agent, check((state, view), demand, agent).err()))
}

impl Explanation {
    fn reject(&mut self, obstacle: Obstacle, hostname: &str) {
        let amount = |obstacle: &Obstacle| match obstacle {
            Obstacle::Shortage(Shortage::Amount { name, available, .. }) => {
                Some((name.clone(), *available))
            }
            _ => None,
        };
        let name = |obstacle: &Obstacle| amount(obstacle).map(|(name, _)| name);
        let is_alike = |it: &&mut Rejected| {
            it.obstacle == obstacle
                || name(&obstacle).is_some() && name(&it.obstacle) == name(&obstacle)
        };
        let Some(alike) = self.rejected.iter_mut().find(is_alike) else {
            return self.rejected.push(Rejected { obstacle, agents: 1, example: hostname.into() });
        };
        alike.agents += 1;
        if amount(&obstacle) > amount(&alike.obstacle) {
            (alike.obstacle, alike.example) = (obstacle, hostname.into());
        }
    }
}

/// Finds a quota limit that `count` new instances would exceed.
pub(crate) fn exceeded_limit(view: View<'_>, demand: &Demand, count: usize) -> Option<Limit> {
    exceeded_with(view, demand, count, |_, _| 0)
}

/// Like [`exceeded_limit`], if each role consumes `more` thousandths of a resource than it has allocated.
fn exceeded_with(
    view: View<'_>,
    demand: &Demand,
    count: usize,
    more: impl Fn(&Role, &Name) -> i64,
) -> Option<Limit> {
    if view.cluster.quotas.is_empty() || demand.count == 0 {
        return None;
    }
    let (own, consumption) = (&demand.needs.role, view.cluster.consumption());
    let none = Quantities::default();
    own.ancestors().chain([own.clone()]).find_map(|role| {
        let limits = &view.cluster.quotas.get(&role)?.limits;
        let consumed = consumption.get(&*role).unwrap_or(&none);
        demand.needs.total().named().find_map(|(name, needed)| {
            let (limit, consumed) =
                (*limits.get(&name)?, Scalar(consumed.get(&name).0 + more(&role, &name)));
            let total = consumed.0.saturating_add(needed.0.saturating_mul(count as i64));
            let needed = if demand.is_gang { Scalar(total - consumed.0) } else { needed };
            (total > limit.0).then(|| Limit { role: role.clone(), name, limit, consumed, needed })
        })
    })
}

/// Places as many instances of a demand as the unused resources and the role's quota allow, without any effect on the
/// cluster. `pools` carries the remaining resources from one demand to the next. Returns the number placed.
pub fn simulate(
    state: &State,
    view: View<'_>,
    demand: &mut Demand,
    pools: &mut BTreeMap<AgentId, Resources>,
) -> usize {
    let counts: Vec<usize> = (1..=demand.count).collect();
    let allowed = counts.partition_point(|it| exceeded_limit(view, demand, *it).is_none());
    let (before, over_quota) = (demand.len(), demand.count - allowed);
    demand.count = allowed;
    let mut remaining = usize::MAX;
    while !demand.is_empty() && demand.len() < remaining {
        remaining = demand.len();
        for agent in view.cluster.agents.values() {
            if demand.is_empty() {
                break;
            }
            let pool = pools.entry(agent.id).or_insert_with(|| available(agent));
            if let Ok((_, rest, pinned)) = demand.fit(view, agent, pool, 0)
                && demand.copies(view, agent, &without_overuse(state, demand, agent.id, pool)) > 0
            {
                *pool = rest;
                demand.place(view, agent.id, pinned);
            }
        }
    }
    demand.count += over_quota;
    before - demand.len()
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Limit { role, name, limit, consumed, needed }) = &self.limit {
            return write!(
                f,
                "the quota of role '{role}' limits {name} to {limit}; {consumed} is used, and {} \
                 needs {needed}",
                if self.gang_fits.is_some() { "the gang" } else { "an instance" }
            );
        }
        if self.is_limit_held {
            return f.write_str("the rest of its role's quota is held for work ahead in the queue");
        }
        if let Some(role) = self.guarantee.as_ref().filter(|_| self.suitable > 0) {
            return write!(
                f,
                "the unused resources are held back for the quota guarantee of role '{role}'"
            );
        }
        match (self.agents, self.suitable) {
            (0, _) => return f.write_str("no agent is registered"),
            (agents, 0) => write!(f, "none of {agents} agents is suitable")?,
            (agents, suitable) if self.gang_fits == Some(false) => {
                write!(f, "its gang does not fit on the {suitable} suitable of {agents} agents")?;
            }
            (agents, suitable) => {
                return write!(
                    f,
                    "waiting for an offer: {suitable} of {agents} agents are suitable, and {} of \
                     them are offered to other frameworks",
                    self.offered_elsewhere
                );
            }
        }
        for (position, it) in self.rejected.iter().enumerate() {
            let separator = if position == 0 { ":" } else { ";" };
            write!(f, "{separator} {} {} (such as {})", it.agents, it.obstacle, it.example)?;
        }
        Ok(())
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disconnected => f.write_str("disconnected"),
            Self::Inactive => f.write_str("deactivated or draining"),
            Self::Unhealthy(cause) => write!(f, "unhealthy with {cause}"),
            Self::Claimed(Some(claimant)) => write!(f, "claimed by a preemption for {claimant}"),
            Self::Claimed(None) => f.write_str("claimed by a preemption"),
            Self::Held => f.write_str("held for work ahead in the queue"),
            Self::Overused => {
                f.write_str("short of mem, which services use above their reservations")
            }
            Self::DiskFull => {
                f.write_str("short of disk space for its results; see `mesolith job attempts`")
            }
            Self::Maintenance => f.write_str("in or scheduled for maintenance"),
            Self::RemoteRegion => f.write_str("in a remote region"),
            Self::OffNetwork => {
                f.write_str("not on the cluster network; see `mesolith network show`")
            }
            Self::Volume(objection) => f.write_str(objection),
            Self::Lacks(requirement) => requirement.fmt(f),
            Self::Constraint(constraint) => write!(f, "excluded by constraint {constraint}"),
            Self::Shortage(Shortage::Amount { name, needed, available }) => {
                let unit = if matches!(name, Name::Mem | Name::Disk) { " MB" } else { "" };
                write!(
                    f,
                    "short of {name}, with at most {available}{unit} free of {needed}{unit} needed"
                )
            }
            Self::Shortage(Shortage::Port(port)) => write!(f, "without free port {port}"),
            Self::Shortage(Shortage::Volume(name)) => {
                write!(f, "without a free disk for volume '{name}'")
            }
        }
    }
}
