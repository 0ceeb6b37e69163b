//! The replicated state of everything around the workloads: nodes, people, namespaces, secrets, the network, the
//! ingress, pushed images, webhooks and backups. It is pure, and part of the built-in scheduler's state, so the journal,
//! snapshots, backups and `replay` include it.
//!
//! Each subject is a module with its own `State`, `Command` and `Event`. The types of those names here combine them.
#![forbid(unsafe_code)]

#[macro_use]
mod events;
pub mod audit;
pub mod backups;
pub mod conditions;
mod decide;
pub mod failover;
pub mod grants;
pub mod images;
pub mod ingress;
pub mod logs;
pub mod namespaces;
pub mod network;
pub mod nodes;
pub mod people;
pub mod projects;
mod rejection;
pub mod restores;
mod sealed;
pub mod secrets;
mod subjects;
#[cfg(test)]
mod tests;
pub mod usage;
pub mod webhooks;

pub use events::Facts;
pub use rejection::Rejection;
pub use sealed::Sealed;
pub use subjects::{Command, Event, State};
