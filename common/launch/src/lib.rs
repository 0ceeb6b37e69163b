//! What the built-in scheduler and an agent exchange about a task that Mesos's messages have no fields for: a
//! [`LaunchMessage`] with the task, and a [`TaskReport`] with its status updates.
//!
//! Both can grow. A reader skips unknown fields, so a field that an agent must not ignore needs a new version and a new
//! [`CAPABILITY`]. Apache Mesos's agents receive the [`mesos`] form instead.
#![forbid(unsafe_code)]

mod codec;
pub mod executor;
pub mod identity;
pub mod mesos;
mod message;
pub mod stored;
#[cfg(test)]
mod tests;

pub use codec::{CAPABILITY, Form};
pub use message::{GroupVolume, LaunchMessage, Mount, Owner, Reference, SkippedEdits, TaskReport};
pub use task_preparation::replica::ReplicaStatus;
