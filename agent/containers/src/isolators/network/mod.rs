//! The `network/*` isolators.

pub(crate) mod cni;
pub(crate) mod etc_files;
pub(crate) mod ports;
