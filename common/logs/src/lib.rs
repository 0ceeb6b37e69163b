//! The logs of services, jobs and namespaces' frameworks. On each host, all tasks of a workload append to one log, which outlasts them.
//!
//! Shims [`mod@write`] it, agents [`read`] it, and masters [`merge`] the agents' excerpts into the pages of the [`api`].
#![forbid(unsafe_code)]

pub mod api;
mod block;
pub mod changes;
pub mod filter;
pub mod layout;
pub mod merge;
mod pattern;
pub mod read;
pub mod retention;
pub mod sandbox;
#[cfg(test)]
mod tests;
pub mod write;

pub use block::now;
