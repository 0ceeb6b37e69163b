//! Parses the parameters of `docker run` into [`Options`], without I/O. Compose, admission and the agent all use this
//! crate, so they accept the same values.

#![forbid(unsafe_code)]

mod flag;
pub mod image_reference;
mod linux;
mod logging;
mod mounts;
mod network;
mod options;
mod parameters;
mod public_files;
#[cfg(test)]
mod tests;
mod values;

pub use flag::Flag;
pub use linux::{CAPABILITIES, Namespace, Sysctl, Ulimit, capability_names, signal, signal_name};
pub use logging::{LogDriver, LogOptions, SyslogAddress};
pub use mounts::{LocalMount, MountOptions, SANDBOX, Tmpfs, Volume, check_volume};
pub use network::{DnsOptions, NODE_HOSTNAME, NetworkOptions, Published, is_hostname};
pub use options::{AWAITS_CLIENT, LimitOptions, Options, ProcessOptions, SecurityOptions};
pub use public_files::is_public_file;
pub use values::{DeviceMapping, Error};
