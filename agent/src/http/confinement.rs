//! Confines a request that a master relays for a user to the one executor that the master has authorized.

use std::path::Path;

use agent_containers::storage::volume_paths::VolumePath;
use agent_model::container_id;
use agent_model::keys::ExecutorKey;
use agent_model::volume::Volume;
use http::HeaderMap;
use protocol_server::http::TASK_HEADER;
use protocol_server::http::query::parameter;

use crate::runtime::event_loop::AgentData;

/// The files and containers that a request may reach. It only ever restricts, so any client may send it.
#[derive(Debug, Clone)]
pub(super) struct Confinement {
    executor: ExecutorKey,
    has_volumes: bool,
}

impl Confinement {
    /// Reads the header, if there is one.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        Some(Self::parse(headers.get(TASK_HEADER)?.to_str().unwrap_or_default()))
    }

    /// Parses a value of the header.
    pub(super) fn parse(text: &str) -> Self {
        let value = |name| parameter(text, name).unwrap_or_default();
        let executor =
            ExecutorKey { framework_id: value("framework"), executor_id: value("executor") };
        Self { executor, has_volumes: value("volumes") == "true" }
    }

    /// Returns whether a container is the executor's, or is nested in that one.
    pub(super) fn has_container(&self, data: &AgentData, id: &str) -> bool {
        data.state
            .executors
            .get(&self.executor)
            .is_some_and(|it| it.container_id == container_id::outermost(id))
    }

    /// Returns the directories that the request may read: the executor's sandboxes, and the volumes that it uses now.
    pub(super) fn directories(&self, data: &AgentData, work_dir: &Path) -> Vec<std::path::PathBuf> {
        let ExecutorKey { framework_id, executor_id } = &self.executor;
        let agent = work_dir.join("slaves").join(data.state.agent_id());
        let sandboxes =
            agent.join("frameworks").join(framework_id).join("executors").join(executor_id);
        let own = data.state.executors.get(&self.executor).filter(|it| !it.has_ended);
        let of_tasks = data.state.unfinished_of(&self.executor).flat_map(|it| &it.resources);
        let resources = own.into_iter().flat_map(|it| &it.info.resources).chain(of_tasks);
        let volumes = resources.filter(|_| self.has_volumes).filter_map(Volume::of);
        volumes.map(|it| it.directory(work_dir)).chain([sandboxes]).collect()
    }
}
