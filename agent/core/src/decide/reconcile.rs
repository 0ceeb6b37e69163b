//! Reconciles tasks that the master expects but the agent did not report, or whose latest update it may have lost.

use agent_model::keys::TaskKey;
use protocol::agents::Reconcile;
use protocol::v1;
use protocol::v1::task_status::Reason;

use super::Transition;
use super::status::StatusReport;

impl Transition<'_> {
    /// Sends a terminal update for each task that the agent does not have. It is retried until acknowledged.
    pub(super) fn reconcile(&mut self, reconcile: Reconcile) {
        let state = if reconcile.partition_aware {
            v1::TaskState::TaskDropped
        } else {
            v1::TaskState::TaskLost
        };
        for task in reconcile.tasks {
            let framework_id = reconcile.framework_id.clone();
            let key = TaskKey { framework_id, task_id: task.task_id.value };
            if self.state.tasks.contains_key(&key) {
                self.repeat_status(&key);
            } else {
                let text = "Reconciliation: task unknown to the agent";
                let executor_id = task.executor_id.map(|id| id.value);
                let update = StatusReport::of_agent(state, Reason::Reconciliation, text);
                self.report(&key, executor_id.as_deref(), update);
            }
        }
    }

    /// Sends the latest update of a running task again under a new uuid, unless an update is on its way.
    fn repeat_status(&mut self, key: &TaskKey) {
        let task = self.state.tasks.get(key).filter(|it| it.unacknowledged.is_empty());
        let latest = task.and_then(|it| it.statuses.last());
        let Some(latest) = latest.filter(|it| it.state() == v1::TaskState::TaskRunning) else {
            return;
        };
        let status = v1::TaskStatus {
            // With its own reason, a failed health check would count twice.
            reason: Some(Reason::Reconciliation.into()),
            uuid: Some(self.settings.uuids.generate().as_bytes().to_vec()),
            timestamp: Some(self.clock),
            ..latest.0.clone()
        };
        self.store(&key.framework_id, status);
    }
}
