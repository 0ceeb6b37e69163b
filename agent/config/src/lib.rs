//! The agent's command-line flags, which use the Mesos names.

mod access;
pub mod bandwidth;
pub mod cluster_dns;
pub mod dns;
pub mod docker;
pub mod eviction;
mod executors;
pub mod fetcher;
mod flags;
mod gc;
pub mod images;
pub mod ingress;
pub mod isolation;
pub mod linux;
mod listing;
pub mod logs;
mod masters;
mod modules;
pub mod network;
pub mod oversubscription;
mod secrets;
#[cfg(test)]
mod tests;
pub mod xfs;

use std::ffi::OsString;

pub use ::images::registry_auth;
pub use container_model::image_reference;

pub use self::flags::{Flags, ReconfigurationPolicy, VisibleSandboxes};
pub use self::masters::Masters;

/// Rewrites flags written with underscores, as Mesos writes them (`--work_dir`), to dashes. Values,
/// and everything after a bare `--`, stay as they are.
pub fn accept_underscores(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut is_flags = true;
    let rewrite = |argument: OsString| {
        is_flags &= argument != "--";
        match argument.to_str() {
            Some(text) if is_flags && text.starts_with("--") => {
                let (name, value) = text.split_at(text.find('=').unwrap_or(text.len()));
                OsString::from(format!("{}{value}", name.replace('_', "-")))
            }
            _ => argument,
        }
    };
    arguments.into_iter().map(rewrite).collect()
}
