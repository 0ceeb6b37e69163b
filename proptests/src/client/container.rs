//! Simulated containers. They outlive the agent and retain their exit status.

use std::collections::BTreeMap;

use agent_model::exit::Exit;
use agent_model::keys::ExecutorKey;
use protocol::v1;
use protocol::v1::executor::call::Subscribe;
use task_slots::Queue;

use crate::sim_event::Generation;

/// Ends the name of a task that runs until it is killed.
pub(crate) const SERVICE: &str = "service";
/// The default executor of all task groups.
pub(crate) const POD: &str = "pod";

/// The state of a container's process.
#[derive(Clone, Debug, PartialEq)]
pub enum ProcessState {
    /// It is being launched.
    Starting,
    /// It runs.
    Running,
    /// It has exited.
    Ended(Exit),
}

/// A container that may run further indexes.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(super) queue: Queue,
    /// The task id of the index that started last.
    pub(super) task: String,
    /// Whether the scheduler knows that it is closed.
    pub(super) is_settled: bool,
}

/// A scheduled event in a slot.
#[derive(Clone, Debug)]
pub enum SlotEvent {
    /// The running index exits with success, or with a failure.
    Exit(bool),
    /// The queue's deadline may have passed.
    Timeout,
    /// The agent process with this generation reads the progress.
    Poll(Generation),
}

/// A scheduled event in a container.
#[derive(Clone, Debug)]
pub enum ContainerEvent {
    /// The process starts.
    Start,
    /// The process exits.
    Exit(Exit),
    /// The agent process with this generation runs the health check.
    Probe(Generation),
    /// Something happens in a task slot.
    Slot(SlotEvent),
    /// The custom executor connects to the agent.
    Subscribe,
    /// A task of the custom executor terminates.
    Finish(String, v1::TaskState),
}

/// The error with which an agent rejects a preparation.
pub const PULL_FAILURE: &str = "the registry is unavailable";

/// What the agent waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Start,
    Exit,
}

/// One container.
#[derive(Clone, Debug)]
pub struct Container {
    pub(super) executor: ExecutorKey,
    /// Its only task; none for a custom executor.
    pub(super) command: Option<v1::TaskInfo>,
    pub(super) user: String,
    pub(super) process_state: ProcessState,
    /// From when its health check passes; never once it has become unhealthy.
    pub(super) healthy_at: Option<u64>,
    /// The digest that the tag of its image resolved to.
    pub(super) image_digest: Option<String>,
    pub(super) awaited: Option<Awaited>,
    pub(super) slot: Option<Slot>,
    /// Thousandths of non-revocable CPUs, by running task.
    pub(super) cpus: BTreeMap<String, i64>,
    /// The tasks and updates that a custom executor resends when it subscribes.
    pub(super) unacknowledged: Subscribe,
}

/// All containers of a host.
#[derive(Debug, Default)]
pub struct Containers {
    /// By container id.
    pub all: BTreeMap<String, Container>,
}

impl Containers {
    /// Counts the containers that have not exited.
    pub fn running(&self) -> usize {
        self.all.values().filter(|it| !matches!(it.process_state, ProcessState::Ended(_))).count()
    }
}
