//! Replays services and jobs through the real built-in scheduler.
//!
//! `script` extracts the recorded requests, and `durations` the run times. `engine` repeats the requests, and emulates the
//! agents. `ledger` measures the recorded and the simulated events by the same rules.

mod durations;
mod engine;
mod host;
mod ledger;
mod requests;
mod script;
mod wire;

pub(super) use self::engine::Engine;
pub(super) use self::host::Cluster;
pub(super) use self::ledger::{Ledger, Unit};
pub(super) use self::script::Script;
