//! Decides which tasks receive traffic.

use protocol::v1::{FrameworkInfo, TaskInfo};
use scheduler_core::volumes::restore::may_lack_events;
use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{ExecutorKey, State, TaskKey, TaskState};

use crate::wire::convert::decode_own;

/// Returns whether a task appears in DNS answers: it is running, healthy, and not being killed. An unreachable instance
/// stays while no other instance of its service serves.
///
/// This runs again after every change of the state, so a condition may depend on any part of it. The caller supplies
/// `has_health_check` because it is costly to decode.
pub(crate) fn is_published(
    state: &State,
    scheduler: &scheduler_core::State,
    task: &Task,
    has_health_check: bool,
) -> bool {
    (task.state == TaskState::Running || scheduler.is_last_resort(&task.key))
        && may_be_running(task)
        && is_healthy(scheduler, task, has_health_check)
        && !is_stopping(state, task)
        && !is_withdrawn(state, scheduler, task)
        && !yields_to_peer(state, scheduler, task)
}

/// Returns whether a task is out of contact while another serves. The scheduler decides that among its instances, but
/// not for the tasks that a restore has left without one.
fn yields_to_peer(state: &State, scheduler: &scheduler_core::State, task: &Task) -> bool {
    if is_absent_stray(scheduler, task) {
        return has_serving_peer(state, scheduler, task, |_| true);
    }
    may_lack_events(scheduler)
        && scheduler.is_last_resort(&task.key)
        && has_serving_peer(state, scheduler, task, |it| !scheduler.owners.contains_key(&it.task))
}

fn is_absent_stray(scheduler: &scheduler_core::State, task: &Task) -> bool {
    scheduler.absent_strays.get(&task.agent).is_some_and(|tasks| tasks.contains(&task.key.task))
}

/// Returns whether a task of the same service is published and in contact. After a restore, the scheduler's tasks can
/// be in several frameworks of one name.
fn has_serving_peer(
    state: &State,
    scheduler: &scheduler_core::State,
    task: &Task,
    counts: impl Fn(&TaskKey) -> bool,
) -> bool {
    let Some((service, _)) = task.key.task.rsplit_once(".instance-") else { return false };
    let name = |of: &Framework| decode_own::<FrameworkInfo>(&of.description.payload).name;
    let own = state.frameworks.get(&task.key.framework).map(|framework| name(framework));
    state.frameworks.values().any(|framework| {
        let key = |end| TaskKey { framework: framework.id, task: format!("{service}{end}").into() };
        state.tasks.range(key(".instance-")..key(".instance.")).any(|(key, peer)| {
            let is_checked = || decode_own::<TaskInfo>(&peer.payload).health_check.is_some();
            counts(key)
                && !is_absent_stray(scheduler, peer)
                && !scheduler.is_last_resort(key)
                && own == Some(name(framework))
                && is_published(state, scheduler, peer, is_checked())
        })
    })
}

/// Returns whether a task is running, or was when its agent became unreachable. The state can be ahead of the status
/// updates, and only they carry the container's address.
pub(super) fn may_be_running(task: &Task) -> bool {
    matches!(task.state, TaskState::Running | TaskState::Unreachable)
        && task.statuses.iter().any(|it| it.state == TaskState::Running)
}

fn is_healthy(scheduler: &scheduler_core::State, task: &Task, has_health_check: bool) -> bool {
    // After a restore, an agent can resend an update that is older than the result that was adopted with the task.
    let was_healthy = || {
        scheduler.framework == Some(task.key.framework)
            && scheduler
                .instance_of(&task.key.task)
                .is_some_and(|(_, it)| it.is_adopted && it.is_ready())
    };
    let result = task.statuses.iter().rev().find_map(|status| status.healthy);
    result.unwrap_or_else(|| !has_health_check || was_healthy())
}

fn is_stopping(state: &State, task: &Task) -> bool {
    let executor = task.executor.clone().and_then(|executor| {
        state.executors.get(&ExecutorKey {
            agent: task.agent,
            framework: task.key.framework,
            executor,
        })
    });
    task.kill.is_some() || executor.is_some_and(|executor| executor.shutdown.is_some())
}

/// The built-in scheduler withdraws an instance itself, and on a draining agent only once its replacement is ready.
fn is_withdrawn(state: &State, scheduler: &scheduler_core::State, task: &Task) -> bool {
    if scheduler.framework == Some(task.key.framework) {
        return scheduler.withholds(&task.key);
    }
    state.agents.get(&task.agent).is_none_or(|agent| agent.drain.is_some())
}
