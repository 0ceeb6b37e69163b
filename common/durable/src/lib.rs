//! Atomic and durable file writes, for Linux and macOS.
//!
//! A file is written as a draft, synced and renamed, and then its directory is synced. [`Writer`] takes these steps, and the
//! functions take the later ones for a draft that the caller has written. No other crate combines a sync and a rename.
//!
//! A value that changes often and in small parts belongs in a [`ChangeLog`].

mod change_log;
#[cfg(target_os = "linux")]
mod linux;
pub mod record;
mod steps;
#[cfg(test)]
mod tests;
mod writer;

pub use change_log::{ChangeLog, Content, changes};
#[cfg(target_os = "linux")]
pub use linux::{create_once, exchange, publish_tree, replace_with_spare, sync_filesystem};
pub use steps::{Durability, copy, overwrite, publish, rename, sync_directory, sync_parent};
pub use writer::Writer;
