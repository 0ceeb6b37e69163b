//! A host's part of the cluster network.

pub mod feed;
pub mod model;
