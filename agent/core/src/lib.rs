//! The agent's state machine: turns inputs into checkpoint events and effects. No I/O, clock or randomness.

pub mod decide;
pub mod history;
pub mod outlet;
pub mod state;
