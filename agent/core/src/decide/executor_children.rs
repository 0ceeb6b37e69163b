//! Client containers nested directly in a default executor's container.
//!
//! That container has no process whose namespaces could be joined, so they are launched like the executor's tasks. They use
//! the executor's cgroup and network, so the executor terminates only after they have.

use std::path::PathBuf;

use agent_model::keys::ExecutorKey;
use agent_model::launch::{ContainerLaunch, ParentExecutor};
use agent_model::{container_id, environment, sandbox_layout};
use protocol::access::user_of;
use protocol::v1::agent::call::LaunchContainer;
use task_launch::LaunchMessage;

use super::Transition;
use super::client_container::own_allocation;
use super::grace::DEFAULT_KILL_GRACE;
use crate::state::Executor;

impl Transition<'_> {
    /// Returns the running default executor that has this container.
    pub(super) fn default_executor(&self, id: &str) -> Option<(&ExecutorKey, &Executor)> {
        let mut executors = self.state.executors.iter();
        executors.find(|(_, it)| it.container_id == id && it.is_default() && !it.has_ended)
    }

    /// Returns the sandbox of a container's parent, if the parent is a running default executor.
    pub(super) fn executor_sandbox_above(&self, id: &str) -> Option<PathBuf> {
        let parent = container_id::parent(id)?;
        let (key, _) = self.default_executor(parent)?;
        Some(sandbox_layout::path(&self.settings.work_dir, self.state.agent_id(), key, parent))
    }

    /// Builds the launch request, if the container's parent is a running default executor.
    pub(super) fn executor_child(
        &self,
        id: &str,
        launch: &LaunchContainer,
    ) -> Option<ContainerLaunch> {
        let (key, executor) = self.default_executor(container_id::parent(id)?)?;
        let parent = ParentExecutor {
            sandbox: self.executor_sandbox_above(id)?,
            user: self.state.frameworks.get(&key.framework_id)?.user.clone(),
            resources: executor.info.resources.clone(),
            info: executor.info.container.clone(),
            task_id: None,
        };
        let sandbox = sandbox_layout::nested(&parent.sandbox, id);
        let user = user_of(launch.command.as_ref()).or(user_of(executor.info.command.as_ref()));
        // It may be the first container to join the pod's network.
        let mut tasks = self.tasks_of(key).into_iter();
        let workload = tasks.find_map(|(_, task)| task.message(Some(&executor.info)).workload);
        Some(ContainerLaunch {
            message: LaunchMessage { workload, ..LaunchMessage::default() },
            id: id.to_owned(),
            environment: environment::of_standalone(&self.settings.address, &sandbox),
            sandbox,
            user: user.unwrap_or(&parent.user).to_owned(),
            parent: Some(parent),
            command: launch.command.clone().unwrap_or_default(),
            info: launch.container.clone(),
            share: own_allocation(id, launch),
            grace: DEFAULT_KILL_GRACE,
            ..ContainerLaunch::default()
        })
    }

    /// Kills the client containers of an idle default executor. Returns true, and discards them, once all have terminated.
    pub(super) fn stop_executor_children(&mut self, key: &ExecutorKey) -> bool {
        let Some(executor) = self.state.executors.get(key) else { return true };
        let is_child = |id: &&String| container_id::parent(id) == Some(&executor.container_id);
        let children: Vec<_> =
            self.state.client_containers.keys().filter(is_child).cloned().collect();
        let running: Vec<_> = self.running_client_containers().filter(is_child).cloned().collect();
        if running.is_empty() {
            for id in children {
                self.discard(id, false, None);
            }
            return true;
        }
        for id in running {
            self.kill_client_container(&id, libc::SIGKILL);
            self.live.awaited_children.insert(id, key.clone());
        }
        false
    }

    /// Continues the termination of a default executor that was waiting for this container.
    pub(super) fn executor_child_stopped(&mut self, id: &str) {
        if let Some(key) = self.live.awaited_children.remove(id)
            && !self.live.awaited_children.values().any(|other| *other == key)
        {
            self.end_if_idle(&key);
        }
    }
}
