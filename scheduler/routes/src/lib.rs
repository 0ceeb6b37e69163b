//! The route table of the masters' own APIs. Each route declares its bodies, permission, size limit and idempotency
//! here, and nowhere else. Masters route, authorize and parse by it, and the CLI builds its requests from it.
//!
//! The modules are layers, lowest first:
//!
//! - [`types`]: errors, and the bodies of `/api/workloads`. The other bodies belong to the crates of their features.
//! - `route`, `endpoint`: a declaration, and its typed handle.
//! - `table`: all declarations.
//! - [`members`], [`openapi`]: what follows from the table. A test generates the web UI's types from it too.

#![forbid(unsafe_code)]

mod endpoint;
pub mod members;
pub mod openapi;
mod route;
mod table;
#[cfg(test)]
mod tests;
pub mod types;

pub use endpoint::{Endpoint, Raw, Request};
pub use route::{LARGE, Permission, Retry, Route, STREAMED};
pub use table::platform::*;
pub use table::workloads::*;
pub use table::{WORKLOADS, all, find};
