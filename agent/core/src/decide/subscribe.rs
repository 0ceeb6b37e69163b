//! Handles executor subscription and delivers pending tasks.

use std::sync::Arc;

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::v1;
use protocol::v1::executor::{self, event};

use super::live::Stream;
use super::{Effect, ExecutorResponse, Transition};
use crate::outlet::Outlet;

impl Transition<'_> {
    /// Subscribes an executor and closes its previous stream. Its unacknowledged updates are processed, and the tasks
    /// that it has not received are delivered.
    pub(super) fn subscribe(
        &mut self,
        key: &ExecutorKey,
        subscribe: executor::call::Subscribe,
        outlet: Arc<dyn Outlet<executor::Event>>,
    ) -> ExecutorResponse {
        let Some(subscribed) = self.subscribed(key) else {
            return ExecutorResponse::Invalid("Executor cannot be found");
        };
        let number = self.live.next_stream();
        let stream = Stream { number, outlet };
        let live = self.live.executors.entry(key.clone()).or_default();
        if let Some(older) = live.stream.replace(stream.clone()) {
            self.effects.push(Effect::Supersede(older));
        }
        live.has_subscribed = true;
        // Events on the broken stream may have been lost. The call lists the tasks that arrived.
        live.delivered.clear();
        let known = self.state.executors.get(key).map(|executor| &executor.tasks);
        for task in subscribe.unacknowledged_tasks {
            if known.is_some_and(|known| known.contains(&task.task_id.value)) {
                live.mark_delivered(&task.task_id.value);
            }
        }
        live.has_received_task |= !subscribe.unacknowledged_updates.is_empty();
        let kills = std::mem::take(&mut live.kills);
        self.send_to_executor(key, &stream, subscribed);
        for update in subscribe.unacknowledged_updates {
            if self.validate_owner(key, &update.status).is_none()
                && (update.status.state().is_terminal()
                    || !self.is_full(&key.framework_id, &update.status))
            {
                self.executor_update(key, update.status);
            }
        }
        for (task_id, policy) in kills {
            let task = TaskKey { framework_id: key.framework_id.clone(), task_id };
            if self.state.tasks.get(&task).is_some_and(|task| !task.is_terminal()) {
                self.kill_in_executor(&task, key, policy);
            }
        }
        self.deliver_all(key);
        self.change_volumes(key);
        if self.state.executors.get(key).is_some_and(|executor| executor.is_shut_down) {
            self.end(key);
        } else {
            self.shut_down_if_idle(key);
        }
        ExecutorResponse::Subscribed { number }
    }

    fn subscribed(&self, key: &ExecutorKey) -> Option<executor::Event> {
        let executor = self.state.executors.get(key)?;
        let framework = self.state.frameworks.get(&key.framework_id)?;
        let mut agent_info = self.state.info.clone()?.0;
        agent_info.id = Some(self.state.agent_id().into());
        let mut executor_info = executor.info.0.clone();
        executor_info.framework_id = Some(key.framework_id.as_str().into());
        let subscribed = event::Subscribed {
            executor_info,
            framework_info: framework.0.clone(),
            agent_info,
            container_id: Some(executor.container_id.as_str().into()),
        };
        Some(executor::Event {
            r#type: Some(event::Type::Subscribed.into()),
            subscribed: Some(subscribed),
            ..Default::default()
        })
    }

    pub(super) fn deliver_all(&mut self, key: &ExecutorKey) {
        let live = self.live.executors.get(key);
        let is_new = |task_id: &str| live.is_some_and(|live| !live.delivered.contains(task_id));
        let waiting: Vec<(String, Option<u64>)> = self
            .tasks_of(key)
            .into_iter()
            .filter(|(task, known)| known.statuses.is_empty() && is_new(&task.task_id))
            .map(|(task, known)| (task.task_id, known.group))
            .collect();
        // The tasks of a group are adjacent in launch order.
        for together in waiting.chunk_by(|(_, one), (_, next)| one.is_some() && one == next) {
            let task_ids: Vec<String> =
                together.iter().map(|(task_id, _)| task_id.clone()).collect();
            self.deliver(key, &task_ids);
        }
    }

    /// Delivers a task or group. It stays pending until the executor is subscribed and has its volumes.
    pub(super) fn deliver(&mut self, key: &ExecutorKey, task_ids: &[String]) {
        let framework_id = &key.framework_id;
        let known = task_ids.iter().filter_map(|task_id| {
            let (framework_id, task_id) = (framework_id.clone(), task_id.clone());
            self.state.tasks.get(&TaskKey { framework_id, task_id })
        });
        let is_group = known.clone().any(|task| task.group.is_some());
        let infos: Vec<v1::TaskInfo> =
            known.filter_map(|task| task.info.as_ref()).map(|info| info.0.clone()).collect();
        let Some(executor) = self.state.executors.get(key).map(|known| known.info.0.clone()) else {
            return;
        };
        let Some(live) = self.live.executors.get_mut(key) else { return };
        let Some(stream) = live.stream.clone() else { return };
        if infos.iter().filter(|info| live.volumes.lack_any(&info.resources)).count() > 0 {
            return;
        }
        for task_id in task_ids {
            live.mark_delivered(task_id);
        }
        for event in launch_events(is_group, infos, &executor) {
            self.send_to_executor(key, &stream, event);
        }
    }
}

/// Builds one event for a group, or one for each task. Tasks of a group carry their `ExecutorInfo`.
fn launch_events(
    is_group: bool,
    tasks: Vec<v1::TaskInfo>,
    executor: &v1::ExecutorInfo,
) -> Vec<executor::Event> {
    let of = |r#type: event::Type| executor::Event {
        r#type: Some(r#type.into()),
        ..executor::Event::default()
    };
    if is_group {
        let named = |task| v1::TaskInfo { executor: Some(executor.clone()), ..task };
        let task_group = v1::TaskGroupInfo { tasks: tasks.into_iter().map(named).collect() };
        let launch_group = Some(event::LaunchGroup { task_group });
        return vec![executor::Event { launch_group, ..of(event::Type::LaunchGroup) }];
    }
    let launch =
        |task| executor::Event { launch: Some(event::Launch { task }), ..of(event::Type::Launch) };
    tasks.into_iter().map(launch).collect()
}

pub(super) fn kill_event(task_id: &str, kill_policy: Option<v1::KillPolicy>) -> executor::Event {
    executor::Event {
        r#type: Some(event::Type::Kill.into()),
        kill: Some(event::Kill { task_id: task_id.into(), kill_policy }),
        ..Default::default()
    }
}
