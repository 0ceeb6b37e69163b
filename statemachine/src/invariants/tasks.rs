//! Each task has one framework and one agent, and its statuses are consistent with its state.

use std::collections::{BTreeMap, BTreeSet};

use super::change::Change;
use super::{Violation, ensure};
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::changes::{changes, moved};
use crate::types::id::{EventNumber, ExecutorKey, TaskKey};

const NAME: &str = "tasks";

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let state = change.after;
    let mut violations = Vec::new();
    for key in affected_tasks(change) {
        let Some(task) = state.tasks.get(key) else { continue };
        let name = || format!("task {} of framework {}", key.task, key.framework);
        ensure(&mut violations, NAME, *key == task.key, || {
            format!("{} is stored under the wrong key", name())
        });
        ensure(&mut violations, NAME, state.frameworks.contains_key(&key.framework), || {
            format!("{} has no framework", name())
        });
        check_task(state, task, &name, &mut violations);
    }
    check_lists(change, &mut violations);
    check_launches(change, &mut violations);
    check_executors(change, &mut violations);
    violations
}

/// Returns the tasks that changed, or whose agent or framework changed.
fn affected_tasks<'a>(change: &Change<'a>) -> BTreeSet<&'a TaskKey> {
    let state = change.after;
    let mut keys: BTreeSet<&TaskKey> = change.tasks.iter().map(|it| it.key).collect();
    for framework in change.frameworks_gone() {
        keys.extend(state.tasks_of(framework).map(|task| &task.key));
    }
    for it in &change.agents {
        keys.extend(moved(it.before.map(|it| &it.tasks), it.after.map(|it| &it.tasks)));
        // Terminal tasks from before the agent's removal may still be unacknowledged.
        if it.before.is_none() && it.key.0 < change.before.cluster.agents {
            let on_it = state.tasks.values().filter(|task| task.agent == *it.key);
            keys.extend(on_it.map(|task| &task.key));
        }
    }
    keys
}

/// Checks that agents list only their own tasks.
fn check_lists(change: &Change<'_>, violations: &mut Vec<Violation>) {
    let state = change.after;
    let moved = change.agents.iter().flat_map(|it| {
        let moved = moved(it.before.map(|it| &it.tasks), it.after.map(|it| &it.tasks));
        moved.into_iter().map(|key| (*it.key, key))
    });
    let old = change.tasks.iter().filter_map(|it| Some((it.before?.agent, it.key)));
    for (agent, key) in moved.chain(old) {
        let lists = state.agents.get(&agent).is_some_and(|it| it.tasks.contains(key));
        let is_own = state.tasks.get(key).is_some_and(|task| task.agent == agent);
        ensure(violations, NAME, !lists || is_own, || {
            format!("agent {agent} lists task {}, which does not exist", key.task)
        });
    }
}

/// Checks that each launch event has one task or one task group, and that tasks never move.
fn check_launches(change: &Change<'_>, violations: &mut Vec<Violation>) {
    let placement = |task: &Task| (task.agent, task.executor.clone(), task.grouped);
    let mut launches: BTreeMap<EventNumber, &Task> = BTreeMap::new();
    for it in &change.tasks {
        let Some(task) = it.after else { continue };
        if let Some(before) = it.before.filter(|before| before.launched == task.launched) {
            ensure(violations, NAME, placement(before) == placement(task), || {
                format!("task {} is not where it was launched", it.key.task)
            });
            continue;
        }
        ensure(violations, NAME, task.launched > change.before.cluster.events, || {
            format!("task {} is new, but has an old launch number", it.key.task)
        });
        let first = launches.entry(task.launched).or_insert(task);
        let same = first.key == task.key
            || (first.grouped
                && placement(first) == placement(task)
                && first.key.framework == task.key.framework);
        ensure(violations, NAME, same, || {
            format!("tasks {} and {} share their launch", first.key.task, task.key.task)
        });
    }
}

fn check_executors(change: &Change<'_>, violations: &mut Vec<Violation>) {
    let (before, state) = (change.before, change.after);
    let mut keys: BTreeSet<&ExecutorKey> =
        changes(&before.executors, &state.executors).map(|it| it.key).collect();
    for it in change.agents.iter().filter(|it| it.after.is_none()) {
        keys.extend(state.executors_on(*it.key).map(|executor| &executor.key));
    }
    if change.frameworks_gone().next().is_some() {
        keys.extend(state.executors.keys());
    }
    for key in keys {
        let Some(executor) = state.executors.get(key) else { continue };
        let known = state.agents.contains_key(&key.agent)
            && state.frameworks.contains_key(&key.framework)
            && executor.key == *key;
        ensure(violations, NAME, known, || {
            format!("executor {} has no agent {} or framework", key.executor, key.agent)
        });
    }
}

fn check_task(
    state: &State,
    task: &Task,
    name: &dyn Fn() -> String,
    violations: &mut Vec<Violation>,
) {
    let agent = state.agents.get(&task.agent);
    // A removed agent leaves only unacknowledged terminal tasks.
    let placed = match agent {
        Some(agent) => agent.tasks.contains(&task.key),
        None => task.state.is_terminal(),
    };
    ensure(violations, NAME, placed, || format!("{} is not on its agent {}", name(), task.agent));
    // The terminal state may be known before it is forwarded, because earlier updates are acknowledged first.
    let is_finished = task.state.is_terminal() && task.has_terminal_status();
    ensure(violations, NAME, !is_finished || task.pending.is_some(), || {
        format!("{} is terminal without a pending update", name())
    });
    let pending = task.pending.as_ref();
    ensure(violations, NAME, pending.is_none_or(|pending| pending.update.is_some()), || {
        format!("{} has a pending update without a UUID", name())
    });
    let acknowledged = pending.is_some_and(|it| it.update == task.acknowledged);
    ensure(violations, NAME, !acknowledged, || {
        format!("{} has a pending update that is already acknowledged", name())
    });
}
