//! Runs containers and tells the truth about them.
//!
//! ```text
//!   leader ◀──── session ────▶ ┌───────────────┐ ◀──── http ◀──── executors, operators
//!                              │  turns: the   │
//!   disk ◀── checkpoint ◀───── │  one loop     │ ────▶ effects ────▶ containerizer ──▶ shims
//!                              └───────────────┘
//! ```
//!
//! What comes in is decided into events, which are folded into the agent's state and written to its
//! checkpoint, and effects, which are carried out once the events are on disk. Each container runs
//! under a shim, a process of its own that outlives the agent: an agent can be killed at any
//! moment, and the next one with the same work directory takes up where it was.

mod checkpoint;
mod compat;
mod http;
mod run;
mod runtime;
#[cfg(test)]
mod testing;

pub use self::checkpoint::log::CheckpointError;
pub use self::compat::*;
pub use self::run::{RunError, run};
pub use self::runtime::info::InfoError;
pub use self::runtime::oversubscribe::OversubscriptionError;
pub use agent_config::{Config, Masters, ReconfigurationPolicy, accept_underscores};
pub use agent_shim::allocator::ExceptInShims;
pub use agent_shim::entry::shim_main;
