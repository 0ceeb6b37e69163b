//! The typed messages between the leader and an agent.

pub mod compat;
mod reports;

pub use reports::{Reports, Select};
