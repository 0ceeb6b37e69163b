//! Effects that the runtime executes once the events before them are durable.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_model::allocation::Allocation;
use agent_model::check::Check;
use agent_model::keys::ExecutorKey;
use agent_model::launch::{ContainerLaunch, NestedLaunch};
use agent_model::volume::VolumeGenerations;
use futures::channel::oneshot;
use protocol::agents::{from_agent, to_agent};
use protocol::v1::{self, executor};

use super::live::Stream;
use super::{ContainerResponse, ExecutorResponse, client_container};
use crate::outlet::{Outbound, Outlet};

/// The reason for which an agent exits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    /// The operator unregistered it.
    Left,
    /// The master shut it down for this reason. It may register again under a new id.
    Removed(String),
    /// It was marked gone and may not register again.
    Gone,
}

/// An action that is executed once all earlier events are durable. Only one that watches a container may precede
/// deferred events.
#[derive(Debug)]
pub enum Effect {
    /// Send to the leader. Dropped while disconnected.
    Send(Box<from_agent::Message>),
    /// Send to the built-in scheduler. Dropped while disconnected, or while the stream is congested.
    Notify(Box<task_orders::Notice>),
    /// Use this stream to the leader from now on.
    Attach(Arc<dyn Outlet<Outbound>>),
    /// Drop the stream to the leader.
    Detach,
    Greet(oneshot::Sender<Box<protocol::agents::Hello>>, Box<protocol::agents::Hello>),
    ConfirmWelcome(oneshot::Sender<bool>, bool),
    Launch(ExecutorKey, Box<ContainerLaunch>),
    /// Validate containers and pull their images, without starting them.
    Prepare(super::Preparation, Vec<ContainerLaunch>),
    /// Run the post-start hooks of a container that was starting when the agent restarted, and then report its start.
    FinishStart(ExecutorKey, Box<ContainerLaunch>),
    /// Run a container's pre-stop hooks, and then kill it. Each of the two gets this grace period.
    KillAfterHooks(Box<ContainerLaunch>, Duration),
    /// Delete all other replicas once they have stopped.
    RetainReplicas {
        framework: String,
        ids: std::collections::BTreeSet<String>,
    },
    /// Report what a running replica has outside its volumes.
    InspectReplica {
        executor: ExecutorKey,
        container_id: String,
        pid: i32,
    },
    /// Send a request to a port of a running container, and report the response.
    RequestRoute {
        executor: ExecutorKey,
        container: Box<ContainerLaunch>,
        target: Box<(agent_model::check::TaskIp, task_checks::PortCheck)>,
        request: Box<task_preparation::observation::RouteRequest>,
    },
    /// Run the command with which a member allows its stop, and report the result.
    CheckStop {
        executor: ExecutorKey,
        container: Box<ContainerLaunch>,
        command: Vec<String>,
        limit: Duration,
    },
    /// Report whether a running container has changed anything in its writable mounts.
    InspectData {
        executor: ExecutorKey,
        container_id: String,
    },
    /// Make a running container a replica.
    AdoptReplica(ExecutorKey, String, Box<task_preparation::replica::ReplicaLaunch>),
    /// Replace the record of a volume.
    AdvanceVolume(Box<task_preparation::volume::Advance>),
    /// Run these checks for a container's task.
    Check(ExecutorKey, Box<ContainerLaunch>, Vec<Check>),
    ConfirmCheck(oneshot::Sender<bool>, bool),
    /// Reply to [`Input::HostStopping`](super::Input::HostStopping).
    CountMembers(oneshot::Sender<u32>, u32),
    /// Launch a nested client container.
    LaunchNested(Box<NestedLaunch>),
    /// Launch a client container next to a default executor's tasks. A session carries the connection to its client.
    LaunchExecutorChild(Box<ContainerLaunch>, Option<OwnedFd>),
    LaunchStandalone(Box<ContainerLaunch>),
    /// Wait for a client container that was starting when the agent restarted.
    AwaitClientStart {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    AwaitClient {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    RespondToClient(client_container::Reply, ContainerResponse),
    /// Remove a container's remains, including its sandbox if `with_sandbox` is set.
    Discard {
        container_id: String,
        with_sandbox: bool,
        /// The parent's sandbox, if the parent is a default executor.
        executor_sandbox: Option<PathBuf>,
    },
    /// Remove the sandbox of a container that never ran.
    RemoveSandbox(PathBuf),
    /// Send a signal to the program of a container.
    Signal {
        container_id: String,
        number: i32,
    },
    /// Wait for a container that was starting when the agent restarted.
    AwaitStart(ExecutorKey, String),
    /// Wait for a running container to terminate.
    Await(ExecutorKey, String),
    /// Report the progress of a running container that may be a task slot, until the scheduler knows that it is closed.
    WatchSlot(ExecutorKey, String),
    /// Remove the sandboxes of a job.
    RemoveJob {
        agent_id: String,
        framework_id: String,
        removal: task_slots::Removal,
    },
    /// Queue further indexes in a task slot, or close it.
    AssignSlot {
        container_id: String,
        assignment: task_slots::Assignment,
    },
    Kill {
        container_id: String,
        grace: Duration,
    },
    /// A container's resources have changed.
    Update {
        container_id: String,
        share: Allocation,
    },
    /// Adopt a recovered container that has persistent volumes.
    Adopt(Box<ContainerLaunch>),
    /// Detach all persistent volumes except `staying` from a running custom executor, and then attach `new`.
    ChangeVolumes {
        executor: ExecutorKey,
        container_id: String,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    },
    /// Set the limits of a container that has no process of its own and only holds nested containers.
    Share {
        container_id: String,
        share: Allocation,
    },
    /// Send to an executor's stream. A full stream is closed.
    SendToExecutor {
        executor: ExecutorKey,
        stream: Stream,
        event: Box<executor::Event>,
    },
    /// Close an executor stream that a newer subscription has replaced.
    Supersede(Stream),
    RespondToExecutor(oneshot::Sender<ExecutorResponse>, ExecutorResponse),
    /// Process this message from the leader again.
    Reprocess(Box<to_agent::Message>),
    /// Create these persistent volumes and remove all others.
    Volumes(VolumeGenerations),
    /// Stop the agent.
    Stop(StopReason),
}
