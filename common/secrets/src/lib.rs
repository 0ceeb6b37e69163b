//! The delivery of stored secrets and files from the leader to an agent.
//!
//! A task carries only [references](task_launch::Reference) to them, so neither the journal's launches nor the agent's checkpoint
//! hold a value. The agent's [`Store`] fetches each one when it prepares the container, and the leader checks that the
//! definition of that task on that agent names it.
#![forbid(unsafe_code)]

mod cache;
pub mod masking;
pub mod rpc;
mod store;

pub use store::{Content, File, Store, StoreError};
