//! The running workloads with their reservations, the budgets of their namespaces, and their eviction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_channel::Feed;
use agent_containers::containerizer::Containerizer;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_core::state::State;
use agent_model::allocation::scalar;
use agent_model::container_id;
use agent_model::exit::{Limitation, LimitedResource};
use protocol::v1;
use task_launch::LaunchMessage;
use task_usage::shortage::Kind;
use task_usage::{Budgets, KEY, prefix_of_task};

use crate::runtime::event_loop::SharedData;

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A top-level container with those nested in it.
#[derive(Debug, Clone)]
pub(super) struct Workload {
    pub(super) id: String,
    /// The id of its command task or executor.
    pub(super) name: String,
    /// Its containers that have processes.
    pub(super) containers: Vec<String>,
    /// Set if it counts towards the quota of a namespace.
    pub(super) namespace: Option<String>,
    /// Whether it is the built-in scheduler's, as far as the agent knows.
    is_builtin: bool,
    /// Whether it has revocable resources, or is preemptible.
    pub(super) is_borrower: bool,
    /// What the allocator has given it, without volumes and revocable resources.
    reservation: Vec<v1::Resource>,
}

impl Workload {
    pub(super) fn reserved(&self, resource: &str) -> u64 {
        scalar(&self.reservation, resource).ceil() as u64
    }

    pub(super) fn reserved_millicpus(&self) -> u64 {
        (scalar(&self.reservation, "cpus") * 1000.0).round() as u64
    }

    pub(super) fn kind(&self) -> Kind {
        match (self.is_protected(), self.is_builtin && task_usage::is_job_task(&self.name)) {
            _ if self.is_borrower => Kind::Borrower,
            (true, true) => Kind::UndeclaredJob,
            (true, false) => Kind::Service,
            (false, true) => Kind::Job,
            (false, false) => Kind::Foreign,
        }
    }

    /// Returns the id of its service, if it has one.
    pub(super) fn service(&self) -> Option<String> {
        task_usage::names::workload_of(&self.name).filter(|_| self.kind() == Kind::Service)
    }

    /// Returns whether it gets a normal CPU weight, and what it really uses counts.
    pub(super) fn is_protected(&self) -> bool {
        self.is_builtin
            && !self.is_borrower
            && task_usage::load::is_protected(&self.name, self.reserved_millicpus())
    }
}

#[derive(Clone)]
pub(super) struct Workloads {
    pub(super) data: SharedData,
    pub(super) containerizer: Arc<MesosContainerizer>,
    pub(super) feed: Feed,
    /// Caches `Spec::is_metered`.
    metered: BTreeMap<String, bool>,
}

impl Workloads {
    pub(super) fn new(
        data: SharedData,
        containerizer: Arc<MesosContainerizer>,
        feed: Feed,
    ) -> Self {
        Self { data, containerizer, feed, metered: BTreeMap::new() }
    }

    /// Returns this agent's number and the budgets.
    pub(super) fn budgets(&self) -> (String, Budgets) {
        let view = self.feed.subscribe().borrow().clone();
        (view.agent, view.table.get(KEY).unwrap_or_default())
    }

    /// Lists the workloads that are starting or running.
    pub(super) fn list(&mut self, budgets: &Budgets) -> Vec<Workload> {
        let mut all = running(&self.data.read().state, &budgets.framework);
        let known = std::mem::take(&mut self.metered);
        for workload in all.iter_mut().filter(|workload| workload.namespace.is_some()) {
            let is_metered = known.get(&workload.id).copied().or_else(|| {
                let directory = self.containerizer.directory(workload.containers.first()?);
                Some(directory.read_spec().ok()?.is_metered)
            });
            self.metered.extend(is_metered.map(|value| (workload.id.clone(), value)));
            if is_metered != Some(true) {
                workload.namespace = None;
            }
        }
        all
    }

    /// Kills a workload, and names it in the log.
    pub(super) fn evict(&self, workload: &Workload, resource: LimitedResource, cause: &str) {
        tracing::warn!(
            task = workload.name,
            container_id = workload.id,
            "evicting a task: {cause}"
        );
        let message = format!("Evicted: {cause}");
        self.containerizer.evict(&workload.id, Limitation { resource, message });
    }

    /// Waits until evicted workloads are cleaned up, so that no other is evicted for what they still hold.
    pub(super) fn await_removal(&self, evicted: &[&Workload], timeout: Duration) {
        let began = Instant::now();
        for id in evicted.iter().flat_map(|workload| &workload.containers) {
            while self.containerizer.exists(id) && began.elapsed() < timeout {
                std::thread::sleep(EXIT_POLL_INTERVAL);
            }
        }
    }
}

fn is_preemptible(task: &v1::TaskInfo) -> bool {
    task_usage::is_job_task(&task.task_id.value)
        && LaunchMessage::of(task, None).is_ok_and(|message| message.is_preemptible)
}

fn running(state: &State, builtin: &str) -> Vec<Workload> {
    let is_reserved = |it: &&v1::Resource| it.revocable.is_none() && it.disk.is_none();
    let is_revocable =
        |resources: &[v1::Resource]| resources.iter().any(|it| it.revocable.is_some());
    let mut all = Vec::new();
    for (key, executor) in state.executors.iter().filter(|(_, executor)| !executor.has_ended) {
        // The allowance of a command task is not deducted from offers.
        let own = executor.info.resources.iter().filter(|_| !executor.is_command);
        let of_tasks = state.unfinished_of(key).flat_map(|task| &task.resources);
        let namespace = prefix_of_task(&key.executor_id).filter(|_| key.framework_id == builtin);
        all.push(Workload {
            id: executor.container_id.clone(),
            name: key.executor_id.clone(),
            containers: executor.running_containers(),
            namespace: namespace.map(str::to_owned),
            is_builtin: builtin.is_empty() || key.framework_id == builtin,
            is_borrower: is_revocable(&executor.info.resources)
                || state
                    .unfinished_of(key)
                    .any(|task| is_revocable(&task.resources) || is_preemptible(task)),
            reservation: own.chain(of_tasks).filter(is_reserved).cloned().collect(),
        });
    }
    for (id, client) in &state.client_containers {
        if client.end.is_none() && container_id::parent(id).is_none() {
            all.push(Workload {
                id: id.clone(),
                name: id.clone(),
                containers: vec![id.clone()],
                namespace: None,
                is_builtin: false,
                is_borrower: false,
                reservation: client.launch.resources.clone(),
            });
        }
    }
    all
}
