//! Translates Marathon's API to the typed definitions, and the scheduler's state to Marathon's responses. It has no I/O.
//!
//! A definition keeps its normalized document, in Marathon's current form with every default filled in. The modules are
//! layers, lowest first:
//!
//! - `schema`: the fields of apps and pods, with their types, limits and defaults.
//! - `definition`: translates between documents and typed definitions.
//! - `views`, [`events`]: the JSON of responses and of the event stream.
//! - [`api`]: the routes.

#![forbid(unsafe_code)]

pub mod api;
mod definition;
pub mod events;
mod schema;
mod views;

pub use definition::{document, stored_template, with_instances};
pub use views::deployments::step;
