//! The reported fault of an agent that cannot run tasks.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;
use statemachine::allocator::Exclusion;

/// An agent's report that it cannot run tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// A name such as `DISK_FULL`.
    pub cause: Arc<str>,
    pub message: Arc<str>,
    /// When the leader recorded this report.
    pub at: Time,
}

impl Fault {
    /// Returns the allocator's form of the fault.
    pub fn exclusion(&self) -> Exclusion {
        Exclusion::unhealthy(self.message.clone())
    }
}
