//! The shim: a small process per container that starts it, outlives the agent and records its exit status.

pub mod allocator;
pub mod cgroups;
pub mod channel;
pub mod container;
mod counters;
pub mod entry;
pub mod exec_in_container;
pub mod executable;
pub mod fork_server;
pub mod huge_pages;
mod inherited;
pub mod lease;
pub mod memory_directory;
mod meter;
pub mod output_archive;
pub mod progress_file;
mod recording;
mod results;
pub mod runtime_directory;
mod slot;
mod supervisor;
pub mod switchboard;
#[cfg(test)]
mod tests;
pub mod values;

pub use task_tools as tools;
