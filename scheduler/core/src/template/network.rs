//! The network of an instance, and its ports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Labels;
use super::cluster_network::ClusterNetwork;
use super::units::is_default;

/// The network that all containers of an instance share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Network {
    #[default]
    Host,
    /// The agent's default bridge.
    Bridge {
        #[serde(default, skip_serializing_if = "is_default")]
        labels: Labels,
    },
    /// One or more CNI or Docker networks.
    Named(Vec<NamedNetwork>),
    /// The network that spans all hosts. Where it is on, it is the default with an image.
    Cluster(ClusterNetwork),
}

impl Network {
    /// Returns the settings of the cluster network, if this is that network.
    pub fn cluster(&self) -> Option<&ClusterNetwork> {
        if let Self::Cluster(settings) = self { Some(settings) } else { None }
    }

    /// Returns the name of the service whose network namespace it uses.
    pub fn joined(&self) -> Option<&str> {
        self.cluster()?.joins.as_deref()
    }

    /// Returns whether other hosts reach a container at its own address.
    pub fn is_routed(&self) -> bool {
        matches!(self, Self::Named(_) | Self::Cluster(_))
    }
}

/// A CNI or Docker network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedNetwork {
    pub name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: Labels,
}

/// A port that a container listens on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Port {
    #[serde(skip_serializing_if = "is_default")]
    pub name: Option<String>,
    /// `tcp` by default. Any name other than `udp` is mapped as TCP, and published as it is.
    pub protocols: Vec<String>,
    /// The port on the agent, where 0 is any. On the host network, that is the default.
    #[serde(skip_serializing_if = "is_default")]
    pub host: Option<u16>,
    /// The port on a container network, if it differs from the host port. Without either, a free one is chosen.
    #[serde(skip_serializing_if = "is_default")]
    pub container: Option<u16>,
    /// The port for load balancers, where 0 is replaced with a free one. A pod has none.
    #[serde(skip_serializing_if = "is_default")]
    pub service: Option<u16>,
    /// The networks on which the host port is mapped; all if empty.
    #[serde(skip_serializing_if = "is_default")]
    pub networks: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: Labels,
}

impl Port {
    /// Iterates over the transport protocols that carry its protocols.
    pub fn transports(&self) -> impl Iterator<Item = &'static str> {
        let is_udp = |it: &String| it.eq_ignore_ascii_case("udp");
        let has_tcp = self.protocols.is_empty() || !self.protocols.iter().all(is_udp);
        let has_udp = self.protocols.iter().any(is_udp);
        has_tcp.then_some("tcp").into_iter().chain(has_udp.then_some("udp"))
    }
}

impl Default for Port {
    fn default() -> Self {
        Self {
            name: None,
            protocols: vec!["tcp".into()],
            host: None,
            container: None,
            service: None,
            networks: Vec::new(),
            labels: Labels::new(),
        }
    }
}
