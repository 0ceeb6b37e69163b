//! The built-in scheduler's stored data. The scheduler itself is in `scheduler-core`.
//!
//! - [`stored`] decodes entries and snapshots of every release into the live types.
//! - [`compare`] lists the differences between two definitions.

#![forbid(unsafe_code)]

pub mod compare;
mod specs;
pub mod stored;
