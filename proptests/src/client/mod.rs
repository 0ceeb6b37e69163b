//! Simulated clients of the masters: agents, schedulers and operators.

mod agent;
mod connection;
pub(crate) mod container;
mod operator;
mod scheduler;
mod upkeep;

pub use agent::Agent;
pub use connection::Connection;
pub use container::{Container, ContainerEvent, Containers, Fate};
pub use operator::Operator;
pub use scheduler::{Habit, Scheduler};
pub use upkeep::Upkeep;
