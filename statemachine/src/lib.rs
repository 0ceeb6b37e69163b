//! The master's state machine: commands produce events, and events are applied to the state.
//!
//! The crate is pure: it has no I/O, clock, random source or wire types. The leader calls
//! [`LeaderSettings::decide`]; replicas, restarts, replay and tests call [`apply`]. Outgoing messages are returned as
//! [`Effect`]s, and after a failover the undelivered ones are derived from the [`State`].
//!
//! ```text
//!             Command                      Events                       Effects
//!  shell ──────────────▶ decide ─────────────────────▶ journal ──────────────────▶ shell
//!                          │  apply, at once                apply, on every replica
//!                          ▼                                  ▼
//!                    working State                      committed State
//! ```
//!
//! # Layers
//!
//! Each layer imports only from those above it in this list.
//!
//! | layer | contents |
//! |---|---|
//! | `types` | ids, time, resources and statuses |
//! | `model` | the [`State`], its data and its resource accounting |
//! | `allocator` | DRF, sorters and quota headroom, as pure functions of the state |
//! | `events` | each [`Event`] and how it changes the state |
//! | `commands` | each [`Command`], its validation and the events that it records |
//! | `codec` | the encoding of batches and snapshots |
//! | `invariants` | checks of a state or a change |
//! | `api` | the public modules, such as [`agent`] and [`task`] |
#![forbid(unsafe_code)]
#![cfg_attr(not(any(test, feature = "testing")), deny(clippy::wildcard_enum_match_arm))]

pub mod allocator;
mod api;
mod codec;
mod commands;
mod events;
pub mod invariants;
mod model;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod types;

pub use api::{adoption, agent, cluster, framework, maintenance, offer, operation, quota, task};
pub use codec::{
    Batch, DecodeError, FRAMED_SNAPSHOT, Record, StateBuilder, TaskBlock, Written, decode_value,
};
pub use commands::Command;
pub use commands::draft::{Decision, Draft, Reply};
pub use commands::guard::Guarded;
pub use events::{Event, apply};
pub use model::calls::{CALLS_MAX, CallRemembered, Tag};
pub use model::context::Context;
pub use model::effect::{Directive, Effect, FrameworkMessage, OperatorMessage, TaskUpdate};
pub use model::settings::{LeaderSettings, RemovalLimit, Retention, Sorter};
pub use model::state::State;
pub use model::state::shares::Shares;
#[cfg(any(test, feature = "testing"))]
pub use testing::mutation;
pub use types::capability::{
    Capabilities, agent as agent_capability, framework as framework_capability,
};
pub use types::connection::Connection;
pub use types::deadline::Deadline;
pub use types::id::{
    AgentId, EventNumber, ExecutorId, ExecutorKey, FrameworkId, NamedAgent, OfferId, OperationId,
    OperationKey, Principal, Role, Session, TaskId, TaskKey,
};
pub use types::rejection::Rejection;
pub use types::resources;
pub use types::status::{Reason, Source, Status, TaskState, UpdateId};
pub use types::time::Time;
