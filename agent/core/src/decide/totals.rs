//! Keeps each custom executor's task totals in step with the recorded events.

use agent_model::allocation::Allocation;
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::totals::TaskTotals;

use super::Transition;
use super::launch::executor_key;
use super::live::LiveState;
use crate::state::event::Event;

impl Transition<'_> {
    /// Returns what an executor and its unfinished tasks may use together.
    pub(super) fn allocation(&mut self, key: &ExecutorKey) -> Allocation {
        let executor = self.state.executors.get(key).filter(|executor| executor.is_custom());
        let (Some(executor), Some(live)) = (executor, self.live.executors.get_mut(key)) else {
            return self.state.share_of(key);
        };
        let totals = live.totals.get_or_insert_with(|| {
            let mut totals = TaskTotals::default();
            self.state.unfinished_of(key).for_each(|task| totals.add(task));
            totals
        });
        totals.allocation(&executor.info.resources)
    }

    /// Accounts for an event that is about to be applied.
    pub(super) fn update_totals(&mut self, event: &Event) {
        match event {
            Event::TaskLaunched(launch) => {
                let key = executor_key(&launch.framework, &launch.executor);
                if let Some(totals) = totals(self.live, &key) {
                    totals.add(&launch.task);
                }
            }
            Event::GroupLaunched(launch) => {
                let key = executor_key(&launch.framework, &launch.executor);
                let Some(totals) = totals(self.live, &key) else { return };
                for grouped in &launch.tasks {
                    totals.add(&grouped.task);
                }
            }
            Event::UpdateStored { framework_id, status } if status.state().is_terminal() => {
                let task = self.state.tasks.get(&TaskKey::of(framework_id, status));
                if let Some(task) = task.filter(|task| !task.is_terminal())
                    && let (Some(info), Some(executor_id)) = (&task.info, task.executor_id.clone())
                    && let key = (ExecutorKey { framework_id: framework_id.clone(), executor_id })
                    && let Some(totals) = totals(self.live, &key)
                {
                    totals.remove(info);
                }
            }
            Event::FrameworkShutDown { .. } | Event::Unregistered => {
                self.live.executors.values_mut().for_each(|live| live.totals = None);
            }
            _ => {}
        }
    }
}

fn totals<'a>(live: &'a mut LiveState, key: &ExecutorKey) -> Option<&'a mut TaskTotals> {
    live.executors.get_mut(key)?.totals.as_mut()
}
