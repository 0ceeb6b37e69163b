//! Relays the reports and assignments of [task slots](task_slots). Their shims hold the state, so nothing is checkpointed.

use std::collections::BTreeMap;

use agent_model::keys::ExecutorKey;
use task_orders::Notice;
use task_slots::{Assignment, Progress, Removal, Report, Usage};

use super::{Effect, Transition};

impl Transition<'_> {
    /// Follows the progress of a container that has started, if it may be a slot.
    pub(super) fn watch_slot(&mut self, key: &ExecutorKey, container_id: &str) {
        let task =
            self.state.task_in(key, container_id).and_then(|task| self.state.tasks.get(&task));
        if task.is_some_and(|task| task.is_command && task.message(None).may_be_slot) {
            self.effect(Effect::WatchSlot(key.clone(), container_id.to_owned()));
        }
    }

    /// Sends each framework the progress of its slots in one message.
    pub(super) fn report_slots(&mut self, slots: Vec<(ExecutorKey, Progress, Vec<Usage>)>) {
        let mut reports = BTreeMap::<String, Vec<Report>>::new();
        for (ExecutorKey { framework_id, executor_id: task }, progress, earlier) in slots {
            reports.entry(framework_id).or_default().push(Report { task, progress, earlier });
        }
        for (framework, reports) in reports {
            self.notify(Notice::SlotsProgressed { framework, reports });
        }
    }

    /// Deletes the sandboxes of a framework's removed job, unless one of its tasks still runs.
    pub(super) fn remove_job(&mut self, framework_id: &str, removal: Removal) {
        let is_running = self.state.executors.iter().any(|(key, executor)| {
            !executor.has_ended
                && key.framework_id == framework_id
                && removal.covers(&key.executor_id)
        });
        if !is_running {
            let (agent_id, framework_id) =
                (self.state.agent_id().to_owned(), framework_id.to_owned());
            self.effect(Effect::RemoveJob { agent_id, framework_id, removal });
        }
    }

    /// Passes a framework's assignments to its own slots.
    pub(super) fn assign_slots(&mut self, framework_id: &str, assignments: Vec<Assignment>) {
        for assignment in assignments {
            let executor_id = assignment.task.clone();
            let key = ExecutorKey { framework_id: framework_id.to_owned(), executor_id };
            let executor = self.state.executors.get(&key);
            if let Some(executor) = executor.filter(|it| it.is_command && !it.has_ended) {
                let container_id = executor.container_id.clone();
                self.effect(Effect::AssignSlot { container_id, assignment });
            }
        }
    }
}
