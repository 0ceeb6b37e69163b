//! The registration of an agent whose tasks have ended while it had no masters.

use std::sync::Arc;

use statemachine::adoption::AdmitAgent;
use statemachine::{AgentId, Reason, Status, TaskId, TaskState, Time};

use super::Harness;

/// Makes a registration with restored masters report the selected tasks as failed.
pub fn fail_tasks(admission: &mut AdmitAgent, now: Time, has_ended: impl Fn(&TaskId) -> bool) {
    for report in admission.register.tasks.iter_mut().filter(|it| has_ended(&it.task)) {
        report.state = TaskState::Failed;
    }
    let frameworks = admission.inventory.iter_mut().flat_map(|it| it.frameworks.values_mut());
    for (_, task) in frameworks.flat_map(|it| &mut it.tasks).filter(|(id, _)| has_ended(id)) {
        task.status = Some(Arc::new(Status::by_master(TaskState::Failed, Reason(0), "ended", now)));
    }
}

impl Harness {
    /// Sends the final updates of the tasks that an agent has registered as ended.
    pub fn report_ended_tasks(&mut self, agent: AgentId) {
        let tasks = self.cluster().tasks.clone();
        for task in tasks.values().filter(|it| it.agent == agent && it.state.is_terminal()) {
            self.report_task(task, task.state, None);
        }
    }
}
