//! The master: requests become commands, committed events become effects.
//!
//! `statemachine` makes all decisions about offers and tasks. This crate contains the leader loop,
//! the replica, the HTTP and gRPC APIs, and the operator views.
//!
//! The modules are layers, lowest first: `config`, `auth`, `telemetry`, `wire`, `views`, `quorum`,
//! `leader`, `sessions`, `service`, `frontends`, `run`.

mod auth;
pub mod config;
mod frontends;
pub mod leader;
mod quorum;
mod run;
mod service;
mod sessions;
mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;
mod views;
mod wire;

pub use config::Flags;
pub use frontends::mesos_agents::trial::rejected_mesos_agents;
pub use frontends::ui::offline::serve_journal;
pub use quorum::replica::{CommittedState, Reader, Replica};
pub use run::RunError;
pub use views::response::state as get_state;
