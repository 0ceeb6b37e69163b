//! Describes and starts the containers of tasks and executors.

use std::path::PathBuf;
use std::time::Duration;

use agent_model::environment::{self, ExecutorContext};
use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::{ContainerLaunch, ParentExecutor, Process, WorkloadLog};
use agent_model::sandbox_layout;
use agent_model::tokens::{self, Claims};
use protocol::access::user_of;
use protocol::v1;
use task_launch::Form;
use task_usage::names::workload_of;

use super::grace::{DEFAULT_KILL_GRACE, duration, kill_grace};
use super::live::LiveContainer;
use super::status::StatusReport;
use super::volumes::LiveVolumes;
use super::{Effect, Timer, Transition};
use crate::state::{Executor, Task};

impl Transition<'_> {
    /// Launches one of an executor's containers.
    pub(super) fn launch_container(&mut self, key: &ExecutorKey, container_id: &str) {
        if let Some(mut container) = self.container(key, container_id) {
            self.live.containers.insert(container.id.clone(), LiveContainer::default());
            if let Some(live) = self.live.executors.get_mut(key) {
                live.volumes = LiveVolumes::of(&container.share.resources);
            }
            if container.message.is_gated {
                return self.hold_launch(key, container_id);
            }
            container.slot = self.enter_slot(&container);
            let waits = container.needs_provisioning();
            self.effect(Effect::Launch(key.clone(), Box::new(container)));
            if let Some(task) = self.state.task_in(key, container_id).filter(|_| !waits) {
                // The framework acknowledges this update while the program starts, so TASK_RUNNING reaches it sooner.
                self.advance(&task, v1::TaskState::TaskStarting);
            }
        }
    }

    pub(super) fn container(
        &self,
        key: &ExecutorKey,
        container_id: &str,
    ) -> Option<ContainerLaunch> {
        let executor = self.state.executors.get(key)?;
        let framework = self.state.frameworks.get(&key.framework_id)?;
        let task_key = self.state.task_in(key, container_id);
        let task = match &task_key {
            Some(task) => Some(self.state.tasks.get(task)?.info.as_deref()?),
            None => self.first_task(key, executor),
        };
        let (command, info) = match task.filter(|_| executor.is_default()) {
            Some(task) => (task.command.clone(), task.container.clone()),
            None => (
                executor.info.command.clone(),
                executor.info.container.clone().or_else(|| self.settings.default_container.clone()),
            ),
        };
        let command = command.unwrap_or_default();
        let (sandbox, parent) = self.sandbox_of(key, container_id)?;
        let share = self.state.share_in(key, container_id);
        let role = share.resources.iter().find_map(|it| it.allocation_info.as_ref()?.role.clone());
        let mut environment = environment::variables(&ExecutorContext {
            framework,
            executor_id: &key.executor_id,
            task_id: task_key.as_ref().map(|task| task.task_id.as_str()),
            agent_id: self.state.agent_id(),
            agent_address: &self.settings.address,
            sandbox: &sandbox.to_string_lossy(),
            allocation_role: role.as_deref(),
            shutdown_grace: self.shutdown_grace(executor),
            recovery_timeout: self.settings.recovery_timeout,
        });
        let has_image = info.as_ref().is_some_and(|info| {
            info.docker.is_some() || info.mesos.as_ref().is_some_and(|it| it.image.is_some())
        });
        if !has_image {
            environment.extend(self.settings.host_environment.iter().cloned());
        }
        environment.extend(self.settings.environment.iter().cloned());
        let of_executor =
            task_launch::executor::message(&executor.info).filter(|_| task_key.is_none());
        if task_key.is_none() {
            environment.extend(self.executor_access(key, container_id, of_executor.is_some()));
        }
        let limit =
            task.filter(|_| task_key.is_some()).and_then(|task| task.max_completion_time.as_ref());
        let own = task_key.as_ref().and_then(|task| self.state.tasks.get(task));
        let mut message =
            own.map(|task| task.message(Some(&executor.info))).or(of_executor).unwrap_or_default();
        let task_info = own.and_then(|task| task.info.as_ref());
        message.is_typed = task_info.is_some_and(|info| Form::of(info) == Form::Typed);
        Some(ContainerLaunch {
            log: self.log_of(key, task_key.as_ref(), message.is_typed),
            id: container_id.to_owned(),
            sandbox,
            is_standalone: false,
            task: task_key,
            parent,
            user: user_of(Some(&command)).unwrap_or(&framework.user).to_owned(),
            command,
            info,
            share,
            environment,
            max_completion: limit.copied().map(duration),
            grace: task.map_or(DEFAULT_KILL_GRACE, |it| kill_grace(it, self.settings)),
            network_of: message
                .network_of
                .as_deref()
                .and_then(|task| self.container_of_task(key, task)),
            message,
            slot: None,
        })
    }

    /// Returns the log for the output of a task's container, or of an executor's.
    fn log_of(
        &self,
        key: &ExecutorKey,
        task: Option<&TaskKey>,
        is_typed: bool,
    ) -> Option<WorkloadLog> {
        let source = task.map_or(&key.executor_id, |task| &task.task_id);
        let workload = self.state.framework_workload(&key.framework_id);
        let workload = workload.or_else(|| workload_of(source).filter(|_| is_typed))?;
        Some(WorkloadLog {
            framework_id: key.framework_id.clone(),
            workload,
            source: source.clone(),
        })
    }

    /// Returns the container of a live task in the same framework as an executor.
    fn container_of_task(&self, beside: &ExecutorKey, task_id: &str) -> Option<String> {
        let key =
            TaskKey { framework_id: beside.framework_id.clone(), task_id: task_id.to_owned() };
        let executor_id =
            self.state.tasks.get(&key).filter(|it| !it.is_terminal())?.executor_id.clone()?;
        let executor = ExecutorKey { framework_id: key.framework_id, executor_id };
        self.state.executors.get(&executor)?.container_of(task_id).map(str::to_owned)
    }

    /// Returns the environment variables with which a custom executor reaches the agent.
    fn executor_access(
        &self,
        key: &ExecutorKey,
        container_id: &str,
        is_confined: bool,
    ) -> impl Iterator<Item = (String, String)> {
        let (prefix, socket) = if is_confined {
            (tokens::CONFINED_PREFIX, &self.settings.confined_socket)
        } else {
            ("", &self.settings.socket)
        };
        let socket = socket
            .as_ref()
            .map(|path| (environment::SOCKET.to_owned(), path.to_string_lossy().into_owned()));
        self.token(key, &format!("{prefix}{container_id}")).into_iter().chain(socket)
    }

    /// Returns the environment variable with the executor's authentication token.
    fn token(&self, key: &ExecutorKey, container_id: &str) -> Option<(String, String)> {
        let token = self.settings.tokens.as_ref()?.sign(&Claims {
            framework: key.framework_id.clone(),
            executor: key.executor_id.clone(),
            container: container_id.to_owned(),
        });
        Some((tokens::VARIABLE.to_owned(), token))
    }

    /// Returns a container's sandbox, and its parent if that is a default executor.
    pub(super) fn sandbox_of(
        &self,
        key: &ExecutorKey,
        container_id: &str,
    ) -> Option<(PathBuf, Option<ParentExecutor>)> {
        let executor = self.state.executors.get(key)?;
        let framework = self.state.frameworks.get(&key.framework_id)?;
        let work_dir = &self.settings.work_dir;
        let executor_sandbox =
            sandbox_layout::path(work_dir, self.state.agent_id(), key, &executor.container_id);
        if !executor.is_default() {
            return Some((executor_sandbox, None));
        }
        let own = sandbox_layout::nested(&executor_sandbox, container_id);
        let parent = ParentExecutor {
            sandbox: executor_sandbox,
            user: framework.user.clone(),
            resources: executor.info.resources.clone(),
            info: executor.info.container.clone(),
            task_id: Some(executor.task_in(key, container_id)?.to_owned()),
        };
        Some((own, Some(parent)))
    }

    fn first_task(&self, key: &ExecutorKey, executor: &Executor) -> Option<&v1::TaskInfo> {
        let task_id = executor.tasks.first()?.clone();
        let task =
            self.state.tasks.get(&TaskKey { framework_id: key.framework_id.clone(), task_id });
        task?.info.as_deref()
    }

    /// Returns the executor's tasks in launch order.
    pub(super) fn tasks_of(&self, key: &ExecutorKey) -> Vec<(TaskKey, &Task)> {
        let Some(executor) = self.state.executors.get(key) else { return Vec::new() };
        let framework_id = &key.framework_id;
        let mut tasks: Vec<_> = executor
            .tasks
            .iter()
            .map(|task_id| TaskKey { framework_id: framework_id.clone(), task_id: task_id.clone() })
            .filter_map(|key| self.state.tasks.get(&key).map(|task| (key, task)))
            .collect();
        tasks.sort_by_key(|(_, task)| task.launch_order);
        tasks
    }

    pub(super) fn container_started(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        process: Process,
        networks: Vec<v1::NetworkInfo>,
        (image_digest, skipped_edits): (Option<String>, Option<task_launch::SkippedEdits>),
    ) {
        let Some(executor) = self.current(key, container_id) else { return };
        let is_shut_down = executor.is_shut_down;
        let live = self.live.containers.entry(container_id.to_owned()).or_default();
        live.process = Some(process);
        (live.networks, live.image_digest, live.skipped_edits) =
            (networks, image_digest, skipped_edits);
        let kill = live.kill_at_start.take();
        self.remove_predecessor(container_id);
        if let Some(task) = self.state.task_in(key, container_id) {
            self.begin_checks(key, &task, container_id);
            self.report_running(&task);
        } else {
            let timer = Timer::Registration {
                executor: key.clone(),
                container_id: container_id.to_owned(),
                is_again: false,
            };
            self.live.timers.set(self.now + self.settings.registration_timeout, timer);
            self.change_volumes(key);
        }
        self.watch_slot(key, container_id);
        self.effect(Effect::Await(key.clone(), container_id.to_owned()));
        let kill = kill.or(is_shut_down.then_some(Duration::ZERO));
        if let Some(grace) = kill {
            self.effect(Effect::Kill { container_id: container_id.to_owned(), grace });
        }
    }

    /// Sends `TASK_STARTING` and `TASK_RUNNING` for a task whose executor the agent emulates, unless already sent.
    pub(super) fn report_running(&mut self, task: &TaskKey) {
        self.advance(task, v1::TaskState::TaskStarting);
        self.advance(task, v1::TaskState::TaskRunning);
    }

    /// Sends `TASK_STARTING` or `TASK_RUNNING` if it is the task's next state.
    pub(super) fn advance(&mut self, task: &TaskKey, next: v1::TaskState) {
        let before = match next {
            v1::TaskState::TaskStarting => v1::TaskState::TaskStaging,
            _ => v1::TaskState::TaskStarting,
        };
        let known = self.state.tasks.get(task).filter(|known| known.state() == before);
        let Some(executor_id) = known.and_then(|known| known.executor_id.clone()) else { return };
        self.report(task, Some(&executor_id), StatusReport::of_command(next));
    }

    /// Returns the executor if this container is one of its running containers.
    pub(super) fn current(&self, key: &ExecutorKey, container_id: &str) -> Option<&Executor> {
        let executor = self.state.executors.get(key)?;
        executor.running_containers().iter().any(|known| known == container_id).then_some(executor)
    }
}
