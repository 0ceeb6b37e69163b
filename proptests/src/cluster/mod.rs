//! Simulated masters: the real journal, replica and leader loop on a simulated disk and network.

mod conditions;
mod constants;
mod disk;
mod frontend;
mod hook;
mod load;
mod master;
mod overuse;
mod process;
mod quorum;
mod replica;
mod reversion;
mod transport;

pub(crate) use constants::is_node;
pub use constants::{
    AGENT_TIMEOUT_MS, CLUSTER, EPOCH_MS, Node, OFFER_TIMEOUT_MS, RECONNECT_TIMEOUT_MS,
};
pub use frontend::Output;
pub use master::Master;
pub use quorum::Quorum;

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The new voter.
    pub joins: Option<Node>,
    /// The voter to remove.
    pub leaves: Option<Node>,
}
