//! Translates Chronos's API to the typed definitions, and the scheduler's jobs to Chronos's responses. It has no I/O.
//!
//! The modules are layers, lowest first:
//!
//! - `schema`: the fields of a job.
//! - `definition`, `describe`: translate between documents and typed definitions.
//! - `views`, `statistics`: the bodies of responses.
//! - [`api`]: the routes.

#![forbid(unsafe_code)]

pub mod api;
mod definition;
mod describe;
mod schema;
mod statistics;
mod template;
mod views;

pub use definition::stored_template;
pub use describe::document;
pub use views::status_and_state;
