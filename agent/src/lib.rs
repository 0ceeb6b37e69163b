//! The agent daemon: runs containers and reports their status to the master.
//!
//! ```text
//!   leader ◀──── session ────▶ ┌────────────┐ ◀──── http ◀──── executors, operators
//!                              │ event loop │
//!   disk ◀── checkpoint ◀───── └────────────┘ ────▶ effects ────▶ containerizer ──▶ shims
//! ```
//!
//! The state machine in `agent_core` turns inputs into events, which are checkpointed, and effects, which are executed
//! once the events are durable. Each container runs under a shim that outlives the agent, so the agent can be killed at
//! any time and recover from its work directory. See `docs/internals/agent.md`.

mod checkpoint;
mod http;
mod leases;
mod run;
mod runtime;
#[cfg(test)]
mod testing;
mod volumes;

pub use self::checkpoint::log::CheckpointError;
pub use self::run::check::{notices, validate};
pub use self::run::error::RunError;
pub use self::run::host_shutdown::stop_containers;
pub use self::run::mesos::MesosAgent;
pub use self::run::serve;
pub use self::runtime::info::InfoError;
pub use self::runtime::oversubscribe::OversubscriptionError;
pub use agent_config::{Flags, Masters, ReconfigurationPolicy, accept_underscores};
pub use agent_containers::images::load::load as load_images;
pub use agent_containers::isolators::gpu::nvidia::GPU_INFO;
pub use agent_containers::isolators::network_helper_main;
pub use agent_shim::allocator::ExceptInShims;
pub use agent_shim::entry::shim_main;
pub use agent_shim::huge_pages::disable as disable_huge_pages;
