//! Simulated messages from the master.

use agent_model::keys::{ExecutorKey, TaskKey};
use protocol::agents::{self, to_agent};
use protocol::v1;

use super::world::World;
use super::{FRAMEWORK, null_outlet};
use crate::decide::Input;

impl World {
    pub(super) fn direct(&mut self, message: to_agent::Message) {
        self.take(Input::Directive(Box::new(message)));
    }

    pub(super) fn connect(&mut self) {
        let (reply, _) = futures::channel::oneshot::channel();
        self.take(Input::Greeting { reply });
        let welcome = agents::Welcome {
            cluster_id: "c".to_owned(),
            agent_id: "a".to_owned(),
            term: 1,
            ..Default::default()
        };
        let outbound = null_outlet();
        let (reply, _) = futures::channel::oneshot::channel();
        self.take(Input::Welcomed { welcome, outbound, reply });
        // The Hello listed the running executors.
        self.ended.clear();
        self.ledger = self.running().cloned().collect();
        if self.waits {
            self.shut_framework_down();
        }
    }

    pub(super) fn launch(&mut self, executor: Option<u8>) {
        self.index += 1;
        let mut task =
            v1::TaskInfo { task_id: format!("t{}", self.index).into(), ..Default::default() };
        let mut starts = true;
        match executor {
            Some(number) => {
                let executor_id = format!("e{number}");
                starts = self.track_executor(&executor_id);
                let executor_id = executor_id.into();
                task.executor = Some(v1::ExecutorInfo { executor_id, ..Default::default() });
            }
            None => task.command = Some(v1::CommandInfo::default()),
        }
        self.launch_task(task, starts);
    }

    pub(super) fn launch_task(&mut self, task: v1::TaskInfo, starts_executor: bool) {
        let launch = self.launch_of(task, starts_executor);
        self.launches.push(launch.clone());
        self.direct(launch);
    }

    pub(super) fn launch_of(&self, task: v1::TaskInfo, starts_executor: bool) -> to_agent::Message {
        let launch = agents::Launch {
            index: self.index,
            framework: Some(framework()),
            task: Some(task),
            starts_executor: Some(starts_executor),
        };
        to_agent::Message::Launch(launch.into())
    }

    pub(super) fn launch_group(&mut self, number: u8, is_default: bool, count: usize) {
        self.index += 1;
        let task = |position: usize| {
            let more = if position == 0 { String::new() } else { format!(".{position}") };
            v1::TaskInfo { task_id: format!("t{}{more}", self.index).into(), ..Default::default() }
        };
        let tasks = (0..count).map(task).collect();
        let (kind, prefix) = if is_default {
            (v1::executor_info::Type::Default, 'p')
        } else {
            (v1::executor_info::Type::Custom, 'e')
        };
        let executor_id = format!("{prefix}{number}");
        let starts_executor = self.track_executor(&executor_id);
        let launch = agents::LaunchGroup {
            index: self.index,
            framework: Some(framework()),
            executor: Some(v1::ExecutorInfo {
                executor_id: executor_id.into(),
                r#type: Some(kind.into()),
                ..Default::default()
            }),
            tasks,
            starts_executor,
        };
        let launch = to_agent::Message::LaunchGroup(launch.into());
        self.launches.push(launch.clone());
        self.direct(launch);
    }

    /// Adds an executor to the master's accounting. Returns whether it is new.
    pub(super) fn track_executor(&mut self, executor_id: &str) -> bool {
        let (framework_id, executor_id) = (FRAMEWORK.to_owned(), executor_id.to_owned());
        self.ledger.insert(ExecutorKey { framework_id, executor_id })
    }

    pub(super) fn shut_framework_down(&mut self) {
        self.waits = true;
        self.direct(to_agent::Message::ShutdownFramework(agents::ShutdownFramework {
            framework_id: FRAMEWORK.to_owned(),
            // It applies regardless of earlier directives.
            index: 0,
        }));
    }

    pub(super) fn acknowledge(&mut self, number: usize) {
        let pending: Vec<_> = self
            .state
            .tasks
            .iter()
            .filter_map(|(key, task)| {
                Some((key.clone(), task.unacknowledged.first()?.uuid.clone()?))
            })
            .collect();
        let Some((key, uuid)) =
            number.checked_rem(pending.len()).and_then(|position| pending.get(position))
        else {
            return;
        };
        assert!(self.reported.contains_key(key), "the oldest update was sent");
        self.direct(to_agent::Message::Acknowledge(agents::Acknowledge {
            framework_id: key.framework_id.clone(),
            task_id: key.task_id.clone(),
            uuid: uuid.clone().into(),
        }));
    }

    pub(super) fn kill(&mut self, number: usize) {
        let task_id = format!("t{}", number % (self.index as usize + 1));
        let framework_id = FRAMEWORK.to_owned();
        let key = TaskKey { framework_id: framework_id.clone(), task_id: task_id.clone() };
        // The master kills only tasks that it tracks.
        if self.state.tasks.contains_key(&key) {
            self.direct(to_agent::Message::Kill(agents::Kill {
                framework_id,
                task_id,
                kill_policy: None,
                is_permanent: false,
            }));
        }
    }
}

fn framework() -> v1::FrameworkInfo {
    let principal = Some("namespace:team".to_owned());
    v1::FrameworkInfo { id: Some(FRAMEWORK.into()), principal, ..Default::default() }
}
