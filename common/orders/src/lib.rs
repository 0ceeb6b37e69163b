//! What the built-in scheduler and an agent send each other about tasks, beyond the messages of Mesos.
//!
//! Both kinds travel in the agent's session, in order with its launches and status updates. They are not journaled or
//! checkpointed, and may be lost or repeated. The crate `agent-channel` encodes them.
#![forbid(unsafe_code)]

use bytes::Bytes;
use task_preparation::observation::{Inquiry, Observation, Visits};
use task_preparation::{Verdict, replica, volume};
use task_slots::{Assignment, Removal, Report};

/// A request of the scheduler. It is sent after the commit of the entry that decided it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Gives task slots their next indexes.
    AssignSlots { framework: String, assignments: Vec<Assignment> },
    /// Deletes the sandboxes of a removed job.
    RemoveJob { framework: String, removal: Removal },
    /// [Prepares](task_preparation) an encoded `LaunchGroup`.
    Prepare { launch: Bytes },
    /// Changes the containers that instances leave to their successors.
    Replica(replica::Order),
    /// Requests an observation of a running task, unless the same one is in progress.
    Observe { framework: String, task: String, inquiry: Inquiry },
    /// Replaces the record of a volume.
    AdvanceVolume { advance: volume::Advance },
    /// Responds to [`Notice::HostStopping`] with the number of members of sets that have not stopped yet.
    AwaitMembers { count: u32 },
}

/// An agent's message to the scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Requests [`Order::AssignSlots`].
    SlotsProgressed { framework: String, reports: Vec<Report> },
    /// Responds to [`Order::Prepare`].
    Prepared { framework: String, verdict: Verdict },
    /// Lists the data of deleted replicas.
    DataUnclaimed { framework: String, data: replica::Unclaimed },
    /// Responds to [`Order::Observe`].
    Observed { framework: String, task: String, observation: Observation },
    /// Counts the requests to the services that have recently responded with a server error.
    Visited { visits: Vec<Visits> },
    /// Lists the volumes with their records: in each session, after each change, and periodically.
    VolumesListed { volumes: Vec<volume::Reported> },
    /// Announces that the host is shutting down. It is repeated while the agent waits for its members to stop.
    HostStopping,
}

impl Notice {
    /// Returns the id of the framework whose tasks it is about. A proxy knows none.
    pub fn framework(&self) -> Option<&str> {
        match self {
            Self::SlotsProgressed { framework, .. }
            | Self::Prepared { framework, .. }
            | Self::DataUnclaimed { framework, .. }
            | Self::Observed { framework, .. } => Some(framework),
            Self::Visited { .. } | Self::VolumesListed { .. } | Self::HostStopping => None,
        }
    }
}
