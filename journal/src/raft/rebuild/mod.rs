//! Rebuilds a *reverted* member: one that runs on an older copy of its disk, and so lacks acknowledgements and votes.
//!
//! 1. Each stream from a leader starts with a [`Receipt`]. A member that lacks the acknowledged entry records that on
//!    disk, stops voting, and answers every append with a random challenge.
//! 2. The leader discards the member's progress. It returns the challenge once the other voters have confirmed its term.
//! 3. The member accepts entries or a snapshot. Until it has caught up, it votes as if it still had the lost entries.
//!
//! `docs/internals/decisions/raft.md` gives the reasons.

mod follower;
mod leader;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub(crate) use follower::{Rebuild, Rejection, StreamStart};
pub(crate) use leader::{Acknowledgements, Observation, Recipient};

use crate::types::raft::LogId;

/// A leader's record of one member in the current term.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// The last entry that the member has acknowledged.
    acknowledged: Option<LogId>,
    /// The later of that entry and the last one on the leader's disk, which covers acknowledgements to earlier leaders.
    floor: Option<LogId>,
    /// The member's challenge, once the leader's term is confirmed.
    confirmed: Option<u64>,
    /// Whether the quorum has no third member, so that the leader's term needs no confirmation.
    is_pair: bool,
}
