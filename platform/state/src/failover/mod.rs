//! The leases of the services that fail over, and the failovers that have happened.
//!
//! Renewals are not recorded. The journal has who may grant a lease to whom, and when that has ended.

mod decide;
mod event;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

pub use self::decide::Command;
pub(crate) use self::decide::decide;
pub use self::event::Event;

/// Leases and failovers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// By their names.
    pub leases: OrdMap<Arc<str>, Arc<Lease>>,
    /// The latest failovers, by the number of their transfer.
    pub failovers: OrdMap<u64, Arc<Failover>>,
}

/// The permission of one agent to run the writers of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Higher than that of every earlier assignment.
    pub epoch: u64,
    pub at: Time,
    pub service: Arc<str>,
    pub holder: AgentId,
    /// The agent that renews it besides the leader, and takes over the volumes. Without one, it is unlimited.
    pub successor: Option<AgentId>,
    pub phase: Phase,
    /// The successor's latest attempt to validate the service and to pull its images.
    pub preparation: Option<Preparation>,
    /// The successor's latest test of the repository and of its disk space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// Set while the leader has no contact with the holder for a reason other than a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
}

/// Why a holder is out of contact although it has not failed. Its volumes then stay, with all writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Absence {
    /// It renews the lease through its successor or a relay.
    CutOff,
    /// Its host has shut down in order.
    ShutDown,
}

/// The result of testing whether a successor could restore the latest backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    pub error: Option<Arc<str>>,
}

/// The progress of one assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The holder may still follow an earlier assignment, whose end nothing limits.
    Offered,
    /// The holder accepts grants only from the leader and this successor.
    Held,
    /// Nothing may grant it. Earlier grants can still be valid, and are bounded only if it `was_held`.
    Revoked { was_held: bool },
    /// No container has written with it after `at`.
    Expired { at: Time },
}

/// A successor's verdict on a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preparation {
    pub version: Time,
    /// Why the service cannot start there.
    pub error: Option<Arc<str>>,
}

/// An automatic restore of the volumes of a host whose leases have expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    pub services: Vec<Arc<str>>,
    /// The labels of the volumes' reservations.
    pub reservations: Vec<Vec<u8>>,
    pub former: AgentId,
    pub former_host: Arc<str>,
    pub target_host: Arc<str>,
    /// The restored volumes lack the writes between these times.
    pub saved_at: Time,
    pub stopped_at: Time,
    /// When the target took over. It never does if the former host returns first, or the restore fails.
    pub completed_at: Option<Time>,
    /// The number of earlier restores that have failed since the leases expired, by their targets' names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<Arc<str>, u32>,
}

impl Absence {
    pub fn name(self) -> &'static str {
        match self {
            Self::CutOff => "cut-off",
            Self::ShutDown => "shut-down",
        }
    }
}

impl Phase {
    /// Returns whether the lease may be granted.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Offered | Self::Held)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Offered => "offered",
            Self::Held => "held",
            Self::Revoked { .. } => "revoked",
            Self::Expired { .. } => "expired",
        }
    }
}

impl Failover {
    /// Describes the result, with a function that formats times.
    pub fn describe(&self, time: impl Fn(Time) -> String) -> String {
        let Self { former_host, target_host, .. } = self;
        format!(
            "failed over from {former_host} to {target_host}; the writes from {} to {} are missing, and only the copy on \
             {former_host} has them",
            time(self.saved_at),
            time(self.stopped_at)
        )
    }
}

impl State {
    /// Iterates over the leases of a service, with their names.
    pub fn leases_of<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<Lease>)> {
        self.leases.iter().filter(move |(_, lease)| *lease.service == *service)
    }
}
