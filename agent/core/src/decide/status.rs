//! Creates, stores and sends status updates, one at a time per task.

use agent_model::container_id;
use agent_model::keys::{ExecutorKey, TaskKey};
use prost::Message;
use protocol::agents::{Update, from_agent};
use protocol::v1;
use protocol::v1::network_info::Protocol;
use protocol::v1::task_status::{Reason, Source};
use task_launch::{Form, TaskReport};

use super::live::{Termination, UPDATE_RETRY_FIRST};
use super::{Timer, Transition};
use crate::state::event::Event;
use crate::state::wire::Wire;
use crate::state::{Executor, Task};

/// A status update that the agent generates.
#[derive(Debug, Clone)]
pub(super) struct StatusReport {
    pub(super) state: v1::TaskState,
    pub(super) source: Source,
    pub(super) reason: Option<Reason>,
    pub(super) message: Option<String>,
    /// The exceeded limit.
    pub(super) limitation: Option<v1::TaskResourceLimitation>,
    /// For a task slot: the position of the index that the update is about.
    pub(super) position: Option<u32>,
    pub(super) accounting: Option<task_slots::Accounting>,
}

impl StatusReport {
    /// Creates an update on behalf of an emulated executor.
    pub(super) fn of_command(state: v1::TaskState) -> Self {
        Self {
            state,
            source: Source::Executor,
            reason: None,
            message: None,
            limitation: None,
            position: None,
            accounting: None,
        }
    }

    pub(super) fn of_agent(state: v1::TaskState, reason: Reason, message: &str) -> Self {
        let (reason, message) = (Some(reason), Some(message.to_owned()));
        Self { source: Source::Agent, reason, message, ..Self::of_command(state) }
    }

    pub(super) fn of_termination(termination: &Termination) -> Self {
        let Termination { state, reason, message, limitation } = termination;
        Self { limitation: limitation.clone(), ..Self::of_agent(*state, *reason, message) }
    }
}

