//! Simulated clients of the masters: agents, schedulers and operators.

mod agent;
mod connection;
pub(crate) mod container;
pub mod deployer;
pub mod job_owner;
mod operator;
mod quorum_operator;
mod scheduler;

pub use agent::Agent;
pub use connection::Connection;
pub use container::{Container, ContainerEvent, Containers, ProcessState};
pub use operator::Operator;
pub use quorum_operator::QuorumOperator;
pub use scheduler::{Behavior, Scheduler};
