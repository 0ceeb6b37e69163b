//! The external inputs of a decision: time, seed, principal and settings.

use std::sync::Arc;

use super::settings::LeaderSettings;
use crate::types::id::Principal;
use crate::types::time::Time;

/// The external inputs of one decision. The leader supplies them, because the state machine has no clock or random
/// source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Context {
    /// The current time, never earlier than the journal's last batch.
    pub now: Time,
    /// Fresh randomness for this decision (the allocator's shuffle).
    pub seed: u64,
    /// The authenticated principal of the command, if any.
    pub principal: Option<Principal>,
    /// The leader's flags.
    pub settings: Arc<LeaderSettings>,
}
