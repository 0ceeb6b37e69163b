//! Simulated clients of the masters: agents, schedulers and operators.

pub mod administrator;
mod agent;
pub mod compose_file;
mod connection;
pub(crate) mod container;
pub mod definition;
mod deployer;
mod elastic;
pub mod job_owner;
mod metered;
pub mod metered_file;
mod operator;
mod pipeline;
mod program;
mod project;
mod quorum_operator;
pub mod remedies;
pub mod ring;
mod scheduler;
pub mod site;
pub mod site_file;
mod user;

pub use agent::Agent;
pub use connection::Connection;
pub use container::{Container, ContainerEvent, Containers, PULL_FAILURE, ProcessState};
pub use deployer::Deployer;
pub use operator::Operator;
pub(crate) use operator::repeat_teardowns;
pub use program::{GANG, Program};
pub use project::Project;
pub use quorum_operator::QuorumOperator;
pub use scheduler::{Behavior, Scheduler};
