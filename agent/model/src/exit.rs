//! How a container terminated, and which resource limit it exceeded.

use serde::{Deserialize, Serialize};

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Exit {
    /// Raw wait status of the container's first process; unset if it never ran or was lost.
    pub status: Option<i32>,
    /// What ended it, if it did not end by itself.
    pub killed: Option<KillReason>,
    /// Why it could not be run, or how it was lost.
    pub failure: Option<String>,
    /// What it used too much of. The shim does not know: the agent finds out.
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
    /// The machine was restarted, or is about to be.
    Reboot,
}

/// A container used more than it may, and was ended for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limitation {
    pub resource: LimitedResource,
    /// The numbers, for people.
    pub message: String,
}

/// What there can be too much of, with the limit that was overstepped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitedResource {
    Memory {
        limit_mb: u64,
    },
    Disk {
        limit_mb: u64,
    },
    /// Those that were not asked for, as ranges with both their ends.
    Ports(Vec<(u64, u64)>),
    /// Nothing that is known: its limits could not be changed.
    Unheld,
    /// A limit that an isolator module enforces.
    Custom,
}
