//! Kernel networking interfaces that the network isolators share.

pub(super) mod conntrack;
pub(super) mod iptables;
pub(super) mod links;
mod netlink;
pub(super) mod shaping;
pub(super) mod traffic;

use std::{fs, io};

/// Sets a parameter below `/proc/sys/net` in the calling thread's network namespace.
pub(super) fn sysctl(name: &str, value: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/{name}");
    if fs::read_to_string(&path).is_ok_and(|current| current.trim() == value) {
        return Ok(());
    }
    fs::write(&path, value).map_err(|error| io::Error::other(format!("cannot set {path}: {error}")))
}
