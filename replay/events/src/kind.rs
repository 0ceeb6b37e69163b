//! The kinds of items that a state consists of.

use serde::{Deserialize, Serialize};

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
