//! The simulated cluster's identifiers and timeouts.

/// The cluster's id.
pub const CLUSTER: &str = "c";
/// The Unix time at which a run starts.
pub const EPOCH_MS: u64 = 1_800_000_000_000;
/// The offer timeout.
pub const OFFER_TIMEOUT_MS: u64 = 8_000;
/// How long an agent may be disconnected.
pub const AGENT_TIMEOUT_MS: u64 = 15_000;
/// How long a new leader waits for frameworks to resubscribe.
pub const RECONNECT_TIMEOUT_MS: u64 = 5_000;

/// Number of a master in the simulation. As text, it is also the master's address.
pub type Node = u8;

/// Returns whether an agent is a node of a managed cluster, whose changes of address the masters follow.
pub(crate) fn is_node(agent: u8) -> bool {
    agent % 2 == 1
}
