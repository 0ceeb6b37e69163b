//! How a container terminated, and which resource limit it exceeded.

use serde::{Deserialize, Serialize};

/// How a container terminated.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Exit {
    /// Raw wait status of the init process. Unset if it never ran or was lost.
    pub status: Option<i32>,
    /// Set if it was killed.
    pub killed: Option<KillReason>,
    /// Why it could not be run or how it was lost. With a `status`, a likely cause of its failure.
    pub failure: Option<String>,
    /// For a task slot: the position of the index that the other fields are about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
    /// For a task slot: why it has closed early or run slowly. The agent logs and removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot_failure: Option<String>,
    /// For a framework's task in a [slot](crate::launch::TaskSlot): whether it was short, and has left its network unused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves_slot: bool,
    /// For a job's task: its exit code and usage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accounting: Option<Box<task_slots::Accounting>>,
    /// The exceeded limit, which the agent determines. The shim does not know it.
    #[serde(skip)]
    pub limitation: Option<Limitation>,
}

/// Why a container was killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillReason {
    /// The agent ordered it.
    Ordered,
    /// It ran for longer than `max_completion_ms`.
    MaxCompletionTime,
    /// The host rebooted or is shutting down.
    Reboot,
    /// The lease on its volumes ended.
    LeaseEnded,
}

/// A container was killed for exceeding a limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limitation {
    pub resource: LimitedResource,
    /// A message with the usage and the limit.
    pub message: String,
}

/// A limited resource, with the limit that was exceeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitedResource {
    Memory {
        limit_mb: u64,
    },
    /// Memory above the reservation, which the host or a quota ran out of.
    UnreservedMemory {
        reserved_mb: u64,
    },
    Disk {
        limit_mb: u64,
    },
    /// A volume that it writes to. Unlike after `Disk`, its writable layer stays.
    Volume {
        limit_mb: u64,
    },
    /// Inclusive ranges of ports that were used but not allocated.
    Ports(Vec<(u64, u64)>),
    /// Memory that it had borrowed, and that the host needs back.
    Borrowed,
    /// The container's limits could not be updated.
    Unheld,
    /// A limit that an isolator module enforces, or the share of the host's PIDs.
    Custom,
}
