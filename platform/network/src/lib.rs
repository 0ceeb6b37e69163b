//! A host's part of the cluster network.
//!
//! The leader describes the network in the [`feed`], with the types of [`model`]. Each agent reads it into a
//! [`directory`], and its [`host::Member`] configures the [`kernel`] accordingly.
#![forbid(unsafe_code)]
#![cfg_attr(not(feature = "host"), allow(dead_code, reason = "clients use only the types"))]

pub mod directory;
pub mod explain;
pub mod feed;
#[cfg(feature = "host")]
pub mod host;
#[cfg(feature = "host")]
pub mod kernel;
pub mod links;
pub mod model;
pub mod names;
pub mod policy;
#[cfg(test)]
mod testing;
