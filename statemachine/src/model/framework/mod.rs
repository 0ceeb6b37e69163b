//! A subscribed framework and its description.

pub(crate) mod counters;
pub(crate) mod outcome;
pub(crate) mod tenant;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};

use super::constraints::OfferConstraints;
use super::quota::Amounts;
use super::task::Task;
use crate::types::capability::{self, Capabilities};
use crate::types::connection::Connection;
use crate::types::id::{AgentId, ExecutorId, FrameworkId, OfferId, Principal, Role, Session};
use crate::types::time::Time;
use counters::FrameworkCounts;
use outcome::Outcome;
use tenant::Tenant;

/// The number of executor terminations retained for a disconnected framework. The terminal updates of their tasks are
/// always delivered.
pub const UNHEARD_MAX: usize = 1000;

/// A framework that has not been removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Framework {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The framework's wire id.
    #[serde(rename = "w")]
    pub wire_id: Arc<str>,
    /// The framework's latest `FrameworkInfo`.
    #[serde(rename = "d")]
    pub description: Arc<Description>,
    /// The connection state.
    #[serde(rename = "c")]
    pub connection: Connection,
    /// The suppressed roles.
    #[serde(rename = "s")]
    pub suppressed: OrdSet<Role>,
    /// The offer constraints.
    #[serde(rename = "q", default, skip_serializing_if = "OfferConstraints::is_empty")]
    pub constraints: OfferConstraints,
    /// First subscription.
    #[serde(rename = "r")]
    pub registered_at: Time,
    /// Latest resubscription.
    #[serde(rename = "b", default, skip_serializing_if = "Option::is_none")]
    pub reregistered_at: Option<Time>,
    /// Latest disconnection.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub disconnected_at: Option<Time>,
    /// Outstanding offers.
    #[serde(rename = "o")]
    pub offers: OrdSet<OfferId>,
    /// Executors that terminated while the framework was disconnected: agent, executor and raw wait status. Oldest
    /// first, and at most [`UNHEARD_MAX`].
    #[serde(rename = "x", default, skip_serializing_if = "Vector::is_empty")]
    pub unheard: Vector<(AgentId, ExecutorId, i32)>,
    /// Outcomes of tasks and operations that are stored nowhere else: oldest first, and at most
    /// [`OUTCOMES_MAX`](crate::framework::OUTCOMES_MAX).
    #[serde(rename = "a", default, skip_serializing_if = "Vector::is_empty")]
    pub outcomes: Vector<Outcome>,
    /// The newest offer that it has accepted or declined while it had [outcomes](Self::outcomes).
    #[serde(rename = "v", default, skip_serializing_if = "Option::is_none")]
    pub answered: Option<OfferId>,
    /// Completed tasks, oldest first, limited by the retention settings.
    #[serde(rename = "k")]
    pub completed: Vector<Arc<Task>>,
    /// Offer and task counters.
    #[serde(rename = "n", default, skip_serializing_if = "FrameworkCounts::is_empty")]
    pub counts: FrameworkCounts,
}

/// A framework's description (v1 `FrameworkInfo`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The principal, used for authorization and reservations.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Principal>,
    /// The default Unix user of its tasks.
    #[serde(rename = "u")]
    pub user: Arc<str>,
    /// The subscribed roles, without duplicates.
    #[serde(rename = "r")]
    pub roles: Arc<[Role]>,
    /// The framework's capabilities.
    #[serde(rename = "c")]
    pub capabilities: Capabilities,
    /// Whether its tasks should survive an agent restart. They always do; the value is stored because clients read it.
    #[serde(rename = "k")]
    pub checkpoint: bool,
    /// The minimum allocatable resources per role. An offer must meet any one alternative; an empty list accepts any
    /// offer.
    #[serde(rename = "m", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub minimums: BTreeMap<Role, Vec<Amounts>>,
    /// How long the framework may stay disconnected before it is removed.
    #[serde(rename = "f")]
    pub failover_timeout_ms: u64,
    /// The encoded v1 `FrameworkInfo`, without id, principal, user and checkpoint.
    #[serde(rename = "b")]
    pub payload: Bytes,
    /// The namespace that it belongs to. That never changes.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<Tenant>,
    /// The name by which its namespace finds it again. Only a framework with a [tenant](Self::tenant) has one.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
}

impl Description {
    /// Returns whether the framework has the `PARTITION_AWARE` capability.
    pub fn is_partition_aware(&self) -> bool {
        self.capabilities.has(capability::framework::PARTITION_AWARE)
    }
}

/// A removed framework, retained for operators. It cannot resubscribe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedFramework {
    /// The framework's final state, with its completed tasks.
    #[serde(rename = "f")]
    pub framework: Arc<Framework>,
    /// When it was removed.
    #[serde(rename = "t")]
    pub ended_at: Time,
}

impl Framework {
    /// Returns the namespace that the framework belongs to.
    pub fn tenant(&self) -> Option<&Tenant> {
        self.description.tenant.as_ref()
    }

    /// Returns the framework's session, if it is connected.
    pub fn session(&self) -> Option<Session> {
        match self.connection {
            Connection::Connected(session) => Some(session),
            Connection::Awaited { .. } | Connection::Disconnected { .. } => None,
        }
    }

    /// Returns when the framework last subscribed. It may have missed any unacknowledged message since then, because
    /// the time of the connection failure is unknown.
    pub(crate) fn subscribed_at(&self) -> Time {
        self.reregistered_at.unwrap_or(self.registered_at)
    }

    /// Returns whether the framework is subscribed to the role and has not suppressed it.
    pub fn wants(&self, role: &Role) -> bool {
        self.description.roles.contains(role) && !self.suppressed.contains(role)
    }
}
