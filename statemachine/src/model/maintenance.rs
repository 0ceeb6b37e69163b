//! The maintenance schedule, machine modes and inverse offers.
//!
//! A machine in no window is UP. A scheduled machine is DRAINING, and frameworks that use it receive inverse
//! offers. A DOWN machine has no agents. A drain can use inverse offers too, to ask for a framework's [`Consent`].

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::types::id::{AgentId, FrameworkId, OfferId};
use crate::types::time::Time;

/// A machine, identified by hostname and IPv4 address. One of them may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Machine {
    /// The hostname, in lower case.
    #[serde(rename = "h")]
    pub hostname: Arc<str>,
    /// The IPv4 address.
    #[serde(rename = "i")]
    pub ip: Arc<str>,
}

/// A maintenance period, in nanoseconds as in the v1 API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailability {
    /// The start, since the Unix epoch.
    #[serde(rename = "s")]
    pub start_ns: i64,
    /// The duration; indefinite if absent.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub duration_ns: Option<i64>,
}

/// A maintenance period for a set of machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// The machines.
    #[serde(rename = "m")]
    pub machines: Vec<Machine>,
    /// The period.
    #[serde(rename = "u")]
    pub unavailability: Unavailability,
}

/// The mode of a scheduled machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The machine is scheduled for maintenance.
    #[serde(rename = "r")]
    Draining,
    /// The machine is down, and its agents have been shut down.
    #[serde(rename = "d")]
    Down,
}

/// The inverse offer state of one framework on one scheduled agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inverse {
    /// The outstanding inverse offer.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<OfferId>,
    /// Whether the framework accepted the last inverse offer that it responded to, and when.
    #[serde(rename = "a", default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<(bool, Time)>,
    /// When the next inverse offer is made, with or without a response by then.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// A drain's request to kill the tasks of one framework, which it spares meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// When the drain started.
    #[serde(rename = "t")]
    pub asked_at: Time,
    /// When the framework first declined an inverse offer. The refusal stands until it accepts one.
    #[serde(rename = "r", default, skip_serializing_if = "Option::is_none")]
    pub refused_at: Option<Time>,
}

/// An inverse offer, as sent to its framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InverseOffer {
    /// The number, from the same sequence as offers.
    pub id: OfferId,
    /// The framework that should release its resources.
    pub framework: FrameworkId,
    /// The agent.
    pub agent: AgentId,
    /// The machine's maintenance period, or that of the drain.
    pub unavailability: Unavailability,
}

/// The maintenance state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The schedule.
    #[serde(rename = "w")]
    pub windows: Vec<Window>,
    /// The machines in the schedule.
    #[serde(rename = "m")]
    pub machines: OrdMap<Machine, (Mode, Unavailability)>,
    /// The agents on those machines.
    #[serde(rename = "a")]
    pub agents: OrdSet<AgentId>,
    /// The inverse offer state of each agent and framework.
    #[serde(rename = "i")]
    pub inverse: OrdMap<(AgentId, FrameworkId), Inverse>,
    /// The outstanding inverse offers.
    #[serde(rename = "o")]
    pub offers: OrdMap<OfferId, (AgentId, FrameworkId)>,
    /// The consents that drains wait for.
    #[serde(rename = "c", default, skip_serializing_if = "OrdMap::is_empty")]
    pub consents: OrdMap<(AgentId, FrameworkId), Consent>,
}

impl Machine {
    /// Creates a machine id, converting the hostname to lower case.
    pub fn new(hostname: &str, ip: &str) -> Self {
        Self { hostname: hostname.to_lowercase().into(), ip: ip.into() }
    }
}

impl Maintenance {
    /// Returns whether there is no maintenance state.
    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
            && self.machines.is_empty()
            && self.inverse.is_empty()
            && self.consents.is_empty()
    }
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{{\"hostname\":\"{}\",\"ip\":\"{}\"}}'", self.hostname, self.ip)
    }
}