impl Transition<'_> {
    /// Generates a status update for a task.
    pub(super) fn report(
        &mut self,
        task: &TaskKey,
        executor_id: Option<&str>,
        update: StatusReport,
    ) {
        let mut status = v1::TaskStatus {
            task_id: task.task_id.as_str().into(),
            state: update.state.into(),
            message: update.message,
            limitation: update.limitation,
            reason: update.reason.map(Into::into),
            executor_id: executor_id.map(Into::into),
            uuid: Some(self.settings.uuids.generate().as_bytes().to_vec()),
            timestamp: Some(self.clock),
            ..Default::default()
        };
        status.source = Some(update.source.into());
        status.agent_id = Some(self.state.agent_id().into());
        let mut report = TaskReport {
            slot_position: update.position,
            accounting: update.accounting,
            ..TaskReport::default()
        };
        if update.source == Source::Executor
            && let Some(executor_id) = executor_id
        {
            let key = ExecutorKey {
                framework_id: task.framework_id.clone(),
                executor_id: executor_id.to_owned(),
            };
            let executor = self.state.executors.get(&key);
            let container_id = executor.and_then(|executor| executor.container_of(&task.task_id));
            status.container_status = container_id.map(|id| self.container_status(id));
            if let Some(live) = container_id.and_then(|id| self.live.containers.get(id)) {
                status.healthy = live.checked.healthy;
                report.is_data_unchanged = live.has_spared_data;
                status.check_status.clone_from(&live.checked.check_status);
                let planned = live.checked.planned.as_ref().filter(|_| !update.state.is_terminal());
                report.checks = planned.and_then(|planned| planned.to_report());
                // After a restart, only the previous update has the digest. Restored masters receive only the latest.
                let previous =
                    || TaskReport::of(self.state.tasks.get(task)?.statuses.last()?).image_digest;
                report.image_digest = live.image_digest.clone().or_else(previous);
                (report.skipped_edits, report.has_stale_files) = live
                    .skipped_edits
                    .clone()
                    .map(|edits| (edits.summary, edits.has_stale_files))
                    .unzip();
            } else if let Some(last) = self.state.tasks.get(task).and_then(|it| it.statuses.last())
            {
                // The task terminated while the agent was down.
                (status.healthy, status.check_status) = (last.healthy, last.check_status);
            }
            // A terminal task must not look healthy to load balancers.
            status.healthy.take_if(|is_healthy| *is_healthy && update.state.is_terminal());
        }
        report.replica = self.replica_status(&task.framework_id, &task.task_id);
        let info = self.state.tasks.get(task).and_then(|known| known.info.as_deref());
        status.labels = report.to_labels(info.map_or(Form::Mesos, Form::of));
        self.store(&task.framework_id, status);
    }

    /// Builds the `ContainerStatus` that every update of a running container carries.
    pub(super) fn container_status(&self, container_id: &str) -> v1::ContainerStatus {
        let live = self.live.containers.get(container_id);
        let joined = live.map_or_default(|live| live.networks.clone());
        let protocol = if self.settings.ip.contains(':') { Protocol::IPv6 } else { Protocol::IPv4 };
        let address = v1::network_info::IpAddress {
            protocol: Some(protocol.into()),
            ip_address: Some(self.settings.ip.clone()),
        };
        let network = v1::NetworkInfo { ip_addresses: vec![address], ..Default::default() };
        v1::ContainerStatus {
            container_id: Some(container_id::on_wire(container_id)),
            network_infos: if joined.is_empty() { vec![network] } else { joined },
            cgroup_info: None,
            executor_pid: live.and_then(|live| live.process).map(|process| process.pid as u32),
        }
    }

    /// Stores an update, and sends it unless an earlier one of the task is unacknowledged. Without disk space, the
    /// terminal update of a task that the agent never had is sent but not stored.
    pub(super) fn store(&mut self, framework_id: &str, status: v1::TaskStatus) {
        let status = protocol::redact::redacted(status);
        let key = TaskKey {
            framework_id: framework_id.to_owned(),
            task_id: status.task_id.value.clone(),
        };
        let was_terminal = self.state.tasks.get(&key).is_some_and(Task::is_terminal);
        let state = status.state();
        self.live.counts.valid_status_updates += 1;
        if self.live.shortage.is_some() && !self.state.tasks.contains_key(&key) {
            *self.live.counts.ended.entry(state).or_default() += 1;
            // The masters retry it. If it is lost, they reconcile the missing task.
            let (framework_id, latest_state) = (key.framework_id, state.into());
            let update = Update { framework_id, status: Some(status), latest_state };
            return self.send(from_agent::Message::Update(update));
        }
        if let Some(waiting) = self.waiting_bytes.get_mut(framework_id) {
            *waiting += status.encoded_len();
        }
        let framework_id = framework_id.to_owned();
        self.record(Event::UpdateStored { framework_id, status: Wire(status) });
        if state.is_terminal() && !was_terminal {
            self.release_task_resources(&key);
            *self.live.counts.ended.entry(state).or_default() += 1;
        }
        let waiting = self.state.tasks.get(&key).map_or(0, |task| task.unacknowledged.len());
        if waiting == 1 {
            self.live.retries.insert(key.clone(), UPDATE_RETRY_FIRST);
            self.send_oldest(&key);
        }
    }

    /// Releases the resources of a terminal task from its executor's container.
    fn release_task_resources(&mut self, key: &TaskKey) {
        let task = self.state.tasks.get(key);
        let Some(executor_id) = task.and_then(|task| task.executor_id.clone()) else { return };
        let executor = ExecutorKey { framework_id: key.framework_id.clone(), executor_id };
        if self.state.executors.get(&executor).is_some_and(Executor::is_custom) {
            self.live.resized.insert(executor);
        }
    }

    /// Sends a task's oldest unacknowledged update and sets its retry timer.
    pub(super) fn send_oldest(&mut self, key: &TaskKey) {
        let Some(task) = self.state.tasks.get(key) else { return };
        let Some(status) = task.unacknowledged.first() else { return };
        let update = Update {
            framework_id: key.framework_id.clone(),
            status: Some(status.clone()),
            latest_state: task.state().into(),
        };
        let uuid = status.uuid.clone().unwrap_or_default();
        let pause = self.live.retries.get(key).copied().unwrap_or(UPDATE_RETRY_FIRST);
        self.live.timers.set(self.now + pause, Timer::Retry { task: key.clone(), uuid });
        self.send(from_agent::Message::Update(update));
    }
}
