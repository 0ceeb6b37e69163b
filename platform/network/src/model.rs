//! The keys and values of the feed that describe the network, and the reports of agents.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

/// The prefix of all keys.
pub const PREFIX: &str = "network/";
/// The key of the [`Settings`].
pub const SETTINGS: &str = "network/settings";
/// The key of whether the hosts test encrypted links beside their VXLAN tunnels.
pub const TRIAL: &str = "network/trial";
/// The key of the addresses of the masters, and of the agents that have not joined.
pub const MASTERS: &str = "network/masters";
/// The key of the Unix users whose programs on a host reach only the workloads outside all namespaces.
pub const FRAMEWORK_USERS: &str = "network/framework-users";
/// The key of the addresses and ports of the masters' API.
pub const API: &str = "network/api";
/// The prefix of each [`Host`], before its agent's number.
pub const HOSTS: &str = "network/hosts/";
/// The prefix of each [`Workload`], before the id of a service, `job:NAME`, or `framework:/NAMESPACE/ID`.
pub const WORKLOADS: &str = "network/workloads/";
/// The name of the network in a `NetworkInfo`.
pub const NAME: &str = "mesolith-cluster";
/// The UDP port of the VXLAN tunnels.
pub const VXLAN_PORT: u16 = 8473;
/// The UDP port of the `WireGuard` tunnels.
pub const WIREGUARD_PORT: u16 = 51_873;
/// The port of the name server on a host's gateway address. Containers reach it as port 53.
pub const DNS_PORT: u16 = 8453;

/// What all hosts share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Contains all addresses of the network.
    pub range: Ipv4Net,
    /// Contains the addresses of services.
    pub services: Ipv4Net,
    /// Selects `WireGuard` instead of VXLAN.
    pub is_encrypted: bool,
    /// The MTU of the path between the hosts, if it is lower than that of their interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
}

impl Settings {
    /// Returns the UDP port of the tunnels.
    pub fn port(self) -> u16 {
        if self.is_encrypted { WIREGUARD_PORT } else { VXLAN_PORT }
    }
}

/// An agent on the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Its host name.
    pub name: String,
    /// The address at which its tunnel ends.
    pub address: Ipv4Addr,
    /// Contains its gateway and its containers.
    pub subnet: Ipv4Net,
    /// Its `WireGuard` key, in base64.
    pub public_key: Option<String>,
    /// Whether it serves published ports.
    pub publishes: bool,
}

/// Returns the address that a host has in its own subnet.
pub fn gateway(subnet: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from_bits(subnet.network().to_bits().saturating_add(1))
}

/// A service, a job, or the framework of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Workload {
    /// The id of a service, or the name of a job with slashes for its dots.
    pub path: String,
    /// The namespace that owns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The stable address of a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// Its further names within its group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// The parts of its group that it is in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub segments: Vec<String>,
    /// Whether other groups of its namespace reach it, and it them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boundary: Option<Boundary>,
    /// The networks that it shares with those groups in any case.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<String>,
    /// The paths that may connect to it in any case.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
    /// Its ports on the hosts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub published: Vec<Published>,
    /// Whether it is limited to the addresses and names of the network.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_internal: bool,
    /// Whether it may connect to the masters' [API].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_identity: bool,
    /// Its containers that may not, because they run a version without an identity.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without_identity: Vec<Ipv4Addr>,
    /// Whether it is meant to have several instances, and one of them is healthy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_replicated: bool,
    /// Its containers that have an address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<Instance>,
    /// The addresses of its gangs' tasks, by the names that only its own containers resolve.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub peers: BTreeMap<String, Ipv4Addr>,
    /// The addresses of single instances, healthy or not, by the names that its group resolves.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub instance_names: BTreeMap<String, Ipv4Addr>,
    /// The host name of each instance, which its address resolves to. It is among `instance_names`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub host_names: BTreeMap<Ipv4Addr, String>,
    /// The ports of the instances whose version differs from `published`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub instance_ports: BTreeMap<Ipv4Addr, Vec<Published>>,
}

/// How a workload is closed to the other groups of its namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Boundary {
    /// They cannot connect to it.
    Private,
    /// It cannot connect to them either.
    Isolated,
}

/// One container, or one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Its address, which is in the subnet of its host.
    pub address: Ipv4Addr,
    /// Whether it receives new connections to its service.
    pub is_ready: bool,
    /// The number of a stateful instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
}

/// A port of the hosts that leads to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The port on the hosts.
    pub port: HostPort,
    /// The port in the containers.
    pub target: u16,
    /// Whether it is published only on 127.0.0.1.
    pub is_loopback: bool,
}

/// A TCP or UDP port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostPort {
    /// The number.
    pub number: u16,
    /// Whether it is a UDP port.
    pub is_udp: bool,
}

impl HostPort {
    /// Returns `tcp` or `udp`.
    pub fn protocol(self) -> &'static str {
        if self.is_udp { "udp" } else { "tcp" }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol())
    }
}

impl Workload {
    /// Returns the path of its group, which is empty for the root.
    pub fn group(&self) -> &str {
        self.path.rsplit_once('/').map_or("", |(group, _)| group)
    }

    /// Returns the port of an instance that a published port leads to, unless its version lacks that port.
    pub fn target(&self, instance: Ipv4Addr, published: Published) -> Option<u16> {
        let Some(own) = self.instance_ports.get(&instance) else { return Some(published.target) };
        own.iter().find(|own| own.port == published.port).map(|own| own.target)
    }

    /// Iterates over the addresses that receive new connections.
    pub fn endpoints(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.instances.iter().filter(|it| it.is_ready).map(|it| it.address)
    }
}

/// What an agent reports about its part of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The range that the report is about.
    pub range: Option<Ipv4Net>,
    /// The subnet that its kernel is configured with.
    pub subnet: Option<Ipv4Net>,
    /// The address at which its tunnel ends, if it can join.
    pub address: Option<Ipv4Addr>,
    /// Its `WireGuard` key, if the network is encrypted or on trial.
    pub public_key: Option<String>,
    /// The MTU of its containers, once its kernel is configured.
    pub mtu: Option<u32>,
    /// Why it is not on the network, or cannot follow changes.
    pub error: Option<String>,
    /// What works only in part, such as a published port that is in use.
    pub warnings: Vec<String>,
    /// The published ports that a host program uses.
    pub blocked: Vec<HostPort>,
    /// The settings that its tunnel was last created with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Settings>,
    /// Whether a policy route takes its packets away from the tunnel, which a warning then describes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_diverted: bool,
    /// During a [trial](TRIAL), its own address and those of the hosts with which it has a `WireGuard` session.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub encrypted_links: Vec<Ipv4Addr>,
}

/// A request that an agent tests connections.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The container that connects. Only its agent responds.
    pub from: Ipv4Addr,
    /// The containers to connect to.
    pub to: Vec<Ipv4Addr>,
    /// Without a TCP port, only the tunnels are tested.
    pub port: Option<u16>,
}

/// The results of probes, by their ids. A running probe has `None`.
pub type Findings = BTreeMap<String, Option<Vec<Finding>>>;

/// The result of a [`Probe`] for one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// Every test passed.
    Reachable,
    /// The other host does not respond through the tunnel.
    TunnelDown,
    /// The tunnel loses packets of this size, which is its MTU.
    TunnelLosesLargePackets(u32),
    /// The container rejects the connection.
    Refused,
    /// The connection failed for this reason.
    Failed(String),
}
