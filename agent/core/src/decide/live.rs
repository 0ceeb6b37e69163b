//! Volatile state that is not checkpointed: streams, timers and retries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::Process;
use agent_model::totals::TaskTotals;
use protocol::access::Acls;
use protocol::agents::{Draining, Resources};
use protocol::v1::agent::response::WaitContainer;
use protocol::v1::{self, executor};

use super::check::CheckState;
use super::client_container::Reply;
use super::discard::{Relaunch, Removal};
use super::volumes::LiveVolumes;
use super::{ContainerResponse, Shortage, StopReason};
use crate::outlet::Outlet;

/// Pause before an unacknowledged update is sent again; it doubles each time (semantics 191).
pub(crate) const UPDATE_RETRY_FIRST: Duration = Duration::from_secs(10);
/// Longest pause between two tries.
pub(crate) const UPDATE_RETRY_MAX: Duration = Duration::from_secs(10 * 60);

/// Everything that a restart of the agent may forget.
#[derive(Debug, Default)]
pub struct LiveState {
    pub is_connected: bool,
    /// Executors that exited during registration, with their wait status. The Hello listed them as running.
    pub(super) exits_since_hello: Vec<(ExecutorKey, i32)>,
    /// Host of the leader that the agent is connected to, as that one names it.
    pub master_hostname: Option<String>,
    /// How an operator has it emptied, if one does.
    pub draining: Draining,
    pub executors: BTreeMap<ExecutorKey, LiveExecutor>,
    /// Containers that run or are being made, by id.
    pub containers: BTreeMap<String, LiveContainer>,
    /// Those of clients, while they run or are being made.
    pub guests: BTreeMap<String, LiveClientContainer>,
    /// Those that have ended and are being removed, with who is to hear what when that is done.
    pub(super) leftovers: BTreeMap<String, Vec<(Reply, ContainerResponse)>>,
    /// Those that have ended and are being cleaned up after, with what is to be removed once that is done.
    pub(super) cleaning: BTreeMap<String, Vec<Removal>>,
    /// What is to be launched under ids of such.
    pub(super) relaunches: BTreeMap<String, Vec<Relaunch>>,
    /// Killed client containers whose termination a default executor is waiting for.
    pub(super) awaited_children: BTreeMap<String, ExecutorKey>,
    /// Executors whose resources changed in this turn.
    pub resized: BTreeSet<ExecutorKey>,
    /// What the agent would lend out revocably.
    pub estimate: Vec<v1::Resource>,
    /// What of that it told the leader last.
    pub told_estimate: Vec<v1::Resource>,
    /// How long the oldest update of a task has been waiting.
    pub retries: BTreeMap<TaskKey, Duration>,
    pub timers: Timers,
    /// Why the checkpoint has no room for what the input at hand would have remembered, if it has none.
    pub shortage: Option<Shortage>,
    /// The ACLs that an authorizer module supplied for the current input. They replace those in the settings.
    pub launch_acls: Option<Arc<Acls>>,
    /// The newest reservations and volumes, while there is no room to remember them.
    pub postponed: Option<Resources>,
    /// Frameworks that the leader wants to hear the end of.
    pub stopping: BTreeSet<String>,
    /// The agent ends once its containers have.
    pub leaving: Option<Departure>,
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
    /// Tasks that ended, by the state they ended in.
    pub ended: BTreeMap<v1::TaskState, u64>,
}

/// One container while it runs or is being made.
#[derive(Debug, Default)]
pub struct LiveContainer {
    /// Its first process, once it runs.
    pub process: Option<Process>,
    /// Those that it has joined; the machine's only if there are none.
    pub networks: Vec<v1::NetworkInfo>,
    /// Grace of a kill that came before it ran.
    pub kill_at_start: Option<Duration>,
    /// What the checks of its task found.
    pub checked: CheckState,
    /// Clients who wait for its end.
    pub(super) waiting: Vec<Reply>,
}

