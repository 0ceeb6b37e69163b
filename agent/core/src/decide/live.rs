//! Volatile state that is not checkpointed: streams, timers and retries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::Process;
use agent_model::totals::TaskTotals;
use futures::channel::oneshot;
use protocol::access::Acls;
use protocol::agents::{Draining, Resources};
use protocol::v1::agent::response::WaitContainer;
use protocol::v1::{self, executor};

use super::check::CheckState;
use super::client_container::Reply;
use super::discard::{Relaunch, Removal};
use super::slot_settings::{IdleSlot, SlotSettings};
use super::volumes::LiveVolumes;
use super::{ContainerResponse, Shortage, StopReason};
use crate::outlet::Outlet;

/// Delay before an unacknowledged update is resent. It doubles with each retry.
pub(crate) const UPDATE_RETRY_FIRST: Duration = Duration::from_secs(10);
/// Maximum delay between retries.
pub(crate) const UPDATE_RETRY_MAX: Duration = Duration::from_mins(10);

/// The state that is lost when the agent restarts.
#[derive(Debug, Default)]
pub struct LiveState {
    /// When the proxies last saw a server error of each service.
    pub(super) failing_services: BTreeMap<String, Instant>,
    pub is_connected: bool,
    /// Executors that exited during registration, with their wait status. The Hello listed them as running.
    pub(super) exits_since_hello: Vec<(ExecutorKey, i32)>,
    /// The hostname that the connected leader advertises.
    pub master_hostname: Option<String>,
    /// The drain configuration, if the agent is draining.
    pub draining: Draining,
    pub executors: BTreeMap<ExecutorKey, LiveExecutor>,
    /// Starting and running containers, by id.
    pub containers: BTreeMap<String, LiveContainer>,
    /// Starting and running client containers.
    pub client_containers: BTreeMap<String, LiveClientContainer>,
    /// Terminated containers that are being removed, with the responses to send afterwards.
    pub(super) removing: BTreeMap<String, Vec<(Reply, ContainerResponse)>>,
    /// Terminated containers that are being cleaned up, with the removals to start afterwards.
    pub(super) cleaning: BTreeMap<String, Vec<Removal>>,
    /// The terminated containers that a later task may succeed, oldest first.
    pub(super) idle_slots: Vec<IdleSlot>,
    /// Launches that wait for the id of such a container.
    pub(super) relaunches: BTreeMap<String, Vec<Relaunch>>,
    /// Killed client containers whose termination a default executor is waiting for.
    pub(super) awaited_children: BTreeMap<String, ExecutorKey>,
    /// The containers that are launched once their task's first update is acknowledged.
    pub(super) gated: BTreeMap<String, ExecutorKey>,
    /// The launches that are being prepared.
    pub(super) preparations: BTreeSet<super::Preparation>,
    /// Executors whose resources changed in this transition.
    pub resized: BTreeSet<ExecutorKey>,
    /// The current estimate of revocable resources.
    pub estimate: Vec<v1::Resource>,
    /// The estimate that was last sent to the leader.
    pub sent_estimate: Vec<v1::Resource>,
    /// The current retry delay of each task's oldest update.
    pub retries: BTreeMap<TaskKey, Duration>,
    pub timers: Timers,
    /// Set if the checkpoint has no space for the events of the current input.
    pub shortage: Option<Shortage>,
    /// The ACLs that an authorizer module supplied for the current input. They replace those in the settings.
    pub launch_acls: Option<Arc<Acls>>,
    /// The newest reservations and volumes, while there is no space to checkpoint them.
    pub postponed: Option<Resources>,
    /// Frameworks whose shutdown the leader wants confirmed.
    pub stopping: BTreeSet<String>,
    /// Set once the masters have requested an inventory.
    pub(super) uncounted: Option<super::uncounted::Uncounted>,
    /// Set if the agent exits once its containers have terminated.
    pub leaving: Option<Departure>,
    /// The reply to the latest announcement of the host's shutdown, until the leader responds.
    pub(super) host_shutdown: Option<oneshot::Sender<u32>>,
    last_stream: u64,
    pub counts: Counts,
}

/// Totals for metrics.
#[derive(Debug, Default, Clone)]
pub struct Counts {
    pub valid_status_updates: u64,
    pub invalid_status_updates: u64,
    pub valid_framework_messages: u64,
    pub invalid_framework_messages: u64,
    pub container_launch_errors: u64,
    pub recovery_errors: u64,
    pub executors_terminated: u64,
    pub executors_preempted: u64,
    /// The number of terminal tasks, by state.
    pub ended: BTreeMap<v1::TaskState, u64>,
}

/// A starting or running container.
#[derive(Debug, Default)]
pub struct LiveContainer {
    /// Its init process, once it has started.
    pub process: Option<Process>,
    /// The networks that it has joined. Empty for the host network.
    pub networks: Vec<v1::NetworkInfo>,
    /// The digest that the tag of its image resolved to. It is not known after a restart.
    pub image_digest: Option<String>,
    /// The uploaded edits that its volumes have not received. They are not known after a restart either.
    pub skipped_edits: Option<task_launch::SkippedEdits>,
    /// Its replica, if that has changed since the launch.
    pub replica: Option<task_launch::ReplicaStatus>,
    /// The observations in progress.
    pub(super) inquiries: BTreeSet<task_preparation::observation::Subject>,
    /// Whether its task is killed to leave a member set.
    pub(super) is_stop_permanent: bool,
    /// Whether it has exited without changing anything in its writable mounts.
    pub(super) has_spared_data: bool,
    /// The settings of its slot, if it runs in one. They are not known after a restart.
    pub(super) slot: Option<Box<SlotSettings>>,
    /// The terminated container whose slot it is taking over.
    pub(super) predecessor: Option<String>,
    /// Grace period of a kill that arrived before the start.
    pub kill_at_start: Option<Duration>,
    /// Grace period of the kill that follows its pre-stop hooks, once they have started.
    pub kill_after_hooks: Option<Duration>,
    /// The check results of its task.
    pub checked: CheckState,
    /// Clients that wait for its termination.
    pub(super) waiting: Vec<Reply>,
}

