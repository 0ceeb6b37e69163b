//! Exposes the rule by which DNS publishes tasks, for the cluster simulation.

use statemachine::State;
use statemachine::task::Task;

/// Returns whether a task appears in DNS answers.
pub fn publishes(
    state: &State,
    scheduler: &scheduler_core::State,
    task: &Task,
    has_health_check: bool,
) -> bool {
    crate::frontends::dns::published::is_published(state, scheduler, task, has_health_check)
}
