//! What masters, agents and the CLI share about backups and moves of volumes.
//!
//! Clients use the bodies in [`api`]. The leader sends [`orders`] to agents, and both run [`restic`] as a [`program`].
#![forbid(unsafe_code)]

pub mod api;
mod append_only;
pub mod credentials;
mod disks;
pub mod kept;
pub mod listing;
mod measure;
pub mod orders;
mod pipe;
pub mod program;
pub mod restic;
pub mod tags;
pub mod version;
