//! The certificate authority, join tokens and the hosts that have joined.

mod decide;
mod event;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::Sealed;
pub(crate) use decide::decide;
pub use decide::{Command, check_name};
pub use event::Event;

/// The context in which the CA's key is sealed.
pub const KEY_CONTEXT: &str = "nodes/authority";
/// How long a replaced CA stays trusted if some node has not renewed its certificate. Such a node can still renew.
pub const RETIREMENT_TIMEOUT_MS: u64 = 600_000;
/// The number of replaced CAs that can be trusted at once.
pub const RETIRING_MAX: usize = 4;
/// The number of stored join tokens. Expired and revoked ones are dropped first.
pub const TOKENS_MAX: usize = 1000;
/// The longest validity of a join token.
pub const TOKEN_TTL_MAX_MS: u64 = 366 * 86_400_000;
/// The number of nodes.
pub const NODES_MAX: usize = 100_000;
/// The number of further names in a node's certificate.
pub const ALT_NAMES_MAX: usize = 16;

/// The keys of removed nodes, each with the time at which its last certificate has expired.
pub type Removals = BTreeMap<Arc<str>, Time>;

/// The certificate authority, join tokens and the hosts that have joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    authority: Option<Authority>,
    /// The replaced CAs that are still trusted, by generation.
    retiring: OrdMap<u64, Arc<str>>,
    installed: Time,
    tokens: OrdMap<Arc<str>, JoinToken>,
    nodes: OrdMap<Arc<str>, Arc<Node>>,
    /// The keys of removed nodes, each with the time at which its last certificate has expired.
    removed: OrdMap<Arc<str>, Time>,
}

/// The CA that issues certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// 1 for the first CA; each rotation adds one.
    pub generation: u64,
    /// Its self-signed certificate, in PEM.
    pub certificate: Arc<str>,
    /// The cross-certificates that link it to its predecessors, in PEM.
    pub chain: Arc<str>,
    /// Its private key.
    pub key: Sealed,
    /// The validity of the certificates that it issues.
    pub lifetime_ms: u64,
}

/// What a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A master, and usually an agent too.
    Master,
    /// An agent.
    Agent,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "master",
            Self::Agent => "agent",
        })
    }
}

/// A permission to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The SHA-256 hash of its secret.
    pub hash: Arc<str>,
    /// The role of the nodes that join with it.
    pub role: Role,
    /// The end of its validity.
    pub expires: Time,
    /// Whether an administrator or a CA rotation has revoked it.
    pub is_revoked: bool,
    /// The administrator whose removal revokes it. The journal has it from feature level 8 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<statemachine::Principal>,
}

impl JoinToken {
    /// Returns whether a host can join with it.
    pub fn is_usable(&self, now: Time) -> bool {
        !self.is_revoked && now < self.expires
    }
}

/// A host of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// What it runs.
    pub role: Role,
    /// The SHA-256 hash of its public key.
    pub key: Arc<str>,
    /// The address at which the other nodes reach it.
    pub ip: IpAddr,
    /// Further DNS names and addresses in its certificate.
    pub alt_names: Vec<Arc<str>>,
    /// The generation of the CA that issued its latest certificate.
    pub generation: u64,
    /// The end of that certificate's validity.
    pub expires: Time,
}

impl State {
    /// Returns whether the cluster has a CA.
    pub fn is_managed(&self) -> bool {
        self.authority.is_some()
    }

    /// Returns the CA that issues certificates.
    pub fn authority(&self) -> Option<&Authority> {
        self.authority.as_ref()
    }

    /// Returns when the CA was created or last rotated.
    pub fn installed_at(&self) -> Option<Time> {
        self.is_managed().then_some(self.installed)
    }

    /// Visits the CA's sealed key, for a rotation of the keyring.
    pub fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        if let Some(authority) = &mut self.authority {
            visit(&mut authority.key);
        }
    }

    /// Returns the certificates of all trusted CAs in PEM, starting with the current one.
    pub fn trusted(&self) -> String {
        let current = self.authority.iter().map(|it| &it.certificate);
        current.chain(self.retiring.values()).map(|it| &**it).collect()
    }

    /// Returns the generation of the oldest trusted CA, or 0 without any.
    pub fn oldest_generation(&self) -> u64 {
        let current = self.authority.as_ref().map_or(0, |it| it.generation);
        self.retiring.keys().next().copied().unwrap_or(current)
    }

    /// Returns whether a replaced CA is still trusted.
    pub fn is_rotating(&self) -> bool {
        !self.retiring.is_empty()
    }

    /// Returns whether the replaced CAs are no longer needed.
    pub fn can_retire(&self, now: Time) -> bool {
        let Some(authority) = self.authority.as_ref().filter(|_| self.is_rotating()) else {
            return false;
        };
        now.0 >= self.installed.0.saturating_add(RETIREMENT_TIMEOUT_MS)
            || self.nodes.values().all(|node| node.generation >= authority.generation)
    }

    /// Returns a node by its name, which is its agent's hostname.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.get(name).map(|node| &**node)
    }

    /// Iterates over the nodes in the order of their names.
    pub fn nodes(&self) -> impl Iterator<Item = (&Arc<str>, &Node)> {
        self.nodes.iter().map(|(name, node)| (name, &**node))
    }

    /// Iterates over the join tokens in the order of their ids.
    pub fn tokens(&self) -> impl Iterator<Item = (&Arc<str>, &JoinToken)> {
        self.tokens.iter()
    }

    /// Returns whether this key belongs to a node that was removed.
    pub fn is_removed(&self, key: &str) -> bool {
        self.removed.contains_key(key)
    }

    /// Adds the removals in the state to a master's own list, and prunes that.
    pub fn removals_with(&self, own: &Removals, now: Time) -> Removals {
        let all = own.iter().chain(&self.removed).filter(|(_, until)| **until >= now);
        all.map(|(key, until)| (key.clone(), *until)).collect()
    }

    /// Selects the removals that still matter, and that a restore has lost.
    pub fn lost_removals(&self, known: &Removals, now: Time) -> Removals {
        let lost = known.iter().filter(|(key, until)| **until >= now && !self.is_removed(key));
        lost.map(|(key, until)| (key.clone(), *until)).collect()
    }
}
