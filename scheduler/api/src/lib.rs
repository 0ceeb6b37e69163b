//! The typed API of services and jobs, and the path that a request of any of their APIs takes. It has no I/O: the
//! master passes requests in and sends responses out.
//!
//! The modules are layers, lowest first:
//!
//! - [`types`]: the bodies of the typed API, which its clients share.
//! - `views`: renders them from the state.
//! - `routes`, `openapi`: the table of routes, and the description that is generated from it.
//! - `dispatch`: selects the API of a request.
//! - `change`: prepares a change outside the leader loop, and decides it inside.

#![forbid(unsafe_code)]

mod change;
mod dispatch;
mod openapi;
mod routes;
#[cfg(test)]
mod tests;
pub mod types;
mod views;

pub use change::{Call, Decided, Prepared, Transaction, conflicted, prepare};
pub use dispatch::{Api, read};
pub use routes::secrets::Upload;
pub use scheduler_admission::{Attachment, NetworkMode};
pub use scheduler_admission::{Context, Error, HeldPorts, Options, Request, Response, definition};
pub use scheduler_admission::{TaskAccess, authorize_any_change, images, permissions};
pub use scheduler_core::template;
