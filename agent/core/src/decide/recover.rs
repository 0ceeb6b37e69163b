//! Recovers the containers of a previous agent run.

use std::time::Duration;

use agent_model::container_id;
use agent_model::exit::Exit;
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::{LaunchFailure, Process, RecoveredContainer};
use protocol::v1;

use super::live::{LiveContainer, LiveExecutor};
use super::volumes::volumes_in;
use super::{Effect, Timer, Transition};
use crate::state::event::Event;
use crate::state::wire::Wire;

impl Transition<'_> {
    /// Becomes a new agent, with the same reservations and volumes, if the host was renamed during a reboot. The
    /// masters tie an agent ID to its hostname.
    pub fn forget_identity_if_renamed(&mut self, info: &v1::AgentInfo) {
        let before = self.state.taken.as_ref().or(self.state.info.as_ref());
        if self.state.identity.is_some() && before.is_some_and(|it| it.hostname != info.hostname) {
            self.record(Event::Unregistered);
        }
    }

    /// Records the boot id and `AgentInfo` with which the agent starts.
    pub fn start(&mut self, boot_id: &str, info: &v1::AgentInfo) {
        let is_new = self.state.boot_id != boot_id || self.state.info.as_deref() != Some(info);
        if is_new {
            let info = Wire(info.clone());
            self.record(Event::Started { boot_id: boot_id.to_owned(), info });
        }
        // Timers are lost on restart, so idle default executors are terminated now.
        let executors: Vec<ExecutorKey> = self.state.executors.keys().cloned().collect();
        for executor in executors {
            self.end_if_idle(&executor);
        }
        self.effect(Effect::Volumes(self.volumes_since()));
    }

    /// Resumes an executor's container that recovery has inspected.
    pub fn recover_container(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        found: RecoveredContainer,
        networks: Vec<v1::NetworkInfo>,
    ) {
        if !self.state.executors.contains_key(key) {
            return;
        }
        self.live.executors.entry(key.clone()).or_default();
        match found {
            _ if crate::planted("LaunchesForgotten") => self.launch_again(key, container_id),
            _ if crate::planted("ContainersForgotten") => {
                self.container_exited(key, container_id, &Exit::default());
            }
            RecoveredContainer::Gone(exit) => self.container_exited(key, container_id, &exit),
            // The runtime directory was wiped.
            RecoveredContainer::NeverRan if self.has_run(key, container_id) => {
                let failure = Some("The container's runtime state is missing".to_owned());
                self.container_exited(key, container_id, &Exit { failure, ..Exit::default() });
            }
            RecoveredContainer::NeverRan => self.launch_again(key, container_id),
            RecoveredContainer::Adopted { process } => {
                self.adopt(key, container_id, process, networks);
            }
        }
        self.review_gates();
    }

    /// Returns whether a task is known to have run in this container.
    fn has_run(&self, key: &ExecutorKey, container_id: &str) -> bool {
        let own = self.state.task_in(key, container_id);
        let is_in = |task: &TaskKey| own.as_ref().is_none_or(|own| own == task);
        let tasks = self.tasks_of(key).into_iter().filter(|(task, _)| is_in(task));
        let starts = [v1::TaskState::TaskStaging, v1::TaskState::TaskStarting];
        tasks.map(|(_, task)| task.state()).any(|state| !starts.contains(&state))
    }

    fn adopt(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        process: Option<Process>,
        networks: Vec<v1::NetworkInfo>,
    ) {
        let Some(executor) = self.state.executors.get(key) else { return };
        let is_custom = executor.is_custom();
        let must_terminate = executor.is_shut_down || executor.preempted.contains(container_id);
        let has_received_task = !executor.is_silent;
        let live = LiveExecutor { has_received_task, is_adopted: true, ..LiveExecutor::default() };
        self.live.executors.insert(key.clone(), live);
        // Hooks terminate with the agent, so those of an unfinished start run again.
        let starting =
            if self.has_run(key, container_id) { None } else { self.container(key, container_id) };
        let with_hooks = starting.filter(|it| !it.message.post_start.is_empty());
        let process = process.filter(|_| with_hooks.is_none());
        let has_started = process.is_some();
        let kill_at_start = must_terminate.then_some(Duration::ZERO);
        let live = LiveContainer { process, networks, kill_at_start, ..LiveContainer::default() };
        self.live.containers.insert(container_id.to_owned(), live);
        let share = self.state.share_in(key, container_id);
        let has_volumes = !volumes_in(&self.state.resources_of(key)).is_empty();
        self.effect(Effect::Update { container_id: container_id.to_owned(), share });
        if let Some(container) = has_volumes.then(|| self.container(key, container_id)).flatten() {
            self.effect(Effect::Adopt(Box::new(container)));
        }
        self.live.resized.insert(key.clone());
        let task = self.state.task_in(key, container_id);
        if let Some(task) = task.as_ref().filter(|_| has_started) {
            self.begin_checks(key, task, container_id);
            self.report_running(task);
            self.watch_slot(key, container_id);
        }
        self.effect(match with_hooks {
            Some(container) => Effect::FinishStart(key.clone(), Box::new(container)),
            None if has_started => Effect::Await(key.clone(), container_id.to_owned()),
            None => Effect::AwaitStart(key.clone(), container_id.to_owned()),
        });
        if must_terminate {
            let container_id = container_id.to_owned();
            self.effect(Effect::Kill { container_id, grace: Duration::ZERO });
        } else if let Some(task) = task.filter(|task| self.is_doomed(task)) {
            self.kill_emulated(&task, key, None);
        } else if is_custom && has_started {
            let (executor, container_id) = (key.clone(), container_id.to_owned());
            let timer = Timer::Registration { executor, container_id, is_again: true };
            self.live.timers.set(self.now + self.settings.reregistration_timeout, timer);
        }
    }

    /// Relaunches the tasks of a container that never started in a new container.
    fn launch_again(&mut self, key: &ExecutorKey, old: &str) {
        if let Some((sandbox, _)) = self.sandbox_of(key, old) {
            // It may hold partially fetched files.
            self.effect(Effect::RemoveSandbox(sandbox));
        }
        let Some(executor) = self.state.executors.get(key) else { return };
        if executor.preempted.contains(old) {
            return self.container_not_launched(key, old, &LaunchFailure::Cancelled);
        }
        let (is_shut_down, is_default) = (executor.is_shut_down, executor.is_default());
        let container_id = if is_default {
            container_id::within(&executor.container_id, &self.new_container_id())
        } else {
            self.new_container_id()
        };
        let task = self.state.task_in(key, old);
        let is_doomed = task.as_ref().is_some_and(|task| self.is_doomed(task));
        let task_id = task.filter(|_| is_default).map(|task| task.task_id);
        let (executor, new) = (key.clone(), container_id.clone());
        self.record(Event::ContainerReplaced { executor, container_id: new, task_id });
        self.live.containers.remove(old);
        self.clean_up(old.to_owned());
        if is_doomed {
            self.container_not_launched(key, &container_id, &LaunchFailure::Cancelled);
        } else if is_shut_down {
            self.container_exited(key, &container_id, &Exit::default());
        } else {
            if is_default {
                self.share(key);
            }
            self.launch_container(key, &container_id);
        }
    }

    fn is_doomed(&self, task: &TaskKey) -> bool {
        self.state.tasks.get(task).is_some_and(|task| task.is_doomed)
    }
}
