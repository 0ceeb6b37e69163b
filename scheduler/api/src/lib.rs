//! The typed API of services and jobs, and the path that a request of any of their APIs takes. It has no I/O: the
//! master passes requests in and sends responses out.
//!
//! The modules are layers, lowest first:
//!
//! - `views`: renders the [`types`] from the state.
//! - `handlers`: serve the routes that the crate `routes` declares.
//! - `dispatch`: selects the API of a request.
//! - `change`: prepares a change outside the leader loop, and decides it inside.

#![forbid(unsafe_code)]

mod change;
mod dispatch;
mod handlers;
#[cfg(test)]
mod tests;
mod views;

pub use change::{Call, Decided, Prepared, Transaction, conflicted, prepare};
pub use dispatch::{Api, read};
pub use handlers::restores;
pub use handlers::secrets::Upload;
pub use routes::types;
pub use scheduler_admission::frameworks;
pub use scheduler_admission::{Attachment, NetworkMode, ReleaseParts, Translation};
pub use scheduler_admission::{Context, Error, HeldPorts, Options, Request, Response, definition};
pub use scheduler_admission::{
    Relation, TaskAccess, authorize_any_change, authorize_task, images, permissions, text,
};
pub use scheduler_core::template;
pub use views::operations::plan as operation_plan;
