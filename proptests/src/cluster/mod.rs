//! Simulated masters: the real journal, replica and leader loop on a simulated disk and network.

mod disk;
mod frontend;
mod master;
mod process;
mod quorum;
mod replica;
mod transport;

pub use frontend::Output;
pub use master::{CLUSTER, EPOCH_MS, Master};
pub use quorum::Quorum;

/// Number of a master in the simulation. As text, it is also the master's address.
pub type Node = u8;

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The new voter.
    pub joins: Option<Node>,
    /// The voter to remove.
    pub leaves: Option<Node>,
}
