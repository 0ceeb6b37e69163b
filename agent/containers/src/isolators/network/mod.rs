//! The `network/*` isolators.

pub(crate) mod cni;
pub(crate) mod etc_files;
mod kernel;
pub(crate) mod ports;
mod resolver;
