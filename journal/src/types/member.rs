//! A quorum member's address and incarnation.

use serde::{Deserialize, Serialize};

/// One member of the quorum, as written into the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Where its peers reach it, as host:port.
    pub address: String,
    /// The [`incarnation`](crate::Identity::incarnation) of the data directory it joined with. A member that lost its
    /// directory has lost its votes and acknowledgements, so it must be replaced instead of voting under its old node
    /// ID.
    pub incarnation: String,
}
