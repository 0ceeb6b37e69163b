//! The flags that protect reservations and the host.

use clap::Args;
use serde::Serialize;

use crate::listing;

/// Whether the agent evicts, and what it keeps free.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct EvictionFlags {
    /// Evict the heaviest user above its reservation when memory, processes, disk space or a namespace's quota run out,
    /// and rotate the logs of services. `init` and `join` enable it. Default: false
    #[arg(
        long,
        env = "MESOLITH_PROTECT_RESERVATIONS",
        value_name = "BOOL",
        help_heading = "Isolation"
    )]
    pub protect_reservations: Option<bool>,

    /// Memory that containers cannot use under --protect-reservations. Default: 1GB, or an eighth of a smaller host's
    #[arg(long, env = "MESOLITH_HOST_MEMORY_RESERVE", value_name = "SIZE", help_heading = "Isolation",
          value_parser = protocol::size_text::parse_bytes)]
    #[serde(serialize_with = "listing::size")]
    pub host_memory_reserve: Option<u64>,

    /// Free space on the work directory's disk below which --protect-reservations evicts. Default: 2GB, or a tenth of a
    /// smaller disk
    #[arg(long, env = "MESOLITH_HOST_DISK_RESERVE", value_name = "SIZE", help_heading = "Isolation",
          value_parser = protocol::size_text::parse_bytes)]
    #[serde(serialize_with = "listing::size")]
    pub host_disk_reserve: Option<u64>,
}

impl EvictionFlags {
    /// Returns whether `--protect-reservations` is set.
    pub fn is_enabled(&self) -> bool {
        self.protect_reservations == Some(true)
    }
}
