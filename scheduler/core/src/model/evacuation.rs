//! Why a task must leave its agent.

use serde::{Deserialize, Serialize};
use statemachine::{Session, Time};

/// The recorded cause of an evacuation. The journal has it from feature level 8 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evacuation {
    /// The drain of its agent that started at this time.
    Drain(Time),
    /// The maintenance schedule that was in force has a window for its host.
    Maintenance,
    /// Its host is shutting down in order.
    Shutdown,
}

/// The orderly shutdown of a host, which waits for the members of sets to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shutdown {
    /// The session in which the agent has announced it. It ends with that session.
    pub session: Session,
    pub since: Time,
}
