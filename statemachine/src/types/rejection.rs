//! Reasons for rejecting a command. A rejected command records no event.

use std::sync::Arc;

/// Why a command was rejected. The message is returned to the caller.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The framework does not exist or has been removed.
    #[error("Framework cannot be found")]
    FrameworkUnknown,
    /// The framework has been removed and cannot resubscribe. Clients match on this text.
    #[error("Framework has been removed")]
    FrameworkRemoved,
    /// The framework is disconnected, or the call came over a stale session.
    #[error("Framework is not subscribed")]
    FrameworkNotSubscribed,
    /// Another scheduler has the framework of a namespace with this name. The caller retries.
    #[error(
        "Framework '{name}' has another scheduler; retry until that has disconnected, or choose another name"
    )]
    FrameworkInUse {
        /// Its `FrameworkInfo.name`.
        name: Arc<str>,
        /// Its id in Mesos's messages.
        wire_id: Arc<str>,
    },
    /// The `FrameworkInfo` or its update is invalid.
    #[error("{0}")]
    FrameworkInvalid(Arc<str>),
    /// The cluster has no agent with this id, and will never accept it.
    #[error("agent {0} is not known to this cluster")]
    AgentUnknown(Arc<str>),
    /// The agent is not admitted, and must kill its tasks and exit.
    #[error("{0}")]
    AgentDismissed(Arc<str>),
    /// The agent is ahead of the journal, and must register again with its inventory.
    #[error("agent {0} is ahead of the masters' journal and must send its inventory to be adopted")]
    InventoryRequired(Arc<str>),
    /// The agent was marked gone, and must kill its tasks and exit.
    #[error("agent {0} was marked gone")]
    AgentGone(Arc<str>),
    /// The message came over a session that is not the agent's current one.
    #[error("agent {0} is not connected through this session")]
    AgentNotConnected(Arc<str>),
    /// The status update cannot be accepted now. The agent retries it.
    #[error("{0}")]
    UpdateRefused(Arc<str>),
    /// The required resources are in use or insufficient.
    #[error("{0}")]
    Conflict(Arc<str>),
    /// The value has changed since the caller read it.
    #[error("the value was modified by a concurrent request")]
    Changed,
    /// The command is invalid in the current state.
    #[error("{0}")]
    Invalid(Arc<str>),
}