/// A starting or running client container.
#[derive(Debug, Default)]
pub struct LiveClientContainer {
    /// Its init process, once it has started.
    pub process: Option<Process>,
    /// Whether to kill it as soon as it starts.
    pub(super) is_killed: bool,
    /// The client that waits for the launch.
    pub(super) launching: Option<Reply>,
    /// Clients that wait for its termination.
    pub(super) waiting: Vec<Reply>,
}

/// An executor whose container is starting or running.
#[derive(Debug, Default)]
pub struct LiveExecutor {
    pub stream: Option<Stream>,
    pub has_subscribed: bool,
    /// Delivered tasks that have not been pruned.
    pub delivered: BTreeSet<String>,
    pub has_received_task: bool,
    /// Whether it was recovered after an agent restart.
    pub is_adopted: bool,
    /// Kills that could not be delivered yet.
    pub kills: BTreeMap<String, Option<v1::KillPolicy>>,
    /// The status of its tasks, if the agent terminated it.
    pub termination: Option<Termination>,
    pub(super) volumes: LiveVolumes,
    /// The totals of its unfinished tasks, computed on first use.
    pub(super) totals: Option<TaskTotals>,
    /// Exit statuses of its most recent task containers, newest first.
    pub(super) ends: VecDeque<(String, WaitContainer)>,
}

impl LiveExecutor {
    /// Records that the executor has received this task.
    pub(crate) fn mark_delivered(&mut self, task_id: &str) {
        self.delivered.insert(task_id.to_owned());
        self.has_received_task = true;
    }

    /// Prunes a task whose terminal update was acknowledged.
    pub fn forget(&mut self, task_id: &str) {
        self.delivered.remove(task_id);
    }
}

/// The progress of an agent's permanent shutdown.
#[derive(Debug, Clone)]
pub struct Departure {
    pub end: StopReason,
    pub unregistration: Unregistration,
    /// Whether a pending unregistration may be sent.
    pub is_announced: bool,
}

/// The state of a departing agent's unregistration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unregistration {
    /// The master initiated the shutdown, or did not respond in time.
    NotNeeded,
    /// The master has not confirmed it yet.
    Pending,
    /// The master has confirmed it.
    Confirmed,
}

/// The status to report for the tasks of a container that the agent terminates.
#[derive(Debug, Clone)]
pub struct Termination {
    pub state: v1::TaskState,
    pub reason: v1::task_status::Reason,
    pub message: String,
    /// The exceeded limit.
    pub limitation: Option<v1::TaskResourceLimitation>,
}

/// An executor's open stream.
#[derive(Debug, Clone)]
pub struct Stream {
    pub number: u64,
    pub outlet: Arc<dyn Outlet<executor::Event>>,
}

/// A timeout and its subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Timer {
    /// The update with this uuid is not acknowledged yet.
    Retry { task: TaskKey, uuid: Vec<u8> },
    /// The executor in this container has not subscribed.
    Registration { executor: ExecutorKey, container_id: String, is_again: bool },
    /// The executor in this container was asked to shut down.
    Shutdown { executor: ExecutorKey, container_id: String },
    /// The default executor with this nominal container has been idle since the timer was set.
    Linger { executor: ExecutorKey, container_id: String },
    /// The exit status of this session has expired.
    ExpireSession { container_id: String },
    /// The slot that this container has left may still be idle.
    IdleSlot { container_id: String },
    /// Retry checkpointing [`LiveState::postponed`].
    Postponed,
    /// The master has not confirmed the unregistration.
    UnregistrationTimeout,
    /// A departing agent has not finished cleaning up its containers.
    Leave,
}

/// Pending timers, ordered by deadline.
#[derive(Debug, Default)]
pub struct Timers {
    due: BTreeMap<(Instant, u64), Timer>,
    count: u64,
}

impl Timers {
    pub fn set(&mut self, at: Instant, timer: Timer) {
        self.count += 1;
        self.due.insert((at, self.count), timer);
    }

    /// Returns the earliest deadline.
    pub fn next(&self) -> Option<Instant> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes one expired timer.
    pub fn take_due(&mut self, now: Instant) -> Option<Timer> {
        let entry = self.due.first_entry().filter(|entry| entry.key().0 <= now)?;
        Some(entry.remove())
    }
}

impl LiveState {
    /// Returns the number of a new executor stream.
    pub(crate) fn next_stream(&mut self) -> u64 {
        self.last_stream += 1;
        self.last_stream
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_in_order() {
        let now = Instant::now();
        let timer = |id: &str| Timer::Shutdown {
            executor: ExecutorKey { framework_id: "f".to_owned(), executor_id: id.to_owned() },
            container_id: "c".to_owned(),
        };
        let mut timers = Timers::default();
        let second = Duration::from_secs(1);
        timers.set(now + second, timer("later"));
        timers.set(now, timer("a"));
        timers.set(now, timer("b"));
        assert_eq!(timers.next(), Some(now));
        assert_eq!(timers.take_due(now), Some(timer("a")));
        assert_eq!(timers.take_due(now), Some(timer("b")));
        assert_eq!(timers.take_due(now), None);
        assert_eq!(timers.take_due(now + second), Some(timer("later")));
        assert_eq!(timers.next(), None);
    }
}
