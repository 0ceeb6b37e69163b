//! Watch expressions of the debugger.

use history::describer;
use history::filter::Field;
use history::resolve::ids_named;
use history::suggest::{Unknown, near_ids};
use statemachine::{AgentId, FrameworkId, Role, State, TaskKey};

/// A value derived from the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Watch {
    /// An agent's free resources.
    Agent(AgentId),
    /// A framework's task and offer counts.
    Framework(FrameworkId, String),
    /// The state of a task, in any framework.
    Task(String),
    /// A role's dominant share of used resources.
    Role(Role),
}

/// Why a watch expression is invalid.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum WatchError {
    #[error("invalid watch '{0}': expected agent ID, framework ID, task ID or role NAME")]
    Kind(String),
    #[error(transparent)]
    Unknown(#[from] Unknown),
}

impl Watch {
    /// Parses `agent S0`, `framework ID`, `task ID` or `role NAME`. Tasks and roles need not exist yet.
    pub(super) fn parse(text: &str, state: &State) -> Result<Self, WatchError> {
        let no_kind = || WatchError::Kind(text.to_owned());
        let (kind, name) = text.trim().split_once(' ').ok_or_else(no_kind)?;
        let name = name.trim();
        let unknown = |what, names: Vec<String>| {
            let near = near_ids(name, names.iter().map(|name| &**name), &state.cluster.id);
            WatchError::Unknown(Unknown {
                what,
                name: name.into(),
                place: "at this event".into(),
                near,
            })
        };
        let id_of = |field| {
            let mut ids = ids_named(state, field, name);
            ids.pop_first().filter(|_| ids.is_empty()).unwrap_or_else(|| name.to_owned())
        };
        match kind {
            "agent" => {
                let id = state.find_agent(&id_of(Field::Agent));
                let id = id.filter(|id| state.agents.contains_key(id));
                let names = || state.agents.keys().map(|id| state.agent_text(*id)).collect();
                id.map(Self::Agent).ok_or_else(|| unknown("agent", names()))
            }
            "framework" => {
                let ids = &state.framework_ids;
                let id = state.find_framework(&id_of(Field::Framework));
                let names = || ids.keys().map(ToString::to_string).collect();
                let id = id.ok_or_else(|| unknown("framework", names()))?;
                Ok(Self::Framework(id, name.to_owned()))
            }
            "task" => Ok(Self::Task(name.to_owned())),
            "role" => Ok(Self::Role(name.into())),
            _ => Err(no_kind()),
        }
    }

    /// Returns the watch's label.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Agent(id) => format!("agent S{} free", id.0),
            Self::Framework(_, name) => format!("framework {name}"),
            Self::Task(task) => format!("task {task}"),
            Self::Role(role) => format!("role {role} share"),
        }
    }

    /// Evaluates the watch, or returns a dash if its object does not exist.
    pub(super) fn value(&self, state: &State) -> String {
        let value = match self {
            Self::Agent(id) => state.agents.get(id).map(|agent| match agent.unreachable_since {
                Some(_) => "unreachable".to_owned(),
                None => agent.total.without(&agent.used).without(&agent.offered).to_string(),
            }),
            Self::Framework(id, _) => state.frameworks.get(id).map(|framework| {
                let tasks = state.tasks_of(*id).count();
                format!("{tasks} tasks, {} offers", framework.offers.len())
            }),
            Self::Task(task) => task_state(state, task),
            Self::Role(role) => {
                let share = state.shares().of_role(role);
                (share > 0.0).then(|| format!("{:.1}%", share * 100.0))
            }
        };
        value.filter(|value| !value.is_empty()).unwrap_or_else(|| "-".to_owned())
    }
}

/// Returns the state of an active or retained completed task.
fn task_state(state: &State, task: &str) -> Option<String> {
    let removed = state.completed_frameworks.iter().rev().map(|it| &it.framework);
    let found = state.frameworks.values().chain(removed).find_map(|framework| {
        let live = state.tasks.get(&TaskKey { framework: framework.id, task: task.into() });
        live.or_else(|| framework.completed.iter().rev().find(|it| *it.key.task == *task))
    })?;
    Some(describer::state(found.state).to_owned())
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;

    #[test]
    fn values_are_read_from_the_state() {
        let mut world = World::new();
        let framework = world.framework(&["eng"]);
        world.agent("cpus:4;mem:512");
        let before = world.state.clone();
        world.launch(framework, "t1", "cpus:1;mem:32");
        let check = |text: &str, was: &str, is: &str| {
            let watch = Watch::parse(text, &before).expect("known");
            assert_eq!((&*watch.value(&before), &*watch.value(&world.state)), (was, is), "{text}");
        };
        check("agent S0", "cpus:4;mem:512", "cpus:3;mem:480");
        check("agent c-S0", "cpus:4;mem:512", "cpus:3;mem:480");
        check("agent node", "cpus:4;mem:512", "cpus:3;mem:480");
        check("task t1", "-", "TASK_STAGING");
        check("role eng", "-", "25.0%");
        check("framework 0000", "0 tasks, 0 offers", "1 tasks, 0 offers");
        let running = world.state.clone();
        world.must(statemachine::framework::Teardown { framework });
        let task = Watch::parse("task t1", &running).expect("known");
        assert_eq!(task.value(&world.state), "TASK_KILLED", "a completed task");
    }

    #[test]
    fn invalid_watches_are_explained() {
        let mut world = World::new();
        world.agent("cpus:4");
        let check = |text: &str, expected: &str| {
            let error = Watch::parse(text, &world.state).expect_err("unknown").to_string();
            assert_eq!(error, expected);
        };
        check("S0", "invalid watch 'S0': expected agent ID, framework ID, task ID or role NAME");
        check("agent c-S1", "unknown agent 'c-S1' at this event; did you mean S0?");
    }
}
