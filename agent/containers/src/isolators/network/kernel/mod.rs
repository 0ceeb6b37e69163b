//! Kernel networking interfaces that the network isolators share.

pub(super) mod iptables;
pub(super) mod shaping;
pub(super) mod traffic;

pub(super) use network::kernel::{conntrack, forwarding, links, sysctl};
