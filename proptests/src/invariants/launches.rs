//! No task starts twice and no agent is overcommitted, as observed at the simulated containers.

use std::collections::BTreeMap;

use protocol::v1::{Label, TaskInfo};
use statemachine::resources::Scalar;

use super::{Violation, require};
use crate::sim_event::TaskName;

/// Every container ever started. Simulated schedulers never reuse a task ID.
#[derive(Debug, Default)]
pub struct Launches {
    started: BTreeMap<TaskName, u8>,
}

impl Launches {
    /// Records that an agent started a task's container.
    pub fn started(&mut self, agent: u8, task: &TaskName) -> Result<(), Violation> {
        let before = self.started.insert(task.clone(), agent);
        require(before.is_none(), "no task is launched twice", || {
            format!("{task:?} on agent {agent}, before on agent {before:?}")
        })
    }

    /// Returns the number of launches.
    pub fn count(&self) -> usize {
        self.started.len()
    }
}

/// Checks that a task of a stateful instance starts while no earlier one runs. Their ids differ in the last part.
pub fn alone<'a>(task: &str, running: impl Iterator<Item = &'a String>) -> Result<(), Violation> {
    let instance = task.rsplit_once('.').map(|(it, _)| it).filter(|it| it.contains(".instance-"));
    let mut twins = running.filter(|it| instance.is_some_and(|prefix| it.starts_with(prefix)));
    let twin = twins.next();
    require(twin.is_none(), "a stateful instance never runs twice", || {
        format!("{task} starts beside {twin:?}")
    })
}

/// Checks that the CPUs of an agent's running tasks, including those of removed frameworks, fit its capacity: nothing
/// runs on resources that the master counts as free.
pub fn fits(agent: u8, runs: Scalar, has: Scalar) -> Result<(), Violation> {
    require(runs <= has, "no agent runs more than it has", || {
        format!("tasks with cpus:{runs} on agent {agent}, which has cpus:{has}")
    })
}

/// Returns the label that the masters' hook adds to a task.
pub fn hook_label(task: &TaskInfo, hostname: &str) -> Label {
    Label { key: "hooked".into(), value: Some(format!("{} on {hostname}", task.task_id.value)) }
}

/// Checks that a task of a service or job starts with the hook's response to its own launch.
pub fn hooked(task: &TaskInfo, hostname: &str) -> Result<(), Violation> {
    let expected = hook_label(task, hostname);
    let added: Vec<_> = task
        .labels
        .iter()
        .flat_map(|all| &all.labels)
        .filter(|label| label.key == expected.key)
        .collect();
    require(added == [&expected], "a hook decorates every launch once", || {
        format!("{added:?} instead of {expected:?}")
    })
}
