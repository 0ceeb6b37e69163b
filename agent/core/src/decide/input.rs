//! Inputs of the agent's state machine.

use std::sync::Arc;

use agent_model::check::{CheckKind, CheckResult};
use agent_model::exit::Exit;
use agent_model::keys::ExecutorKey;
use agent_model::launch::{LaunchFailure, Process, VolumeOutcome};
use futures::channel::oneshot;
use protocol::agents::{FromAgent, to_agent};
use protocol::v1;

use super::{ContainerCall, ExecutorCall, ExecutorResponse, Timer, client_container};
use crate::outlet::Outlet;

/// Something that happened.
#[derive(Debug)]
pub enum Input {
    /// A stream to a master is open, and its first message is due.
    Greeting {
        reply: oneshot::Sender<Box<protocol::agents::Hello>>,
    },
    /// Like `Greeting`, after the master has requested the inventory.
    InventoryRequested {
        reply: oneshot::Sender<Box<protocol::agents::Hello>>,
    },
    /// A leader has taken the agent in; what is owed to it goes to `outbound`.
    Welcomed {
        welcome: protocol::agents::Welcome,
        outbound: Arc<dyn Outlet<FromAgent>>,
        reply: oneshot::Sender<bool>,
    },
    /// The stream to the leader is gone.
    Disconnected,
    /// The leader says something.
    Directive(Box<to_agent::Message>),
    /// A container's first process runs.
    Started {
        executor: ExecutorKey,
        container_id: String,
        process: Process,
        /// Those that it has joined.
        networks: Vec<v1::NetworkInfo>,
    },
    /// A container could not be launched.
    NotLaunched {
        executor: ExecutorKey,
        container_id: String,
        error: LaunchFailure,
    },
    /// A check of a task has a result; the answer is whether it is to be made again.
    Checked {
        executor: ExecutorKey,
        container_id: String,
        result: (CheckKind, CheckResult),
        reply: oneshot::Sender<bool>,
    },
    /// A container has ended.
    Exited {
        executor: ExecutorKey,
        container_id: String,
        exit: Exit,
    },
    /// [`super::Effect::ChangeVolumes`] is done.
    VolumesChanged {
        executor: ExecutorKey,
        container_id: String,
        outcomes: Vec<VolumeOutcome>,
    },
    /// An executor says something.
    Call {
        call: Box<ExecutorCall>,
        reply: oneshot::Sender<ExecutorResponse>,
    },
    /// A client wants something of a container that it has, or is to have.
    Guest {
        container_id: String,
        call: ContainerCall,
        reply: client_container::Reply,
    },
    /// A client's container runs, or could not be launched.
    GuestStarted {
        container_id: String,
        started: Result<Process, LaunchFailure>,
    },
    GuestExited {
        container_id: String,
        exit: Exit,
    },
    /// What was to be removed of a container is gone.
    Discarded {
        container_id: String,
    },
    /// An executor's stream is closed.
    Unsubscribed {
        executor: ExecutorKey,
        stream: u64,
    },
    /// The agent would lend out this, revocably.
    Estimated(Vec<v1::Resource>),
    /// These containers have to go for what was lent out.
    Corrected(Vec<Correction>),
    /// The operator wants the agent to leave its cluster.
    Unregister,
    /// A moment that was waited for has come.
    Due(Timer),
}

/// Why no more is to be remembered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// The disk has no room.
    Disk,
    /// What room is left is for those who have less of it.
    Share,
}

/// A container that has to go, so that others get what they were promised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Correction {
    pub executor: ExecutorKey,
    pub container_id: String,
}
