//! Responses of the operator API.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::redact::redacted;
use protocol::v1;
use protocol::v1::master::response::{
    GetAgents, GetExecutors, GetFrameworks, GetOperations, GetState, GetTasks, get_agents,
    get_executors, get_frameworks,
};
use statemachine::framework::Framework;
use statemachine::operation::Followed;
use statemachine::resources::Resources;
use statemachine::task::{Executor, Task};
use statemachine::{Connection, Role, State};

use super::selection::TaskFilter;
use super::{
    FrameworkExecutors, active_executors, is_active, offered, partition_tasks, recovered_agents,
    registered_agents, used_by_framework, used_on_agent,
};
use crate::wire::convert::{
    agent, constraints, framework, maintenance, offer, operation, resources, task, time_info,
};

/// Builds the `GET_STATE` response for a current or historical state.
pub fn state(state: &State) -> GetState {
    GetState {
        get_tasks: Some(tasks(state, &TaskFilter::default(), true)),
        get_executors: Some(executors(state)),
        get_frameworks: Some(frameworks(state)),
        get_agents: Some(agents(state)),
    }
}

/// Builds `GET_TASKS`. There are never pending or orphan tasks.
pub(crate) fn tasks(state: &State, filter: &TaskFilter, has_completed: bool) -> GetTasks {
    let mut response = GetTasks::default();
    for framework in
        state.frameworks.values().chain(state.completed_frameworks.iter().map(|it| &it.framework))
    {
        let is_selected = filter.of(state, framework);
        let write =
            |it: &Arc<Task>| is_selected(it).then(|| redacted(task::write(state, framework, it)));
        let (active, unreachable) = partition_tasks(state, framework);
        response.tasks.extend(active.into_iter().filter_map(write));
        response.unreachable_tasks.extend(unreachable.into_iter().filter_map(write));
        if has_completed {
            response.completed_tasks.extend(framework.completed.iter().filter_map(write));
        }
    }
    response
}

/// Builds `GET_OPERATIONS`: operations with an id whose terminal status is not acknowledged yet.
pub(crate) fn operations(state: &State) -> GetOperations {
    let write = |tracked: &Arc<Followed>| operation::write(state, tracked);
    GetOperations { operations: state.operations.values().map(write).collect() }
}

/// Builds `GET_EXECUTORS`. As in Mesos, executors on unreachable agents are omitted.
pub(crate) fn executors(state: &State) -> GetExecutors {
    let executors = active_executors(state).map(|it| executor(state, it)).collect();
    GetExecutors { executors, ..GetExecutors::default() }
}

pub(super) fn executor(state: &State, executor: &Executor) -> get_executors::Executor {
    get_executors::Executor {
        executor_info: redacted(task::write_executor(executor)),
        agent_id: state.agent_text(executor.key.agent).into(),
    }
}

/// Builds `GET_FRAMEWORKS`, including completed frameworks.
pub(crate) fn frameworks(state: &State) -> GetFrameworks {
    let executors = FrameworkExecutors::new(state);
    frameworks_with(state, |it| framework(state, &executors, it))
}

/// Builds `GET_FRAMEWORKS` with a function that describes a registered framework.
pub(super) fn frameworks_with(
    state: &State,
    describe: impl Fn(&Framework) -> get_frameworks::Framework,
) -> GetFrameworks {
    let describe_completed =
        |completed: &Arc<statemachine::framework::CompletedFramework>| get_frameworks::Framework {
            active: false,
            connected: false,
            unregistered_time: Some(time_info(completed.ended_at)),
            offer_constraints: Some(constraints::write(&completed.framework.constraints)),
            ..framework_alone(&completed.framework)
        };
    GetFrameworks {
        frameworks: state.frameworks.values().map(|it| describe(it)).collect(),
        completed_frameworks: state.completed_frameworks.iter().map(describe_completed).collect(),
        ..GetFrameworks::default()
    }
}

/// Describes a framework with its offers and resources.
fn framework(
    state: &State,
    executors: &FrameworkExecutors<'_>,
    it: &Framework,
) -> get_frameworks::Framework {
    let capabilities = it.description.capabilities;
    let offers = it.offers.iter().filter_map(|id| state.offers.get(id));
    get_frameworks::Framework {
        inverse_offers: state
            .inverse_offers(it.id)
            .iter()
            .filter_map(|it| maintenance::inverse_offer(state, it))
            .collect(),
        offers: offers.filter_map(|it| offer::write(state, it, capabilities)).collect(),
        allocated_resources: by_role(&used_by_framework(state, executors, it)),
        offered_resources: by_role(&offered(state, &it.offers)),
        offer_constraints: Some(constraints::write(&it.constraints)),
        ..framework_alone(it)
    }
}

/// Describes a framework without its offers and resources, as events do.
pub(crate) fn framework_alone(it: &Framework) -> get_frameworks::Framework {
    let reregistered = it.reregistered_at.unwrap_or(it.registered_at);
    get_frameworks::Framework {
        framework_info: framework::write(it),
        active: is_active(it),
        connected: it.connection.is_connected(),
        recovered: matches!(it.connection, Connection::Awaited { .. }),
        registered_time: Some(time_info(it.registered_at)),
        reregistered_time: Some(time_info(reregistered)),
        ..get_frameworks::Framework::default()
    }
}

/// Builds `GET_AGENTS`: registered agents, and those that have yet to reregister with this leader.
pub(crate) fn agents(state: &State) -> GetAgents {
    GetAgents {
        agents: registered_agents(state).map(|it| agent(state, it)).collect(),
        recovered_agents: recovered_agents(state).map(|it| agent_info(state, it)).collect(),
    }
}

/// Returns the `AgentInfo` with `checkpoint` set. Every agent checkpoints, but only masters report the field.
pub(super) fn agent_info(state: &State, agent: &statemachine::agent::Agent) -> v1::AgentInfo {
    v1::AgentInfo { checkpoint: Some(true), ..agent::write(state, agent) }
}

/// Describes an agent with its resources.
pub(crate) fn agent(state: &State, it: &statemachine::agent::Agent) -> get_agents::Agent {
    get_agents::Agent {
        agent_info: agent_info(state, it),
        active: it.is_active(),
        deactivated: Some(it.deactivated),
        drain_info: agent::drain_info(it),
        estimated_drain_start_time: it.drain.as_ref().map(|drain| time_info(drain.started_at)),
        version: agent::version(it).to_owned(),
        pid: Some(agent::pid(it)),
        registered_time: Some(time_info(it.registered_at)),
        reregistered_time: it.reregistered_at.map(time_info),
        total_resources: resources::write_for_endpoint(&it.total, None),
        allocated_resources: by_role(&used_on_agent(state, it)),
        offered_resources: by_role(&offered(state, &it.offers)),
        capabilities: agent::capabilities(it),
        ..get_agents::Agent::default()
    }
}

fn by_role(resources: &BTreeMap<Role, Resources>) -> Vec<v1::Resource> {
    let write = |(role, held): (&Role, &Resources)| resources::write_for_endpoint(held, Some(role));
    resources.iter().flat_map(write).collect()
}
