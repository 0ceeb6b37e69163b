//! A state as a list of items (frameworks, agents, tasks and so on) with key-value facts. State
//! listings and diffs are both built from it.

mod change;
mod differ;
mod view;

use std::sync::Arc;

use statemachine::maintenance::Machine;
use statemachine::{AgentId, ExecutorKey, FrameworkId, OfferId, OperationKey, Role, TaskKey};

pub use change::Change;
pub(crate) use change::write_change;
pub use differ::{changes, rows};
pub use event_log::Kind;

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
