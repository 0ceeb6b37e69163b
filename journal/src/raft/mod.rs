//! Replication with openraft: peer messages, leadership, membership and proposals.

pub(crate) mod applier;
pub(crate) mod closed_entries;
pub(crate) mod cluster_clock;
pub(crate) mod election;
pub(crate) mod fingerprint;
mod idle;
pub(crate) mod lag;
pub(crate) mod leader_contact;
pub(crate) mod leadership;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod pace;
pub(crate) mod propose;
pub(crate) mod rebuild;
pub(crate) mod repair;
pub(crate) mod replica;
pub(crate) mod role;
pub(crate) mod run;
mod server_watch;
pub(crate) mod status;

pub(crate) type Raft = openraft::Raft<crate::types::raft::TypeConfig, replica::Replica>;
