//! Why a task must leave its agent.

use serde::{Deserialize, Serialize};
use statemachine::Time;

/// The recorded cause of an evacuation. The journal has it from feature level 8 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evacuation {
    /// The drain of its agent that started at this time.
    Drain(Time),
    /// The maintenance schedule that was in force has a window for its host.
    Maintenance,
}
