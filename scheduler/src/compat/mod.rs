//! The scheduler's types of release 0.2.0, which `replay` returns. They are exhaustive, so nothing here may change.
//!
//! They are a read-only view: [`view`] derives them from the live types, and leaves out what that release lacks.

mod codec;
mod event;
pub mod model;
pub mod view;

pub use codec::{Entry, Record};
pub use event::{Event, apply};
pub use model::State;
