//! A state as a list of items (frameworks, agents, tasks and so on) with key-value facts. State
//! listings and diffs are both built from it.

mod change;
mod differ;
mod view;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::maintenance::Machine;
use statemachine::{AgentId, ExecutorKey, FrameworkId, OfferId, OperationKey, Role, TaskKey};

pub use change::Change;
pub(crate) use change::write_change;
pub use differ::{changes, rows};

/// The kind of a state item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The cluster and its leader.
    Cluster,
    /// A framework.
    Framework,
    /// An agent.
    Agent,
    /// A task.
    Task,
    /// A custom executor.
    Executor,
    /// An outstanding offer.
    Offer,
    /// An operation for which the framework requested feedback.
    Operation,
    /// A role, with its weight and quota.
    Role,
    /// The resources reserved for a role on an agent.
    Reservation,
    /// A persistent volume.
    Volume,
    /// A machine in the maintenance schedule.
    Machine,
}

impl Kind {
    /// Returns the plural name.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Framework => "frameworks",
            Self::Agent => "agents",
            Self::Task => "tasks",
            Self::Executor => "executors",
            Self::Offer => "offers",
            Self::Operation => "operations",
            Self::Role => "roles",
            Self::Reservation => "reservations",
            Self::Volume => "volumes",
            Self::Machine => "machines",
        }
    }

    /// Returns the number of leading facts that identify an item of this kind.
    pub fn name_facts(self) -> usize {
        match self {
            Self::Executor | Self::Volume => 3,
            Self::Task | Self::Operation | Self::Reservation => 2,
            Self::Cluster
            | Self::Framework
            | Self::Agent
            | Self::Offer
            | Self::Role
            | Self::Machine => 1,
        }
    }
}

/// An item's key in the state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Cluster,
    Framework(FrameworkId),
    Agent(AgentId),
    Task(TaskKey),
    Executor(ExecutorKey),
    Offer(OfferId),
    Operation(OperationKey),
    Role(Role),
    Reservation(Role, AgentId),
    Volume(Role, Arc<str>, AgentId),
    Machine(Machine),
}

impl Item {
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Cluster => Kind::Cluster,
            Self::Framework(_) => Kind::Framework,
            Self::Agent(_) => Kind::Agent,
            Self::Task(_) => Kind::Task,
            Self::Executor(_) => Kind::Executor,
            Self::Offer(_) => Kind::Offer,
            Self::Operation(_) => Kind::Operation,
            Self::Role(_) => Kind::Role,
            Self::Reservation(..) => Kind::Reservation,
            Self::Volume(..) => Kind::Volume,
            Self::Machine(_) => Kind::Machine,
        }
    }
}
