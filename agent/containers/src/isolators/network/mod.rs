//! The `network/*` isolators.

pub(crate) mod bandwidth;
pub(crate) mod cluster_dns;
pub(crate) mod cni;
mod dns_relay;
pub(crate) mod etc_files;
pub(super) mod helper;
mod kernel;
pub(crate) mod port_mapping;
pub(crate) mod ports;
mod resolver;
