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
pub use differ::{changes, rows};

/// What kind of item it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The cluster itself: who leads it.
    Cluster,
    /// A framework.
    Framework,
    /// An agent.
    Agent,
    /// A task.
    Task,
    /// A custom executor.
    Executor,
    /// An offer on the table.
    Offer,
    /// An operation that its framework follows.
    Operation,
    /// A role, with its weight and quota.
    Role,
    /// What is reserved for a role on an agent.
    Reservation,
    /// A persistent volume.
    Volume,
    /// A machine that the maintenance schedule names.
    Machine,
}

impl Kind {
    /// What several of them are called.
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

    /// How many facts it takes to name one of them; they come first.
    pub fn name_facts(self) -> usize {
        match self {
            Self::Executor | Self::Volume => 3,
            Self::Task | Self::Operation | Self::Reservation => 2,
            _ => 1,
        }
    }
}

/// What names one item in the core.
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
