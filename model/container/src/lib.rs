//! The typed settings of a container, without I/O.
//!
//! A [`Parameter`] of `docker run` is parsed once into a [`Setting`]. [`Options`] combines the settings with those that
//! a format spells in its own words. The scheduler and the agent both read these types, so they agree on every value.

#![forbid(unsafe_code)]

mod flag;
pub mod image_reference;
mod linux;
mod logging;
mod mounts;
mod network;
mod options;
mod parameter;
mod public_files;
mod reach;
mod setting;
#[cfg(test)]
mod tests;
mod values;

pub use flag::Flag;
pub use linux::{CAPABILITIES, Namespace, Sysctl, Ulimit, capability_names, signal, signal_name};
pub use logging::{LogDriver, LogOptions, SyslogAddress};
pub use mounts::{
    HostPath, LocalMount, Mount, MountOptions, NamedVolume, SANDBOX, Tmpfs, Volume, VolumeSource,
    check_volume,
};
pub use network::{
    DnsOptions, NODE_HOSTNAME, NetworkOptions, Published, TASK_SLOT, expand, has_placeholder,
    is_hostname,
};
pub use options::{LimitOptions, Options, ProcessOptions, Seccomp, SecurityOptions};
pub use parameter::Parameter;
pub use public_files::is_public_file;
pub use reach::Reach;
pub use setting::{AWAITS_CLIENT, Setting};
pub use values::{DeviceMapping, Error};
