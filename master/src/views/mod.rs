//! Read-only views of the committed state. They work on a snapshot and never block the leader.

pub(crate) mod cache;
pub(crate) mod classic;
pub(crate) mod document;
pub(crate) mod encoded;
pub(crate) mod json;
mod masking;
pub(crate) mod operator;
pub(crate) mod redaction;
pub(crate) mod reservations;
pub(crate) mod response;
pub(crate) mod roles;
pub(crate) mod selection;
mod sum;
#[cfg(test)]
mod tenant_tests;
#[cfg(test)]
mod tests;

use statemachine::agent::Agent;
use statemachine::framework::Framework;
use statemachine::resources::Resources;
use statemachine::task::{Executor, Task};
use statemachine::{AgentId, Connection, FrameworkId, OfferId, Role, State, TaskState};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Checks whether a framework is active and connected.
pub(crate) fn is_active(framework: &Framework) -> bool {
    framework.connection.is_active() && framework.connection.is_connected()
}

/// Splits a framework's live tasks into the reachable and the unreachable ones.
fn partition_tasks<'a>(
    state: &'a State,
    framework: &Framework,
) -> (Vec<&'a Arc<Task>>, Vec<&'a Arc<Task>>) {
    state.tasks_of(framework.id).partition(|task| task.state != TaskState::Unreachable)
}

/// Counts tasks in one pass. The result is indexed by state number.
pub(crate) fn count_by_state<'a>(
    tasks: impl Iterator<Item = &'a Arc<Task>>,
) -> [u64; TaskState::ALL.len()] {
    let mut counts = [0; TaskState::ALL.len()];
    tasks.for_each(|task| counts[task.state as usize] += 1);
    counts
}

/// Returns the reachable agents that have registered with this leader.
fn registered_agents(state: &State) -> impl Iterator<Item = &Arc<Agent>> {
    state.agents.values().filter(|it| it.unreachable_since.is_none() && !is_awaited(it))
}

/// Returns the agents that have not reregistered since the last election.
fn recovered_agents(state: &State) -> impl Iterator<Item = &Arc<Agent>> {
    state.agents.values().filter(|it| it.unreachable_since.is_none() && is_awaited(it))
}

fn is_awaited(agent: &Agent) -> bool {
    matches!(agent.connection, Connection::Awaited { .. })
}

/// Returns the custom executors on reachable agents.
pub(crate) fn active_executors(state: &State) -> impl Iterator<Item = &Arc<Executor>> {
    state.executors.values().filter(|executor| executor.holds)
}

/// Active executors by framework. The state orders them by agent.
struct FrameworkExecutors<'a>(BTreeMap<FrameworkId, Vec<&'a Arc<Executor>>>);

impl<'a> FrameworkExecutors<'a> {
    fn new(state: &'a State) -> Self {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for executor in active_executors(state) {
            groups.entry(executor.key.framework).or_default().push(executor);
        }
        Self(groups)
    }

    fn of(&self, framework: &Framework) -> impl Iterator<Item = &Arc<Executor>> {
        self.0.get(&framework.id).into_iter().flatten().copied()
    }
}

/// Sums the resources of a framework's tasks and executors by role.
fn used_by_framework(
    state: &State,
    executors: &FrameworkExecutors<'_>,
    framework: &Framework,
) -> BTreeMap<Role, Resources> {
    used(state.tasks_of(framework.id), executors.of(framework), [])
}

/// Sums the used and lingering resources of an agent by allocation role.
pub(crate) fn used_on_agent(state: &State, agent: &Agent) -> BTreeMap<Role, Resources> {
    let tasks = agent.tasks.iter().filter_map(|key| state.tasks.get(key));
    used(tasks, state.executors_on(agent.id), [agent])
}

/// Sums the resources of tasks and executors, and those lingering on agents, by allocation role. A shared volume counts
/// once per agent.
pub(crate) fn used<'a>(
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    executors: impl Iterator<Item = &'a Arc<Executor>>,
    agents: impl IntoIterator<Item = &'a Agent>,
) -> BTreeMap<Role, Resources> {
    let tasks = tasks.filter(|it| it.holds()).map(|it| (it.agent, &it.role, &it.resources));
    let executors =
        executors.filter(|it| it.holds).map(|it| (it.key.agent, &it.role, &it.resources));
    let lingering = agents
        .into_iter()
        .flat_map(|agent| agent.lingers().map(|(_, role, held)| (agent.id, role, held)));
    sum_by_role(tasks.chain(executors).chain(lingering))
}

/// Sums the resources of offers by role. A shared volume counts once per agent.
pub(crate) fn offered<'a>(
    state: &State,
    offers: impl IntoIterator<Item = &'a OfferId>,
) -> BTreeMap<Role, Resources> {
    let offers = offers.into_iter().filter_map(|offer| state.offers.get(offer));
    sum_by_role(offers.map(|it| (it.agent, &it.role, &it.resources)))
}

fn sum_by_role<'a>(
    allocations: impl Iterator<Item = (AgentId, &'a Role, &'a Resources)>,
) -> BTreeMap<Role, Resources> {
    // Only shared volumes need to be grouped by agent.
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (agent, role, resources) in allocations {
        let agent = resources.iter().any(|it| it.shared).then_some(agent);
        groups.entry((agent, role)).or_default().push(resources);
    }
    let mut by_role: BTreeMap<Role, Vec<Resources>> = BTreeMap::new();
    for ((_, role), parts) in groups {
        by_role.entry(role.clone()).or_default().push(sum::sum(&parts).distinct());
    }
    let total = |parts: &[Resources]| sum::sum(&parts.iter().collect::<Vec<_>>());
    by_role.into_iter().map(|(role, parts)| (role, total(&parts))).collect()
}

/// Sums resources over all roles.
pub(crate) fn total(by_role: &BTreeMap<Role, Resources>) -> Resources {
    let mut sum = Resources::default();
    for resources in by_role.values() {
        sum.add_all(resources);
    }
    sum
}
