//! The [`Record`] of what an agent observes of its host, and the rules that commands and conditions apply to it.
#![forbid(unsafe_code)]

mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use rules::is_similar;

/// The maximum length of each list in a [`Record`].
pub const ENTRIES_MAX: usize = 256;

/// What an agent has observed of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "HostRecord")]
pub struct Record {
    /// The architecture under its OCI name, such as `amd64`.
    pub architecture: String,
    /// The kernel's release.
    pub kernel: String,
    /// The installed programs that agents use, with versions such as `0.18.0`. A version that a program does not print is empty.
    pub tools: BTreeMap<String, String>,
    /// Whether the kernel has `WireGuard`. It is tested only if `wg` is installed and `wireguard-go` is not.
    pub has_kernel_wireguard: Option<bool>,
    pub memory_mb: u64,
    pub swap_mb: u64,
    /// The TCP ports on which a process listens, on the addresses that the ingress would use.
    pub ports: Vec<u16>,
    /// The IPv4 routes of all tables, largest first, without default routes and those of Mesolith's own interfaces.
    pub routes: Vec<Route>,
    /// The directories with the agent's data. The first is its work directory.
    pub data_paths: Vec<DataPath>,
    /// The detected resources of which the host has much less than its agent offers.
    pub shortfalls: Vec<Shortfall>,
}

/// A route of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HostRoute")]
pub struct Route {
    #[schemars(with = "String")]
    pub to: Ipv4Net,
    /// Empty for a route without a single interface.
    pub interface: String,
    /// The number of its routing table, unless that is the main one.
    pub table: Option<u32>,
}

/// A directory with data, and the state of its filesystem. Free amounts are rounded down to a hundredth of the total.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct DataPath {
    pub path: String,
    /// Why it cannot be inspected or written to.
    pub fault: Option<String>,
    /// Whether it is on another filesystem than the work directory.
    pub is_separate: bool,
    pub size_mb: u64,
    pub free_mb: u64,
    /// 0 for a filesystem without a fixed number.
    pub inodes: u64,
    pub free_inodes: u64,
}

/// A resource that has shrunk since the agent detected it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shortfall {
    /// `cpus`, `mem` or `disk`.
    pub resource: String,
    pub offered: u64,
}

/// An entry of the response to `GET /api/hosts`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ObservedHost {
    /// Its agent's hostname.
    pub name: String,
    pub agent_id: String,
    /// Missing if the agent is disconnected, or is an Apache Mesos agent.
    pub record: Option<Record>,
}
