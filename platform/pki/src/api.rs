//! The JSON messages of `/enroll` and `/nodes`, and the paths that agents call.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::authority::Subject;
use crate::certificate::Role;

/// GET, public: returns a [`Cluster`].
pub const AUTHORITY: &str = "/enroll/authority";
/// POST of a [`Join`], with the host's key in the TLS handshake: returns a [`Cluster`].
pub const JOIN: &str = "/enroll/join";
/// POST of a [`Renew`], with the node's key in the TLS handshake: returns a [`Cluster`].
pub const RENEW: &str = "/enroll/renew";

/// POST of a [`Change`], with the node's key in the TLS handshake: returns a [`Cluster`].
pub const CHANGE: &str = "/enroll/change";
/// POST of a [`Leave`], with the node's key in the TLS handshake: returns a [`Cluster`].
pub const LEAVE: &str = "/enroll/leave";

/// How long the leader may hold a [`Renew`].
pub const HOLD_MAX_MS: u64 = 45_000;

/// What a node needs to reach and trust the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Enrollment")]
pub struct Cluster {
    /// The trusted CAs in PEM, starting with the current one.
    pub trusted: String,
    /// The cross-certificates that link the current CA to its predecessors, newest first. Only [`AUTHORITY`] has them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub chain: String,
    /// The masters' `host:port`.
    pub masters: Vec<String>,
    /// The time of the master's clock.
    pub now_ms: u64,
    /// Changes whenever `trusted` or `masters` do.
    pub version: String,
    /// The node's new certificate with its chain, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// The node itself, if it has asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeInfo>,
}

/// A request to become a node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Join {
    /// The token's id.
    pub token: String,
    /// The token's secret.
    pub secret: String,
    /// The new node.
    pub node: Subject,
}

/// A node's request for another address, other names or another role.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NodeChange")]
pub struct Change {
    /// The node as it is to be.
    pub node: Subject,
    /// Whether the sender has the node's directory on other hardware. It is then only reported.
    #[serde(default)]
    pub is_clone: bool,
    /// The id and the secret of a join token. An agent needs one, except for the address that it connects from.
    #[serde(default)]
    pub token: Option<(String, String)>,
}

/// A node's request to be removed.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NodeDeparture")]
pub struct Leave {
    /// Whether to remove it although it has tasks or volumes.
    #[serde(default)]
    pub force: bool,
}

/// A request for changes. The leader holds it while the certificate is current and the version is `seen`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Renew {
    /// The [`Cluster::version`] that the node has.
    pub seen: String,
    /// Whether to return [`Cluster::node`].
    pub wants_node: bool,
    /// The release of the node's daemon.
    pub release: Option<String>,
}

/// The CA and all nodes.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// The SHA-256 hash of the current CA's certificate.
    pub ca_hash: String,
    /// The current CA's generation.
    pub ca_generation: u64,
    /// Whether a replaced CA is still trusted.
    pub is_rotating: bool,
    /// The validity of new certificates.
    pub certificate_lifetime_ms: u64,
    /// The nodes, by name.
    pub nodes: Vec<NodeInfo>,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeInfo {
    /// Its name, which is its agent's hostname.
    pub name: String,
    /// What it runs.
    pub role: Role,
    /// Its address.
    pub ip: IpAddr,
    /// `leader`, `voter` or `learner`, if its master is in the quorum.
    pub quorum: Option<String>,
    /// The id of its agent, if that is connected.
    pub agent: Option<String>,
    /// The generation of the CA that issued its certificate.
    pub ca_generation: u64,
    /// The end of its certificate's validity.
    pub expires_ms: u64,
    /// The release that it runs, if it has reported one.
    #[serde(default)]
    pub release: Option<String>,
    /// Its broken links and its clones, each with the remedy.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Whether its agent has not completed the first test of its links.
    #[serde(default)]
    pub is_probing: bool,
}

/// A request to remove a node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Remove {
    /// The node's name.
    pub name: String,
    /// Whether to remove it although it has tasks or volumes.
    #[serde(default)]
    pub force: bool,
}

/// A request for a join token.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewJoinToken")]
pub struct NewToken {
    /// What the hosts that join with it will run.
    pub role: Role,
    /// How long it is valid.
    pub ttl_ms: u64,
}

/// A join token.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "JoinToken")]
pub struct TokenInfo {
    /// Its public name.
    pub id: String,
    /// What the hosts that join with it will run.
    pub role: Role,
    /// The end of its validity.
    pub expires_ms: u64,
    /// Its text, which is returned only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A request to revoke a join token.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Revoke {
    /// The token's id.
    pub id: String,
}

/// A request to rotate the CA.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rotate {
    /// The generation to replace. If it has been replaced already, nothing changes, so that a request can be retried.
    pub from_generation: Option<u64>,
    /// A new validity of certificates.
    pub certificate_lifetime_ms: Option<u64>,
}
