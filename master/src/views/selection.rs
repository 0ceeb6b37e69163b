//! The query parameters that select a part of `GET_TASKS`, `GET_AGENTS` or `GET_FRAMEWORKS`. Mesos does not have them.

use statemachine::agent::Agent;
use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{AgentId, State};
use task_usage::names::{may_have_task, selects, workload_of};

use crate::wire::convert::{framework, task};

/// Selects tasks. The default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskFilter {
    pub(crate) id_prefix: String,
    pub(crate) agent_id: Option<String>,
    /// A hostname, an id or the end of an id. It also selects the tasks of removed agents, whose hostnames are unknown.
    pub(crate) agent: Option<String>,
    /// The start of an id or a name. A short name selects all tasks of its service or job.
    pub(crate) task: Option<String>,
    /// A service, job, framework, application or namespace.
    pub(crate) workload: Option<String>,
}

impl TaskFilter {
    /// Returns the test for the tasks of a framework.
    pub(super) fn of<'a>(
        &'a self,
        state: &'a State,
        owner: &'a Framework,
    ) -> impl Fn(&Task) -> bool + 'a {
        let info = framework::write(owner);
        let listed_as = task_usage::names::of_framework(info.principal(), &info.name);
        let named_agent = self.agent.as_ref().and_then(|name| state.find_agent(name));
        move |candidate| {
            let id: &str = &candidate.key.task;
            let is_on = |name: &String| {
                named_agent == Some(candidate.agent)
                    || state
                        .agents
                        .get(&candidate.agent)
                        .is_none_or(|agent| has_hostname(agent, name))
            };
            let belongs_to = |name: &String| {
                listed_as.clone().or_else(|| workload_of(id)).is_some_and(|own| selects(name, &own))
            };
            let is_named = |name: &String| {
                id.starts_with(name.as_str())
                    || workload_of(id).is_some_and(|own| may_have_task(&own, name))
                    || task::write(state, owner, candidate).name == *name
            };
            id.starts_with(self.id_prefix.as_str())
                && self.agent_id.as_ref().is_none_or(|id| *id == state.agent_text(candidate.agent))
                && self.agent.as_ref().is_none_or(is_on)
                && self.workload.as_ref().is_none_or(belongs_to)
                && self.task.as_ref().is_none_or(is_named)
        }
    }
}

/// Selects agents by their ids, and by one hostname or end of an id. The default selects none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AgentFilter {
    pub(crate) ids: Vec<String>,
    pub(crate) name: Option<String>,
}

impl AgentFilter {
    /// Returns the state without the other agents, which then need not be redacted.
    pub(crate) fn narrow(&self, state: &State) -> State {
        let mut ids: Vec<AgentId> =
            self.ids.iter().filter_map(|id| state.parse_agent(id)).collect();
        if let Some(name) = &self.name {
            ids.extend(state.find_agent(name));
            ids.extend(
                state
                    .agents
                    .values()
                    .filter(|agent| has_hostname(agent, name))
                    .map(|agent| agent.id),
            );
        }
        let mut narrowed = state.clone();
        narrowed.agents =
            ids.into_iter().filter_map(|id| Some((id, state.agents.get(&id)?.clone()))).collect();
        narrowed
    }
}

fn has_hostname(agent: &Agent, name: &str) -> bool {
    agent.description.hostname.eq_ignore_ascii_case(name)
}
