//! The lines of the event log, their filters and the reports of incidents, as clients receive them.
//!
//! The crates `history` and `query` produce them from a journal. This crate needs none, so the client can use it.
#![forbid(unsafe_code)]

mod facts;
pub mod filter;
pub mod incidents;
mod kind;
pub mod line;
pub mod suggest;
mod time;
pub mod workloads;

pub use facts::{Fact, Facts};
pub use filter::{Field, Filter};
pub use kind::Kind;
pub use line::{Line, cause_names, decision_names, escape, steers};
pub use statemachine::Time;
pub use suggest::{Unknown, near};
pub use time::moment_text;
