//! Tracks the agent and role of each task, which status update events do not carry.

use std::sync::Arc;

use imbl::OrdMap;
use statemachine::task::Task;
use statemachine::{AgentId, Event, Role, State, TaskKey};

use crate::class::Class;

/// The agents and roles of non-terminal tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Placements {
    /// The tasks of the base state, shared without copying.
    known: OrdMap<TaskKey, Arc<Task>>,
    /// The tasks launched since the base state.
    launched: OrdMap<TaskKey, (AgentId, Role)>,
}

impl Placements {
    pub(crate) fn of(state: &State) -> Self {
        Self { known: state.tasks.clone(), launched: OrdMap::new() }
    }

    /// Returns the placements for entries before `state`, including its completed tasks.
    pub(crate) fn before(state: &State) -> Self {
        // If a task id was reused, the latest launch comes last and wins.
        let known = tasks(state).map(|task| (task.key.clone(), task.clone()));
        Self { known: known.collect(), launched: OrdMap::new() }
    }

    /// Merges in the tasks of `others` that are not already tracked.
    pub(crate) fn or(self, others: Self) -> Self {
        let known = self.known.union(others.known);
        Self { known, launched: self.launched.union(others.launched) }
    }

    /// Returns a task's agent and role, if known.
    pub(crate) fn find(&self, key: &TaskKey) -> Option<(AgentId, &Role)> {
        let launched = self.launched.get(key).map(|(agent, role)| (*agent, role));
        launched.or_else(|| self.known.get(key).map(|task| (task.agent, &task.role)))
    }

    /// Tracks an event after it was rendered.
    pub(crate) fn learn(&mut self, event: &Event) {
        if let Class::Launch(launch) = Class::of(event) {
            for (task, _) in launch.tasks() {
                let key = TaskKey { framework: launch.framework, task: task.clone() };
                self.launched.insert(key, (launch.agent, launch.role.clone()));
            }
        }
        match event {
            // A task that was only reported as lost to its framework may come back.
            Event::TaskUpdated(it) if it.latest.is_terminal() && it.status.state.is_terminal() => {
                self.remove_task(&it.key);
            }
            Event::FrameworkRemoved(it) => {
                let first = TaskKey { framework: it.id, task: "".into() };
                let is_same_framework = |key: &&TaskKey| key.framework == it.id;
                let known = self.known.range(first.clone()..).map(|(key, _)| key);
                let launched = self.launched.range(first..).map(|(key, _)| key);
                let removed = known
                    .take_while(is_same_framework)
                    .chain(launched.take_while(is_same_framework));
                for key in removed.cloned().collect::<Vec<_>>() {
                    self.remove_task(&key);
                }
            }
            _ => {}
        }
    }

    fn remove_task(&mut self, key: &TaskKey) {
        self.known.remove(key);
        self.launched.remove(key);
    }
}

/// Iterates over all tasks of a state, starting with the completed ones in order of completion.
pub fn tasks(state: &State) -> impl Iterator<Item = &Arc<Task>> {
    let removed = state.completed_frameworks.iter().map(|removed| &removed.framework);
    let completed = removed.chain(state.frameworks.values()).flat_map(|it| &it.completed);
    completed.chain(state.tasks.values())
}
