//! Pushed images: from a builder to the agents, and between them.
//!
//! An image is a config and layers. Each of those is a *blob*, which is named by its namespace and the digest of its
//! uncompressed content. Agents store the blobs, and the leader keeps two copies of each.
//!
//! The modules are layers, lowest first:
//!
//! - `compression`, `blob`, [`archive`]: decompresses, names and verifies blobs, and reads saved images.
//! - [`api`]: the bodies that clients, masters and agents exchange.
//! - `store`, `peer`, `server`, `node`: an agent's blobs, the requests for them, and the [`Node`] that has both ends.
//! - `catalog`, `coordinator`: the leader's record of the copies, and the [`Coordinator`] that maintains them.
//! - `spool`, [`pack`], [`builder`]: what the CLI does before an upload.
//! - [`registry_auth`]: the logins in Docker's `config.json`, which the CLI and agents read.

#![forbid(unsafe_code)]

pub mod api;
pub mod archive;
mod blob;
pub mod builder;
mod catalog;
mod compression;
mod coordinator;
mod node;
pub mod pack;
mod peer;
pub mod registry_auth;
mod server;
mod spool;
mod store;

pub use blob::{BLOB_BYTES_MAX, Error, Key};
pub use catalog::{Agent, Census, Holding};
pub use compression::decompress;
pub use coordinator::{Coordinator, Upload};
pub use node::Node;
pub use peer::Body;

/// The registry in the name by which a definition refers to a pushed image.
pub const REGISTRY: &str = "mesolith.internal";
