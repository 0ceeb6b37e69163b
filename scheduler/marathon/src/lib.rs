//! Marathon's API for the built-in scheduler. It has no I/O: the master passes requests in and sends responses out.
//!
//! A definition is stored as normalized JSON, in Marathon's current form with every default filled in. The modules are
//! layers, lowest first:
//!
//! - `json`, `error`: accessors for normalized documents, and error responses.
//! - `schema`: the fields of apps, pods and groups, with their types, limits and defaults.
//! - `definition`: turns a request's document into the scheduler's `Spec`.
//! - [`task`]: renders the tasks of an instance.
//! - `views`, [`events`]: the JSON of responses and of the event stream.
//! - [`api`]: the routes.
#![forbid(unsafe_code)]

pub mod api;
mod definition;
mod error;
pub mod events;
pub mod json;
pub mod schema;
pub mod task;
#[cfg(test)]
mod tests;
mod views;

pub use definition::read_app;
pub use error::{Error, FieldError, Report};
pub use views::evictions::victims;
pub use views::{Context, Options};
