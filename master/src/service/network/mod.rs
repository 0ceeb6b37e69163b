//! The leader's part of the cluster network.

pub(crate) mod assign;
pub(crate) mod endpoints;
mod frameworks;
pub(crate) mod links;
pub(crate) mod results;
pub(crate) mod source;
