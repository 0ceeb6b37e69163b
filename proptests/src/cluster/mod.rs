//! Simulated masters: the real state machine on a model of Raft.

mod entry;
mod leader;
mod master;
mod member;
mod membership;
mod quorum;
mod replica;

pub use entry::Entry;
pub use leader::{Leader, Output};
pub use master::{CLUSTER, EPOCH_MS, Master};
pub use member::{Append, Appended, Member, Message, Node, Progress, Role};
pub use membership::{Change, Membership, Next};
pub use quorum::Quorum;
pub use replica::Replica;
