//! Inputs of the agent's state machine.

use std::sync::Arc;

use agent_model::check::{CheckDetails, CheckKind, CheckResult};
use agent_model::exit::Exit;
use agent_model::keys::ExecutorKey;
use agent_model::launch::{LaunchFailure, Process, VolumeOutcome};
use futures::channel::oneshot;
use protocol::agents::to_agent;
use protocol::v1;

use super::{ContainerCall, ExecutorCall, ExecutorResponse, Timer, client_container};
use crate::outlet::{Outbound, Outlet};

/// An input of the state machine.
#[derive(Debug)]
pub enum Input {
    /// A stream to a master is open and needs its Hello.
    Greeting {
        reply: oneshot::Sender<Box<protocol::agents::Hello>>,
    },
    /// Like `Greeting`, after the master has requested the inventory.
    InventoryRequested {
        reply: oneshot::Sender<Box<protocol::agents::Hello>>,
    },
    /// The leader has admitted the agent. Pending messages go to `outbound`.
    Welcomed {
        welcome: protocol::agents::Welcome,
        outbound: Arc<dyn Outlet<Outbound>>,
        reply: oneshot::Sender<bool>,
    },
    /// The stream to the leader has closed.
    Disconnected,
    /// A message from the leader.
    Directive(Box<to_agent::Message>),
    /// An order of the built-in scheduler.
    Order(Box<task_orders::Order>),
    /// A container's init process has started.
    Started {
        executor: ExecutorKey,
        container_id: String,
        process: Process,
        /// The networks that it has joined.
        networks: Vec<v1::NetworkInfo>,
        /// The digest that the tag of its image resolved to.
        image_digest: Option<String>,
        /// Describes the uploaded edits that its volumes have not received.
        skipped_edits: Option<task_launch::SkippedEdits>,
    },
    /// A container has become a replica, or has data. The flag is whether it still runs.
    Replica(ExecutorKey, String, task_launch::ReplicaStatus, bool),
    /// The result of an inquiry about a running container.
    Observed(ExecutorKey, String, task_preparation::observation::Observation),
    /// A container has exited without changing anything in its writable mounts. Its `Exited` follows.
    DataSpared(String),
    /// The proxies have forwarded these requests.
    Visited(Vec<task_preparation::observation::Visits>),
    /// Deleted replicas of this framework have left data.
    Unclaimed(String, task_preparation::replica::Unclaimed),
    /// The volumes have these records.
    VolumesListed(Vec<task_preparation::volume::Reported>),
    /// The host is shutting down. The reply is the number of members that the leader has yet to stop.
    HostStopping(oneshot::Sender<u32>),
    /// The containers of a launch are validated and have their images, unless there is an error.
    Prepared {
        preparation: super::Preparation,
        error: Option<String>,
    },
    /// A container could not be launched.
    NotLaunched {
        executor: ExecutorKey,
        container_id: String,
        error: LaunchFailure,
    },
    /// A check has a result. The reply is whether checking continues.
    Checked {
        executor: ExecutorKey,
        container_id: String,
        /// The result, and a description for the status update of a failure.
        result: (CheckKind, CheckResult, CheckDetails),
        reply: oneshot::Sender<bool>,
    },
    /// A container has terminated.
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
    /// A call from an executor.
    Call {
        call: Box<ExecutorCall>,
        reply: oneshot::Sender<ExecutorResponse>,
    },
    /// A client's call about a nested or standalone container.
    ClientCall {
        container_id: String,
        call: ContainerCall,
        reply: client_container::Reply,
    },
    /// A client container has started or failed to launch.
    ClientStarted {
        container_id: String,
        started: Result<Process, LaunchFailure>,
    },
    ClientExited {
        container_id: String,
        exit: Exit,
    },
    /// The current progress of some task slots.
    SlotsProgressed(Vec<(ExecutorKey, task_slots::Progress, Vec<task_slots::Usage>)>),
    /// A container's removal is complete.
    Discarded {
        container_id: String,
    },
    /// An executor's stream is closed.
    Unsubscribed {
        executor: ExecutorKey,
        stream: u64,
    },
    /// A new estimate of the revocable resources.
    Estimated(Vec<v1::Resource>),
    /// The quality-of-service controller preempts these containers.
    Corrected(Vec<Correction>),
    /// The operator has requested that the agent unregister.
    Unregister,
    /// A timer has expired.
    Due(Timer),
}

/// The reason for which nothing more can be checkpointed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// The disk is full.
    Disk,
    /// The remaining space is reserved for frameworks that use less of it.
    Share,
}

/// A container to preempt in favor of non-revocable workloads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Correction {
    pub executor: ExecutorKey,
    pub container_id: String,
}
