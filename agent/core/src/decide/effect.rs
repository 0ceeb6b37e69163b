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
use protocol::agents::{FromAgent, from_agent, to_agent};
use protocol::v1::{self, executor};

use super::live::Stream;
use super::{ContainerResponse, ExecutorResponse, client_container};
use crate::outlet::Outlet;

/// Why an agent ends by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    /// Its operator wanted it to leave.
    Left,
    /// The master wants it to end, for this reason. It may come back under another id.
    Removed(String),
    /// It was marked gone, and may not come back.
    Gone,
}

/// Something to be done, once everything decided so far is on disk.
#[derive(Debug)]
pub enum Effect {
    /// To the leader; dropped if there is no stream.
    Send(Box<from_agent::Message>),
    /// From now on, this is the stream to the leader.
    Attach(Arc<dyn Outlet<FromAgent>>),
    /// There is no stream to the leader.
    Detach,
    Greet(oneshot::Sender<Box<protocol::agents::Hello>>, Box<protocol::agents::Hello>),
    ConfirmWelcome(oneshot::Sender<bool>, bool),
    Launch(ExecutorKey, Box<ContainerLaunch>),
    /// Make these checks of a container's task.
    Check(ExecutorKey, Box<ContainerLaunch>, Vec<Check>),
    ConfirmCheck(oneshot::Sender<bool>, bool),
    /// Make a client's container in another one.
    LaunchGuest(Box<NestedLaunch>),
    /// Launch a client container next to a default executor's tasks. A session carries the connection to its client.
    LaunchExecutorChild(Box<ContainerLaunch>, Option<OwnedFd>),
    LaunchStandalone(Box<ContainerLaunch>),
    /// An earlier run of the agent was starting this one: tell when it runs.
    AwaitGuestStart {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    AwaitGuest {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    AnswerGuest(client_container::Reply, ContainerResponse),
    /// Remove all that a container has left, but for its sandbox unless it is `with_sandbox`.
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
    /// An earlier run of the agent was starting this one: tell when it runs.
    AwaitStart(ExecutorKey, String),
    /// A container runs already: wait for its end.
    Await(ExecutorKey, String),
    Kill {
        container_id: String,
        grace: Duration,
    },
    /// A container's resources have changed.
    Update {
        container_id: String,
        share: Allocation,
    },
    /// An earlier run of the agent has launched this one, which has persistent volumes.
    Adopt(Box<ContainerLaunch>),
    /// A custom executor that runs is to lose all persistent volumes but those `staying`, and then to get `new` ones.
    ChangeVolumes {
        executor: ExecutorKey,
        container_id: String,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    },
    /// This container, which has no process of its own, is to have this for those in it.
    Share {
        container_id: String,
        share: Allocation,
    },
    /// To an executor's stream; one that is full is closed.
    Tell {
        executor: ExecutorKey,
        stream: Stream,
        event: Box<executor::Event>,
    },
    /// Close an executor stream that a newer subscription has replaced.
    Supersede(Stream),
    Answer(oneshot::Sender<ExecutorResponse>, ExecutorResponse),
    /// Hear this of the leader once more.
    Again(Box<to_agent::Message>),
    /// These volumes there are to be, and no others.
    Volumes(VolumeGenerations),
    /// The agent is to end.
    Stop(StopReason),
}
