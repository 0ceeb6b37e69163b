//! A registered agent and its description.

pub(crate) mod counters;
pub(crate) mod lifecycle;
mod resources;

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::maintenance::Machine;
use crate::types::capability::Capabilities;
use crate::types::connection::Connection;
use crate::types::id::{
    AgentId, EventNumber, FrameworkId, OfferId, OperationKey, Role, Session, TaskKey,
};
use crate::types::resources::Resources;
use crate::types::time::Time;
use lifecycle::{Adoption, Drain, Lingering, Spared};

/// A registered agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agent {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// The description from its latest registration.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The connection state.
    #[serde(rename = "c")]
    pub connection: Connection,
    /// When the agent became unreachable. An unreachable agent has no used resources and no offers.
    #[serde(rename = "x", default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Time>,
    /// Set if the agent has timed out but a removal limit defers marking it unreachable.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub spared: Option<Spared>,
    /// Whether an operator has stopped its offers.
    #[serde(rename = "z", default, skip_serializing_if = "std::ops::Not::not")]
    pub deactivated: bool,
    /// Set while the agent is draining or drained.
    #[serde(rename = "y", default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<Drain>,
    /// First registration.
    #[serde(rename = "r")]
    pub registered_at: Time,
    /// The latest re-registration.
    #[serde(rename = "b", default, skip_serializing_if = "Option::is_none")]
    pub reregistered_at: Option<Time>,
    /// Total resources, with dynamic reservations and persistent volumes applied, including revocable resources.
    #[serde(rename = "t")]
    pub total: Resources,
    /// The oversubscription estimate. `total` includes it, plus revocable resources allocated in excess of it.
    #[serde(rename = "v", default, skip_serializing_if = "Resources::is_empty")]
    pub estimate: Resources,
    /// Resources used by tasks, executors and the remaining containers of removed frameworks.
    #[serde(rename = "u")]
    pub used: Resources,
    /// Resources in outstanding offers.
    #[serde(rename = "o")]
    pub offered: Resources,
    /// Active tasks, and terminal tasks with an unacknowledged update.
    #[serde(rename = "k")]
    pub tasks: OrdSet<TaskKey>,
    /// Operations that the agent has not confirmed yet.
    #[serde(rename = "p", default, skip_serializing_if = "OrdSet::is_empty")]
    pub operations: OrdSet<OperationKey>,
    /// Outstanding offers.
    #[serde(rename = "f")]
    pub offers: OrdSet<OfferId>,
    /// Removed frameworks whose containers the agent has not yet reported as stopped.
    #[serde(rename = "l", default, skip_serializing_if = "OrdMap::is_empty")]
    pub lingering: OrdMap<FrameworkId, Arc<Lingering>>,
    /// Destroyed volumes whose removal the agent has not confirmed.
    #[serde(rename = "w", default, skip_serializing_if = "OrdMap::is_empty")]
    pub destroyed: Destroyed,
    /// The [process](crate::agent::Register::process) that first registered under this id.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub first_process: Option<Arc<str>>,
    /// The latest adoption, if the agent was ever ahead of the journal.
    #[serde(rename = "ad", default, skip_serializing_if = "Option::is_none")]
    pub adoption: Option<Adoption>,
}

/// Maps a volume's role and id to the number of the event that destroyed it.
pub type Destroyed = OrdMap<(Role, Arc<str>), EventNumber>;

/// The description that an agent sends when it registers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The hostname shown to frameworks.
    #[serde(rename = "h")]
    pub hostname: Arc<str>,
    /// host:port of its HTTP API.
    #[serde(rename = "a")]
    pub address: Arc<str>,
    /// Whether the HTTP API uses TLS.
    #[serde(rename = "e", default, skip_serializing_if = "std::ops::Not::not")]
    pub speaks_tls: bool,
    /// Its Mesolith version.
    #[serde(rename = "v")]
    pub version: Arc<str>,
    /// The agent's capabilities.
    #[serde(rename = "c")]
    pub capabilities: Capabilities,
    /// The resources configured by its flags, with static reservations only.
    #[serde(rename = "r")]
    pub resources: Resources,
    /// The attributes configured by its flags, in order.
    #[serde(rename = "t", default, skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<Attribute>,
    /// The fault domain.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<Domain>,
    /// Whether the agent reports when all containers of a removed framework have stopped.
    #[serde(rename = "s", default, skip_serializing_if = "std::ops::Not::not")]
    pub tells_stops: bool,
    /// The encoded v1 `AgentInfo`, without id and resources.
    #[serde(rename = "p")]
    pub payload: Bytes,
}

/// An agent attribute, reduced to what offer constraints can match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribute {
    /// The name, which need not be unique.
    #[serde(rename = "n")]
    pub name: Arc<str>,
    /// The value, if it is of type TEXT.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub text: Option<Arc<str>>,
}

/// The fault domain of an agent or a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Domain {
    /// The region.
    #[serde(rename = "r")]
    pub region: Arc<str>,
    /// The zone within the region.
    #[serde(rename = "z")]
    pub zone: Arc<str>,
}

impl Agent {
    /// Returns whether the agent's resources can be offered.
    pub fn is_active(&self) -> bool {
        self.is_reachable() && !self.deactivated
    }

    /// Returns whether the agent is connected, or awaited after a leader change.
    pub fn is_reachable(&self) -> bool {
        self.connection.is_active() && self.unreachable_since.is_none()
    }

    /// Returns the agent's session, if it is connected.
    pub fn session(&self) -> Option<Session> {
        match self.connection {
            Connection::Connected(session) => Some(session),
            Connection::Awaited { .. } | Connection::Disconnected { .. } => None,
        }
    }

    /// Returns whether the agent has not re-registered since the leader changed.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self.connection, Connection::Awaited { .. })
            || self.spared == Some(Spared::Recovery)
    }

    /// Returns whether it is disconnected, and has not registered since a time.
    pub fn is_absent_since(&self, time: Time) -> bool {
        !self.connection.is_connected() && self.reregistered_at.unwrap_or(self.registered_at) < time
    }

    /// Returns whether the agent is draining.
    pub fn is_draining(&self) -> bool {
        self.drain.as_ref().is_some_and(Drain::runs)
    }

    /// Returns the agent's machine.
    pub fn machine(&self) -> Machine {
        self.description.machine()
    }
}

impl Description {
    /// Returns whether the agent is one of Apache Mesos. The master appends build metadata to its version.
    pub fn is_apache_mesos(&self) -> bool {
        self.version.ends_with("+mesos")
    }

    /// Returns the agent's machine.
    pub fn machine(&self) -> Machine {
        let address = &*self.address;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        Machine::new(&self.hostname, host)
    }
}
