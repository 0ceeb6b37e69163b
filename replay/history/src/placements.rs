//! Tracks the agent and role of each task, which status update events do not carry.

use std::sync::Arc;

use imbl::OrdMap;
use statemachine::task::Task;
use statemachine::{AgentId, Event, Role, State, TaskKey};

/// The agents and roles of tasks that are not over.
#[derive(Clone, Debug, Default)]
pub(crate) struct Placements {
    /// Tasks of a state, which costs nothing to keep.
    known: OrdMap<TaskKey, Arc<Task>>,
    /// Those that were launched since.
    launched: OrdMap<TaskKey, (AgentId, Role)>,
}

impl Placements {
    pub(crate) fn of(state: &State) -> Self {
        Self { known: state.tasks.clone(), launched: OrdMap::new() }
    }

    /// Those of a state for what came before it: tasks that are over by then are among them.
    pub(crate) fn before(state: &State) -> Self {
        // where one was launched again the latest counts, which comes last
        let known = tasks(state).map(|task| (task.key.clone(), task.clone()));
        Self { known: known.collect(), launched: OrdMap::new() }
    }

    /// These, and others that they do not know of.
    pub(crate) fn or(self, others: Self) -> Self {
        let known = self.known.union(others.known);
        Self { known, launched: self.launched.union(others.launched) }
    }

    /// Where a task runs, if it is known.
    pub(crate) fn find(&self, key: &TaskKey) -> Option<(AgentId, &Role)> {
        let launched = self.launched.get(key).map(|(agent, role)| (*agent, role));
        launched.or_else(|| self.known.get(key).map(|task| (task.agent, &task.role)))
    }

    /// Takes in an event that has been told.
    pub(crate) fn learn(&mut self, event: &Event) {
        match event {
            Event::TaskLaunched(it) => {
                self.launched.insert(it.key.clone(), (it.agent, it.role.clone()));
            }
            Event::TaskAdopted(it) => {
                self.launched.insert(it.key.clone(), (it.agent, it.task.role.clone()));
            }
            Event::GroupLaunched(it) => {
                for task in &it.tasks {
                    let key = TaskKey { framework: it.framework, task: task.id.clone() };
                    self.launched.insert(key, (it.agent, it.role.clone()));
                }
            }
            // one that is only lost to its framework may come back
            Event::TaskUpdated(it) if it.latest.is_terminal() && it.status.state.is_terminal() => {
                self.forget(&it.key);
            }
            Event::FrameworkRemoved(it) => {
                let first = TaskKey { framework: it.id, task: "".into() };
                let is_its = |key: &&TaskKey| key.framework == it.id;
                let known = self.known.range(first.clone()..).map(|(key, _)| key);
                let launched = self.launched.range(first..).map(|(key, _)| key);
                let over = known.take_while(is_its).chain(launched.take_while(is_its));
                for key in over.cloned().collect::<Vec<_>>() {
                    self.forget(&key);
                }
            }
            _ => {}
        }
    }

    fn forget(&mut self, key: &TaskKey) {
        self.known.remove(key);
        self.launched.remove(key);
    }
}

/// All tasks that a state knows of: first those that are over, in order of their end.
pub fn tasks(state: &State) -> impl Iterator<Item = &Arc<Task>> {
    let over = state.completed_frameworks.iter().map(|over| &over.framework);
    let completed = over.chain(state.frameworks.values()).flat_map(|it| &it.completed);
    completed.chain(state.tasks.values())
}
