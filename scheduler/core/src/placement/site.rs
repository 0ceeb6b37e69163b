//! Where the group volumes of a workload let its tasks run.

use std::sync::Arc;

use statemachine::AgentId;
use statemachine::resources::{Name, Resources, Scalar, amount_of};

/// The agents that can provide all group volumes of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Site {
    /// This agent has all of them, such as `volume`.
    Agent { agent: AgentId, volume: Arc<str> },
    /// Some, such as `volume`, must be created first, which takes `size` MB. They go to `agent` if it has volumes that
    /// they are used with.
    Undecided { agent: Option<AgentId>, volume: Arc<str>, size: Scalar },
    /// No agent can, for this reason.
    Nowhere(Arc<str>),
}

impl Site {
    /// Returns why tasks cannot run on an agent.
    pub(crate) fn objection(&self, candidate: AgentId) -> Option<Arc<str>> {
        match self {
            Self::Agent { agent, volume } if *agent != candidate => {
                Some(format!("without the volume '{volume}'").into())
            }
            Self::Undecided { agent: Some(agent), volume, .. } if *agent != candidate => {
                Some(format!("without the volumes that are used with '{volume}'").into())
            }
            Self::Nowhere(reason) => Some(format!("ruled out, because {reason}").into()),
            Self::Agent { .. } | Self::Undecided { .. } => None,
        }
    }

    /// Returns the volume that must be created, if `pool` lacks the disk space.
    pub(super) fn shortage(&self, pool: &Resources) -> Option<&Arc<str>> {
        let Self::Undecided { volume, size, .. } = self else { return None };
        let free = pool.iter().filter(|it| it.disk.is_none() && it.reservations.is_empty());
        (amount_of(free, &Name::Disk) < *size).then_some(volume)
    }
}
