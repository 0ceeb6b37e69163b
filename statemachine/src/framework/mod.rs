//! Frameworks: their subscriptions, roles and lifecycle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdSet, Vector};
use serde::{Deserialize, Serialize};

use crate::capability::{self, Capabilities};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::effect::{Directive, Effect, FrameworkMessage};
use crate::id::{AgentId, ExecutorId, ExecutorKey, FrameworkId, OfferId, Principal, Role, Session};
use crate::offer::OfferConstraints;
use crate::quota::Amounts;
use crate::state::State;
use crate::task::Task;
use crate::time::Time;

mod counters;
mod disconnect;
mod outcome;
mod remove;
mod revive;
mod stop;
mod subscribe;
mod suppress;
mod update;

pub use counters::FrameworkCounts;
pub use disconnect::{Disconnect, FrameworkDisconnected};
pub use outcome::{Fate, OUTCOMES_MAX, Outcome};
pub use remove::{FrameworkRemoved, Teardown};
pub use revive::{Revive, RolesRevived};
pub use stop::{FrameworkStopped, Stopped};
pub use subscribe::{
    FrameworkResubscribed, FrameworkSubscribed, ROLE_BYTES_MAX, ROLES_MAX, Subscribe,
};
pub use suppress::{RolesSuppressed, Suppress};
pub use update::{FrameworkUpdated, Update};

pub(crate) use disconnect::mark_absent;
pub(crate) use remove::remove;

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
    /// Outcomes of tasks and operations that are stored nowhere else: oldest first, and at most [`OUTCOMES_MAX`].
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

impl State {
    /// Returns the framework for modification (copy on write).
    pub(crate) fn framework_mut(&mut self, framework: FrameworkId) -> Option<&mut Framework> {
        self.frameworks.get_mut(&framework).map(Arc::make_mut)
    }

    /// Returns the framework with this wire id, unless it has been removed.
    pub fn framework_by_wire_id(&self, wire_id: &str) -> Option<&Arc<Framework>> {
        self.frameworks.get(self.framework_ids.get(wire_id)?)
    }

    /// Finds a framework, removed or not, by its wire id or by a unique suffix such as `0003`.
    pub fn find_framework(&self, text: &str) -> Option<FrameworkId> {
        self.framework_ids.get(text).copied().or_else(|| {
            let suffix = format!("-{text}");
            let own =
                self.framework_ids.iter().filter(|(name, _)| name.starts_with(&*self.cluster.id));
            let mut found = own.filter(|(name, _)| name.ends_with(&suffix)).map(|(_, id)| *id);
            found.next().filter(|_| found.next().is_none())
        })
    }

    /// Returns whether a framework exists and is partition-aware.
    pub(crate) fn is_partition_aware(&self, framework: FrameworkId) -> bool {
        let framework = self.frameworks.get(&framework);
        framework.is_some_and(|framework| framework.description.is_partition_aware())
    }

    /// Sends `message` if the framework is connected.
    pub(crate) fn tell(
        &self,
        framework: FrameworkId,
        message: FrameworkMessage,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(session) = self.frameworks.get(&framework).and_then(|it| it.session()) {
            effects.push(Effect::Framework { to: framework, session, message });
        }
    }

    /// Replaces a framework's description, suppressed roles and constraints. If the description changed, notifies its
    /// agents and returns true.
    pub(crate) fn update_description(
        &mut self,
        id: FrameworkId,
        description: &Arc<Description>,
        (suppressed, constraints): (&[Role], &OfferConstraints),
        effects: &mut Vec<Effect>,
    ) -> bool {
        let mut before = description.clone();
        self.alter_framework(id, |framework| {
            framework.constraints = constraints.clone();
            framework.suppressed = suppressed.iter().cloned().collect();
            std::mem::swap(&mut framework.description, &mut before);
        });
        if before == *description {
            return false;
        }
        for dropped_role in before.roles.iter().filter(|role| !description.roles.contains(role)) {
            self.book.filters.clear_framework(id, Some(dropped_role));
        }
        self.book.retain_roles(id, &description.roles);
        let agents: BTreeSet<AgentId> = self.tasks_of(id).map(|task| task.agent).collect();
        for agent in agents {
            self.direct(agent, Directive::FrameworkChanged(id), effects);
        }
        true
    }

    /// Notifies a framework that an executor terminated, or queues the notification until it resubscribes.
    pub(crate) fn notify_executor_exit(
        &mut self,
        key: &ExecutorKey,
        status: i32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(framework) = self.framework_mut(key.framework) else { return };
        if framework.session().is_none() {
            framework.unheard.push_back((key.agent, key.executor.clone(), status));
            while framework.unheard.len() > UNHEARD_MAX {
                framework.unheard.pop_front();
            }
            return;
        }
        let executor = Some((key.executor.clone(), status));
        self.tell(key.framework, FrameworkMessage::Failed { agent: key.agent, executor }, effects);
    }

    /// Removes a framework's deadline.
    pub(crate) fn remove_deadline(&mut self, framework: FrameworkId) {
        let connection = self.frameworks.get(&framework).map(|framework| framework.connection);
        if let Some(deadline) = connection.and_then(|connection| deadline(framework, connection)) {
            self.deadlines.remove(&deadline);
        }
    }

    /// Sets a framework's connection state and the corresponding deadline.
    pub(crate) fn connect_framework(&mut self, framework: FrameworkId, connection: Connection) {
        self.remove_deadline(framework);
        if !self.frameworks.contains_key(&framework) {
            return;
        }
        self.alter_framework(framework, |framework| framework.connection = connection);
        self.deadlines.extend(deadline(framework, connection));
    }
}

fn deadline(framework: FrameworkId, connection: Connection) -> Option<(Time, Deadline)> {
    match connection {
        Connection::Connected(_) => None,
        Connection::Awaited { until } => Some((until, Deadline::FrameworkAbsent(framework))),
        Connection::Disconnected { until } => Some((until, Deadline::FrameworkFailover(framework))),
    }
}
