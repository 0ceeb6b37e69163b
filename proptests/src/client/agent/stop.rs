//! Model agent: shuts down executors and frameworks, and reports completion.

use std::sync::Arc;

use statemachine::framework::Stopped;
use statemachine::task::ExecutorExited;
use statemachine::{ExecutorId, TaskState};

use super::{Agent, Fate, send};
use crate::bug::Bug;
use crate::client::container::POD;
use crate::nature::Nature;

impl Agent {
    /// One of its executors dies, with all its tasks.
    pub fn crash_executor(&mut self, nature: &mut Nature) {
        let executors: Vec<_> = self.disk.executors.iter().cloned().collect();
        if let Some((framework, executor)) = nature.dice.pick(&executors).cloned() {
            self.end_executor(&framework, &executor, TaskState::Failed, nature);
        }
    }

    /// Ends the executor of a framework's groups if none of its tasks is left.
    pub(super) fn end_pod(&mut self, framework: &Arc<str>, nature: &mut Nature) {
        let pod = ExecutorId::from(POD);
        let mut tasks = self.disk.tasks.iter().filter(|(task, _)| task.0 == *framework);
        if !tasks.any(|(_, known)| known.executor.as_ref() == Some(&pod)) {
            self.end_executor(framework, &pod, TaskState::Finished, nature);
        }
    }

    pub(super) fn end_executor(
        &mut self,
        framework: &Arc<str>,
        executor: &ExecutorId,
        end: TaskState,
        nature: &mut Nature,
    ) {
        if !self.disk.executors.remove(&(framework.clone(), executor.clone())) {
            return;
        }
        for task in self.containers.of_executor(framework, executor) {
            if let Some(container) = self.containers.all.get_mut(&task) {
                container.fate = Fate::Ended(end);
            }
            self.observe(&task, end, nature);
        }
        if let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) {
            let (framework, executor) = (framework.clone(), executor.clone());
            let exited = ExecutorExited { agent, session, framework, executor, status: -1 };
            send(session, exited.into(), nature);
        }
    }

    /// All of a framework is to end, and only that it has is said.
    pub(super) fn shut_down(&mut self, framework: &Arc<str>, nature: &mut Nature) {
        nature.note(format_args!("agent {} shuts framework {framework} down", self.number));
        self.disk.tasks.retain(|task, _| task.0 != *framework);
        self.disk.executors.retain(|executor| executor.0 != *framework);
        self.containers.end_framework(self.number, framework, nature);
        self.stopping.insert(framework.clone());
        self.tell_stopped(framework, nature);
    }

    /// Says that nothing of a framework runs, if that is so and the leader waits to hear it.
    pub(super) fn tell_stopped(&mut self, framework: &Arc<str>, nature: &mut Nature) {
        let runs = self.running().contains(framework) && !nature.has(Bug::StoppedTooEarly);
        if runs || !self.stopping.remove(framework) {
            return;
        }
        if let (Some(session), Some(agent)) = (self.connection.ready(), self.disk.id) {
            let framework = framework.clone();
            send(session, Stopped { agent, session, framework }.into(), nature);
        }
    }
}
