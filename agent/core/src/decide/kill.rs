//! Handles the master's request to kill a task.

use std::time::Duration;

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::agents::Kill;
use protocol::v1;
use protocol::v1::framework_info::capability::Type;
use protocol::v1::task_status::Reason;

use super::grace::{duration, kill_grace};
use super::status::StatusReport;
use super::subscribe::kill_event;
use super::{Effect, Transition};
use crate::state::Executor;

/// Set in the pre-stop hooks of a member that leaves its set.
const PERMANENT_VARIABLE: &str = "MESOLITH_STOP_PERMANENT";

impl Transition<'_> {
    pub(super) fn kill(&mut self, kill: Kill) {
        let Kill { framework_id, task_id, kill_policy, is_permanent } = kill;
        let key = TaskKey { framework_id, task_id };
        let Some(task) = self.state.tasks.get(&key) else {
            let state = self.lost_state(&key.framework_id);
            let update =
                StatusReport::of_agent(state, Reason::ExecutorTerminated, "Cannot find executor");
            self.report(&key, None, update);
            return;
        };
        let (Some(executor_id), false) = (task.executor_id.clone(), task.is_terminal()) else {
            return;
        };
        let executor = ExecutorKey { framework_id: key.framework_id.clone(), executor_id };
        if self.state.executors.get(&executor).is_some_and(Executor::is_custom) {
            self.kill_in_executor(&key, &executor, kill_policy);
        } else {
            let known = self.state.executors.get(&executor);
            let container = known.and_then(|known| known.container_of(&key.task_id));
            if let Some(live) = container.and_then(|id| self.live.containers.get_mut(id)) {
                live.is_stop_permanent |= is_permanent;
            }
            self.kill_emulated(&key, &executor, kill_policy.as_ref());
        }
    }

    /// Kills a task whose executor the agent emulates.
    pub(super) fn kill_emulated(
        &mut self,
        key: &TaskKey,
        executor: &ExecutorKey,
        policy: Option<&v1::KillPolicy>,
    ) {
        let Some(task) = self.state.tasks.get(key) else { return };
        let own = task.info.as_ref().map(|info| kill_grace(info, self.settings));
        let requested = policy.and_then(|policy| policy.grace_period).map(duration);
        let grace = requested.or(own).unwrap_or(super::grace::DEFAULT_KILL_GRACE);
        let is_running = task.state() == v1::TaskState::TaskRunning;
        let known = self.state.executors.get(executor);
        let container_id = known.and_then(|known| known.container_of(&key.task_id));
        let Some(container_id) = container_id.map(str::to_owned) else { return };
        let live = self.live.containers.entry(container_id.clone()).or_default();
        if live.process.is_none() {
            // If the container starts before the kill reaches it, it is killed right after the start.
            live.kill_at_start = Some(live.kill_at_start.map_or(grace, |first| first.min(grace)));
        } else if is_running && self.state.has_capability(&key.framework_id, Type::TaskKillingState)
        {
            let update = StatusReport::of_command(v1::TaskState::TaskKilling);
            self.report(key, Some(&executor.executor_id), update);
        }
        self.stop_container(executor, container_id, grace);
    }

    /// Kills a container after its pre-stop hooks. Only a repeated request with a shorter grace period interrupts them.
    pub(super) fn stop_container(
        &mut self,
        key: &ExecutorKey,
        container_id: String,
        grace: Duration,
    ) {
        let task = self.state.task_in(key, &container_id).and_then(|it| self.state.tasks.get(&it));
        let has_hooks = task.is_some_and(|it| !it.message(None).pre_stop.is_empty());
        if has_hooks
            && let Some(mut container) = self.container(key, &container_id)
            && let Some(live) = self.live.containers.get_mut(&container_id)
            && live.process.is_some()
            && live.kill_after_hooks.is_none_or(|earlier| earlier <= grace)
        {
            if live.kill_after_hooks.is_none() {
                live.kill_after_hooks = Some(grace);
                for hook in container.message.pre_stop.iter_mut().filter(|_| live.is_stop_permanent)
                {
                    hook.environment.insert(PERMANENT_VARIABLE.into(), "1".into());
                }
                self.effect(Effect::KillAfterHooks(Box::new(container), grace));
            }
        } else {
            self.effect(Effect::Kill { container_id, grace });
        }
    }

    pub(super) fn kill_in_executor(
        &mut self,
        key: &TaskKey,
        executor: &ExecutorKey,
        policy: Option<v1::KillPolicy>,
    ) {
        // A task with a status update was delivered, possibly before an agent restart.
        let known = self.state.tasks.get(key);
        let has_status = known.is_some_and(|task| !task.statuses.is_empty());
        let Some(live) = self.live.executors.get_mut(executor) else { return };
        // Until a recovered executor resubscribes, it is unknown which tasks it received.
        let is_awaited = live.is_adopted && !live.has_subscribed;
        let is_delivered = has_status || is_awaited || live.delivered.contains(&key.task_id);
        if let (true, Some(stream)) = (is_delivered, live.stream.clone()) {
            self.send_to_executor(executor, &stream, kill_event(&key.task_id, policy));
        } else if is_delivered {
            // The executor may have the task, and receives the kill when it resubscribes.
            live.kills.insert(key.task_id.clone(), policy);
        } else {
            self.kill_undelivered(key, executor);
        }
    }

    /// Kills a task that has not reached its executor, with the rest of its group. They are never delivered.
    fn kill_undelivered(&mut self, key: &TaskKey, executor: &ExecutorKey) {
        let mut together = self.unfinished_of_group(executor, key);
        together.push(key.clone());
        for task in together {
            let update = StatusReport::of_agent(
                v1::TaskState::TaskKilled,
                Reason::TaskKilledDuringLaunch,
                "Task killed before it reached its executor",
            );
            self.report(&task, Some(&executor.executor_id), update);
        }
        self.shut_down_if_idle(executor);
    }
}
