//! Relates certificates to the replicated state, which only masters have.

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::nodes::{self, Node, State};

use crate::authority::{Authority, Subject};
use crate::certificate::{Leaf, Peer, Role};
use crate::clock::Time;
use crate::identify::Presented;

impl From<nodes::Role> for Role {
    fn from(role: nodes::Role) -> Self {
        match role {
            nodes::Role::Master => Self::Master,
            nodes::Role::Agent => Self::Agent,
        }
    }
}

impl From<Role> for nodes::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Master => Self::Master,
            Role::Agent => Self::Agent,
        }
    }
}

impl Subject {
    /// Describes a recorded node.
    pub fn of(name: &Arc<str>, node: &Node) -> Self {
        Self {
            name: name.clone(),
            role: node.role.into(),
            ip: node.ip,
            alt_names: node.alt_names.clone(),
        }
    }
}

impl Authority {
    /// Combines the replicated form with its opened key.
    pub fn from_stored(stored: &nodes::Authority, key: &[u8]) -> Self {
        Self {
            generation: stored.generation,
            certificate: stored.certificate.to_string(),
            chain: stored.chain.to_string(),
            key: String::from_utf8_lossy(key).into_owned(),
            lifetime_ms: stored.lifetime_ms,
        }
    }

    /// Returns the replicated form, given the sealed [`key`](Self::key).
    pub fn to_stored(&self, key: Sealed) -> nodes::Authority {
        nodes::Authority {
            generation: self.generation,
            certificate: self.certificate.as_str().into(),
            chain: self.chain.as_str().into(),
            key,
            lifetime_ms: self.lifetime_ms,
        }
    }
}

impl Leaf {
    /// Returns the name and the record of the node that holds it.
    pub fn node(&self) -> Option<(Arc<str>, Node)> {
        let Subject { name, role, ip, alt_names } = Subject::named_by(self)?;
        let node = Node {
            role: role.into(),
            key: self.key.clone(),
            ip,
            alt_names,
            generation: self.generation,
            expires: statemachine::Time(self.expires.0),
        };
        Some((name, node))
    }
}

impl Presented {
    /// Returns the holder. A connection can outlast its certificate, so this is checked for each request.
    ///
    /// The state may lack a node: a master may be behind, may have no state yet, or may have been restored.
    pub fn identify(&self, state: &State, now: Time) -> Option<&Peer> {
        let leaf = &self.leaf;
        let peer =
            leaf.peer.as_ref().filter(|_| self.is_trusted && !state.is_removed(&leaf.key))?;
        match peer.as_node().and_then(|(role, name)| Some((role, state.node(name)?))) {
            Some((role, known)) if known.key == leaf.key => {
                (Role::from(known.role) == role).then_some(peer)
            }
            Some((Role::Agent, _)) => None,
            _ => (now <= leaf.expires && leaf.generation >= state.oldest_generation())
                .then_some(peer),
        }
    }
}
