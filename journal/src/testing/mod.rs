//! Test support: an in-memory network, a trivial state machine, a failing disk and in-process quorums.

mod counter;
mod disk;
mod files;
mod network;
mod quorum;

pub use counter::{Counter, Counts};
pub use disk::FailingDisk;
pub use files::{damage, files};
pub use network::MemoryNetwork;
pub use quorum::{Node, Quorum, answered, eventually, propose};
