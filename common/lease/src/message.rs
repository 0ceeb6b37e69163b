//! What the leader and an agent exchange about leases in their feed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The leader's orders, by the name of their lease. An agent gives up a duty only on an order, never because one is missing.
pub type Orders = BTreeMap<String, Order>;

/// What an agent is to do about one lease. Every assignment of a lease has a higher `epoch` than all earlier ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Holds the lease, and has the request `granted` renew it. Without a successor it is unlimited.
    Hold { epoch: u64, successor: Option<Peer>, granted: Option<u64> },
    /// Grants the requests that have the holder's ticket.
    Guarantee { epoch: u64, ticket: String },
    /// Ends either duty, unless it has a later epoch.
    Release { epoch: u64 },
    /// Reports the holder's requests, and delivers the grant of one. It is no duty, and ends with the order.
    Relay { epoch: u64, holder: Peer, ticket: String, granted: Option<u64> },
}

/// The address of a holder or a successor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub address: String,
    pub hostname: String,
    pub uses_tls: bool,
}

/// An agent's durable duties. Every agent that supports leases sends a report, even without any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of its latest request, which is for all leases that it holds. It also advances on a successor.
    pub request: u64,
    /// Authenticates its requests to successors.
    pub ticket: String,
    pub leases: BTreeMap<String, Status>,
    /// The leases whose holder shuts down in order. A successor that has shut down lists all, until their next requests.
    pub departures: Vec<String>,
    /// The holder's latest request for each lease that it relays.
    pub relayed: BTreeMap<String, u64>,
    /// The holder's ticket for each lease whose successor it is. A leader that has never reached the holder needs it for relays.
    pub tickets: BTreeMap<String, String>,
}

/// An agent's part in one lease. `quiet_ms` is the time since it has last granted the lease, or else since it has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It holds the lease, or a container still uses one that it has released.
    Holding {
        epoch: u64,
        is_valid: bool,
        is_used: bool,
    },
    Guaranteeing {
        epoch: u64,
        quiet_ms: u64,
    },
    /// It will neither use nor grant this epoch again, and no container uses it.
    Released {
        epoch: u64,
        quiet_ms: u64,
    },
}

impl Status {
    pub fn epoch(self) -> u64 {
        match self {
            Self::Holding { epoch, .. }
            | Self::Guaranteeing { epoch, .. }
            | Self::Released { epoch, .. } => epoch,
        }
    }
}
