//! The master's state machine: commands produce events, and events are applied to the state.
//!
//! The crate is pure: it has no I/O, clock, random source or wire types. The leader calls [`decide`]; replicas,
//! restarts, replay and tests call [`apply`]. Outgoing messages are returned as [`Effect`]s, and after a failover
//! the undelivered ones are derived from the [`State`].
//!
//! ```text
//!             Command                      Events                       Effects
//!  shell ──────────────▶ decide ─────────────────────▶ journal ──────────────────▶ shell
//!                          │  apply, at once                apply, on every replica
//!                          ▼                                  ▼
//!                    working State                      committed State
//! ```
#![forbid(unsafe_code)]
#![cfg_attr(not(any(test, feature = "testing")), deny(clippy::wildcard_enum_match_arm))]

mod alter;
mod capability;
mod changes;
mod codec;
mod command;
mod compat;
mod connection;
mod context;
mod deadline;
mod draft;
mod effect;
mod event;
mod guard;
mod id;
mod ledger;
mod outstanding;
mod rejection;
mod settings;
mod shared;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod time;

pub mod adoption;
pub mod agent;
pub mod allocator;
pub mod cluster;
pub mod framework;
pub mod invariants;
pub mod maintenance;
pub mod offer;
pub mod operation;
pub mod quota;
pub mod resources;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use capability::{Capabilities, agent as agent_capability, framework as framework_capability};
pub use codec::{Batch, DecodeError, FRAMED_SNAPSHOT, Record, StateBuilder, TaskBlock, Written};
pub use command::{Command, decide};
pub use connection::Connection;
pub use context::Context;
pub use deadline::Deadline;
pub use draft::{Decision, Draft, Reply};
pub use effect::{Directive, Effect, FrameworkMessage, OperatorMessage, TaskUpdate};
pub use event::{Event, apply};
pub use guard::{CALLS_MAX, CallRemembered, Guarded, Tag};
pub use id::{
    AgentId, EventNumber, ExecutorId, ExecutorKey, FrameworkId, NamedAgent, OfferId, OperationId,
    OperationKey, Principal, Role, Session, TaskId, TaskKey,
};
pub use rejection::Rejection;
pub use settings::{RemovalLimit, Retention, Settings, Sorter};
pub use state::State;
pub use status::{Reason, Source, Status, TaskState, UpdateId};
#[cfg(any(test, feature = "testing"))]
pub use testing::mutation;
pub use time::Time;
