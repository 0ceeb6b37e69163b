//! The built-in scheduler's stored data. The scheduler itself is in `scheduler-core`.
//!
//! - [`stored`] decodes entries and snapshots of every release into the live types.
//! - [`compare`] lists the differences between two definitions.
//! - `compat` has the types of release 0.2.0, as a read-only view. They keep their paths at the root of this crate.

#![forbid(unsafe_code)]

pub mod compare;
mod compat;
mod specs;
pub mod stored;

pub use compat::{Entry, Event, Record, State, apply, model, view};
