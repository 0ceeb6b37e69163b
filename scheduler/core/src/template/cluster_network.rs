//! The settings of a workload on the cluster network.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::is_default;

/// The name of the cluster network in a task's `NetworkInfo`.
pub const CLUSTER_NETWORK: &str = "mesolith-cluster";

/// The names, policy and published ports of a workload on the cluster network. Only a change of `joins` restarts instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterNetwork {
    /// Further names of a service within its group.
    #[serde(skip_serializing_if = "is_default")]
    pub aliases: Vec<String>,
    /// Workloads of one group can connect only if they share a segment. None means `default`.
    #[serde(skip_serializing_if = "is_default")]
    pub segments: Vec<String>,
    /// Rejects the workloads of other groups, unless `allow` or `shared` admits them.
    #[serde(skip_serializing_if = "is_default")]
    pub private: bool,
    /// The networks that it shares with other groups of its namespace. `shop_back` is also the segment `back` of the group `shop`.
    #[serde(skip_serializing_if = "is_default")]
    pub shared: Vec<String>,
    /// The absolute paths of the namespaces, groups, services and jobs that may connect in any case.
    #[serde(skip_serializing_if = "is_default")]
    pub allow: Vec<String>,
    /// The ports that lead to a service from every ingress host.
    #[serde(skip_serializing_if = "is_default")]
    pub published: Vec<PublishedPort>,
    /// The TCP ports that other services connect to. Without routes, published ports and checks, an instance is ready once it opens them.
    #[serde(skip_serializing_if = "is_default")]
    pub exposed: Vec<u16>,
    /// Rejects its connections to addresses outside the network, and resolves no other names for it.
    #[serde(skip_serializing_if = "is_default")]
    pub internal: bool,
    /// A prerequisite in the same namespace or role, by the last segment of its id. Instances run in the network namespace of its
    /// newest instance, and restart after that one has terminated.
    #[serde(skip_serializing_if = "is_default")]
    pub joins: Option<String>,
}

/// A port of the hosts that is forwarded to the healthy instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishedPort {
    /// The port on the hosts.
    pub port: u16,
    /// The port in the container.
    pub target: u16,
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: Transport,
    /// Publishes it only on 127.0.0.1, of every host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub loopback: bool,
    /// Forwards it only to the instance with this number, from 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub slot: Option<u32>,
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Transport {
    #[default]
    Tcp,
    Udp,
}

impl PublishedPort {
    /// Returns the port on the hosts with its protocol, such as `53/udp`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.port, if self.protocol == Transport::Udp { "udp" } else { "tcp" })
    }
}
