//! Connects the master to its journal: bootstrap, peer RPC, leadership and the committed state.

pub(crate) mod audit;
pub(crate) mod bootstrap;
pub(crate) mod features;
pub(crate) mod handoff;
pub(crate) mod keys;
pub(crate) mod leadership;
pub(crate) mod origin;
pub(crate) mod problems;
pub(crate) mod relocation;
pub(crate) mod replica;
pub(crate) mod rpc;
mod snapshot;
pub(crate) mod threads;
pub(crate) mod transport;
