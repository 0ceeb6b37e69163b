//! Modules: separate processes that extend a master or agent through gRPC on a Unix socket.
//!
//! [`Modules::start`] reads the manifests and supervises one process per module. [`Modules::select`] returns the
//! [`Module`] that a flag names, which is then called with the methods in [`api`]. See `docs/reference/frameworks/modules.md`.

mod auth;
mod client;
mod error;
mod flags;
mod hooks;
mod manifest;
mod registry;
mod supervisor;
#[cfg(test)]
mod tests;

/// The messages and methods of `proto/mesolith/modules/v1.proto`.
#[allow(clippy::all, clippy::pedantic, missing_debug_implementations, rustdoc::all)]
pub mod api {
    include!(concat!(env!("OUT_DIR"), "/mesolith.modules.v1.rs"));
}

pub use auth::{Authenticators, Authorizer};
pub use client::{Method, Module};
pub use error::{CallError, LoadError};
pub use flags::ManifestFlags;
pub use hooks::Hooks;
pub use registry::Modules;
