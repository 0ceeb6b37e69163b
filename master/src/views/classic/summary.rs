//! `/state-summary`: agents and frameworks with task counts by state.

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use statemachine::{AgentId, FrameworkId, State, TaskState};

use super::agents::Slave;
use super::frameworks::Brief;
use super::list;
use crate::views::{FrameworkExecutors, registered_agents, total, used_by_framework};

/// The task states that are counted.
const COUNTED: [(TaskState, &str); 10] = [
    (TaskState::Staging, "TASK_STAGING"),
    (TaskState::Starting, "TASK_STARTING"),
    (TaskState::Running, "TASK_RUNNING"),
    (TaskState::Killing, "TASK_KILLING"),
    (TaskState::Finished, "TASK_FINISHED"),
    (TaskState::Killed, "TASK_KILLED"),
    (TaskState::Failed, "TASK_FAILED"),
    (TaskState::Lost, "TASK_LOST"),
    (TaskState::Error, "TASK_ERROR"),
    (TaskState::Unreachable, "TASK_UNREACHABLE"),
];

/// Task counts by state, with the agents or frameworks of those tasks.
#[derive(Default)]
struct Counts {
    states: [usize; TaskState::ALL.len()],
    agents: Vec<AgentId>,
    frameworks: Vec<FrameworkId>,
}

impl Serialize for Counts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (state, name) in COUNTED {
            map.serialize_entry(name, &self.states[state as usize])?;
        }
        map.end()
    }
}

#[derive(Serialize)]
struct Summary<'a, S: Serialize, F: Serialize> {
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    slaves: S,
    frameworks: F,
}

#[derive(Serialize)]
struct SlaveRow<'a> {
    #[serde(flatten)]
    slave: Slave,
    #[serde(flatten)]
    counts: &'a Counts,
    framework_ids: Vec<String>,
}

#[derive(Serialize)]
struct FrameworkRow<'a> {
    #[serde(flatten)]
    brief: Brief,
    #[serde(flatten)]
    counts: &'a Counts,
    slave_ids: Vec<String>,
}

/// Renders `/state-summary`.
pub(crate) fn summary(state: &State, hostname: &str, cluster: Option<&str>) -> Vec<u8> {
    let (by_agent, by_framework) = count(state);
    let none = Counts::default();
    let wire_id = |id: &FrameworkId| state.frameworks.get(id).map(|it| it.wire_id.to_string());
    let slaves = registered_agents(state).map(|agent| {
        let counts = by_agent.get(&agent.id).unwrap_or(&none);
        let framework_ids = counts.frameworks.iter().filter_map(wire_id).collect();
        SlaveRow { slave: Slave::of(state, agent), counts, framework_ids }
    });
    let executors = FrameworkExecutors::new(state);
    let frameworks = state.frameworks.values().map(|framework| {
        let counts = by_framework.get(&framework.id).unwrap_or(&none);
        let slave_ids = counts.agents.iter().map(|agent| state.agent_text(*agent)).collect();
        let used = total(&used_by_framework(state, &executors, framework));
        FrameworkRow { brief: Brief::of(state, framework, &used), counts, slave_ids }
    });
    let summary = Summary { hostname, cluster, slaves: list(slaves), frameworks: list(frameworks) };
    crate::views::json::to_vec(&summary)
}

type Counted = (HashMap<AgentId, Counts>, BTreeMap<FrameworkId, Counts>);

fn count(state: &State) -> Counted {
    let (mut by_agent, mut by_framework) = Counted::default();
    for (id, framework) in &state.frameworks {
        let of_framework = by_framework.entry(*id).or_default();
        // Reading the tasks in a separate loop lets their cache misses overlap.
        let tasks = state.tasks_of(*id).chain(&framework.completed);
        let tasks: Vec<_> = tasks.map(|task| (task.agent, task.state)).collect();
        for (agent, task_state) in tasks {
            let of_agent = by_agent.entry(agent).or_default();
            of_agent.states[task_state as usize] += 1;
            of_framework.states[task_state as usize] += 1;
            if of_agent.frameworks.last() != Some(id) {
                of_agent.frameworks.push(*id);
                of_framework.agents.push(agent);
            }
        }
        of_framework.agents.sort_unstable();
    }
    (by_agent, by_framework)
}
