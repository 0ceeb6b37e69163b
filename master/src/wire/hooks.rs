//! Passes the built-in scheduler's launches through the master's hooks, before they are validated.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use modules::InlineHooks;
use protocol::v1::{self, Label, TaskInfo};
use statemachine::agent::Agent;
use statemachine::framework::Framework;

use super::convert;

/// After hooks have taken this long, further launches wait for the next iteration of the leader loop.
const BUDGET_MICROS: u64 = 100_000;

#[derive(Debug)]
pub(crate) struct LaunchHooks {
    hooks: InlineHooks,
    spent_micros: AtomicU64,
}

impl LaunchHooks {
    pub(crate) fn new(hooks: InlineHooks) -> Self {
        Self { hooks, spent_micros: AtomicU64::new(0) }
    }

    pub(crate) fn renew_budget(&self) {
        self.spent_micros.store(0, Ordering::Relaxed);
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        self.spent_micros.load(Ordering::Relaxed) >= BUDGET_MICROS
    }

    pub(super) fn decorate(
        &self,
        framework: &Framework,
        agent: &Agent,
        operation: &mut v1::offer::Operation,
    ) {
        let (began, framework, agent) =
            (Instant::now(), convert::framework::write(framework), convert::agent::info(agent));
        for task in tasks_of(operation) {
            // Agents of release 0.3.0 read a task's checks and isolation from its labels.
            let labels = task.labels.iter().flat_map(|all| &all.labels);
            let own: Vec<Label> = labels
                .filter(|label| label.key.to_ascii_lowercase().starts_with("mesolith"))
                .cloned()
                .collect();
            self.hooks.master_launch_task(task, &framework, &agent);
            if let Some(all) = &mut task.labels {
                all.labels.retain(|label| own.iter().all(|kept| kept.key != label.key));
                all.labels.extend(own);
            }
        }
        self.spent_micros.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
    }
}

/// Lists the tasks that an operation launches.
pub(crate) fn tasks_of(operation: &mut v1::offer::Operation) -> Vec<&mut TaskInfo> {
    let single = operation.launch.as_mut().map(|launch| &mut launch.task_infos);
    let group = operation.launch_group.as_mut().map(|launch| &mut launch.task_group.tasks);
    single.into_iter().chain(group).flatten().collect()
}
