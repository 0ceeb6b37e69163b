//! Model agent: starts each launch exactly once.

use std::sync::Arc;

use statemachine::TaskState;
use statemachine::resources::{Name, Scalar};
use statemachine::task::{Executor, Task};

use super::{Agent, Known};
use crate::client::container::{Container, SERVICE};
use crate::invariants::launches;
use crate::nature::Nature;

impl Agent {
    /// Starts tasks that were launched together, once.
    pub(super) fn launch(
        &mut self,
        framework: &Arc<str>,
        tasks: &[Arc<Task>],
        executor: Option<&Executor>,
        nature: &mut Nature,
    ) {
        let Some(launched) = tasks.first().map(|task| task.launched) else { return };
        if launched <= self.disk.last_launch {
            return;
        }
        self.disk.last_launch = launched;
        let starts = tasks.iter().all(|task| task.starts(executor));
        for task in tasks {
            let executor = task.executor.clone().map(|id| (framework.clone(), id));
            if !starts && executor.is_some_and(|executor| !self.disk.executors.contains(&executor))
            {
                // it ended while the task was on its way
                let name = (framework.clone(), task.key.task.clone());
                self.disk.tasks.insert(name.clone(), Known::new(None));
                self.observe(&name, TaskState::Failed, nature);
            } else {
                self.start_task(framework, task, nature);
            }
        }
    }

    fn start_task(&mut self, framework: &Arc<str>, task: &Task, nature: &mut Nature) {
        let name = (framework.clone(), task.key.task.clone());
        let finding = nature.oracle.launches.started(self.number, &name);
        nature.oracle.judge(finding);
        nature.note(format_args!("agent {} launches {} of {}", self.number, name.1, name.0));
        if let Some(executor) = &task.executor {
            self.disk.executors.insert((framework.clone(), executor.clone()));
        }
        self.disk.tasks.insert(name.clone(), Known::new(task.executor.clone()));
        // what is lent out is beyond what it has
        let firm = task.resources.filtered(|resource| !resource.revocable);
        let cpus = firm.scalar(&Name::Cpus);
        let has = statemachine::testing::resources(&self.resources).scalar(&Name::Cpus);
        let runs = Scalar(self.containers.cpus().0 + cpus.0);
        nature.oracle.judge(launches::fits(self.number, runs, has));
        let container = Container {
            executor: task.executor.clone(),
            cpus,
            lasts: *task.payload == *SERVICE,
            ..Container::default()
        };
        self.containers.start(self.number, &name, container, nature);
        self.observe(&name, TaskState::Starting, nature);
    }
}
