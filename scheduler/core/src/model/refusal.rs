//! The response of a member that must not stop yet.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Why the command `may_stop` has not allowed the stop of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// It stops after the other members.
    Last,
    /// The command has failed, with this description.
    NotNow(Arc<str>),
}