/// One container of a client while it runs or is being made.
#[derive(Debug, Default)]
pub struct LiveClientContainer {
    /// Its first process, once it runs.
    pub process: Option<Process>,
    /// It is to be killed as soon as it runs.
    pub(super) is_killed: bool,
    /// Who had it launched, until that is done.
    pub(super) launching: Option<Reply>,
    /// Who waits for its end.
    pub(super) waiting: Vec<Reply>,
}

/// One executor while its container runs or is being made.
#[derive(Debug, Default)]
pub struct LiveExecutor {
    pub stream: Option<Stream>,
    pub has_subscribed: bool,
    /// Tasks that the executor was given and that are not forgotten.
    pub delivered: BTreeSet<String>,
    pub was_given_any: bool,
    /// An earlier run of the agent has launched it.
    pub is_adopted: bool,
    /// Kills that it could not be told yet.
    pub kills: BTreeMap<String, Option<v1::KillPolicy>>,
    /// Why its tasks failed, when the agent ended it.
    pub verdict: Option<Termination>,
    pub(super) volumes: LiveVolumes,
    /// The totals of its unfinished tasks, computed on first use.
    pub(super) totals: Option<TaskTotals>,
    /// How the last containers of its tasks have ended, the newest first.
    pub(super) ends: VecDeque<(String, WaitContainer)>,
}

impl LiveExecutor {
    /// The executor has this task.
    pub(crate) fn gave(&mut self, task_id: &str) {
        self.delivered.insert(task_id.to_owned());
        self.was_given_any = true;
    }

    /// The task's end was acknowledged.
    pub fn forget(&mut self, task_id: &str) {
        self.delivered.remove(task_id);
    }
}

/// An agent on its way out.
#[derive(Debug, Clone)]
pub struct Departure {
    pub end: StopReason,
    pub farewell: Unregistration,
}

/// What the master and an agent that ends have to say to one another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unregistration {
    /// It was the master's wish, or the master did not answer in time.
    Needless,
    /// The agent unregisters, and the master has not said that this is so.
    Owed,
    /// The master has said so.
    Taken,
}

/// How the tasks of an executor that the agent ends are to be reported.
#[derive(Debug, Clone)]
pub struct Termination {
    pub state: v1::TaskState,
    pub reason: v1::task_status::Reason,
    pub message: String,
    /// What there was too much of.
    pub limitation: Option<v1::TaskResourceLimitation>,
}

/// An executor's open stream.
#[derive(Debug, Clone)]
pub struct Stream {
    pub number: u64,
    pub outlet: Arc<dyn Outlet<executor::Event>>,
}

/// What a moment is waited for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Timer {
    /// The update with this uuid is not acknowledged yet.
    Retry { task: TaskKey, uuid: Vec<u8> },
    /// The executor in this container has not subscribed.
    Registration { executor: ExecutorKey, container_id: String, is_again: bool },
    /// The executor in this container was told to shut down.
    Shutdown { executor: ExecutorKey, container_id: String },
    /// The default executor of this name in the books has had no container since the timer was set.
    Linger { executor: ExecutorKey, container_id: String },
    /// The end of this session has been there to be asked for.
    Forget { container_id: String },
    /// There may be room for [`LiveState::postponed`] now.
    Postponed,
    /// The master has not said that the agent is unregistered.
    Farewell,
    /// An agent on its way out has not cleaned up after all containers.
    Leave,
}

/// Moments that are waited for, in order.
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

    /// The next moment.
    pub fn next(&self) -> Option<Instant> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    /// Takes one timer whose moment has come.
    pub fn take_due(&mut self, now: Instant) -> Option<Timer> {
        let entry = self.due.first_entry().filter(|entry| entry.key().0 <= now)?;
        Some(entry.remove())
    }
}

impl LiveState {
    /// A number for a new stream of an executor.
    pub(crate) fn next_stream(&mut self) -> u64 {
        self.last_stream += 1;
        self.last_stream
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_come_in_their_order() {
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
