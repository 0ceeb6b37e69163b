//! Decides whom a connection's client certificate authenticates.

use platform_state::nodes::{Role, State};
use statemachine::Time;

use crate::certificate::{Leaf, Peer};

/// A certificate whose key the client has proven to have.
#[derive(Clone, Debug)]
pub struct Presented {
    /// Its content.
    pub leaf: Leaf,
    /// Whether it was valid, and issued by a trusted CA, at the time of the handshake.
    pub is_trusted: bool,
}

impl Presented {
    /// Parses the certificate of a handshake.
    pub fn new(der: &[u8], is_trusted: bool) -> Option<Self> {
        Some(Self { leaf: Leaf::parse(der)?, is_trusted })
    }

    /// Returns the holder as far as an agent can know it, without the state.
    pub fn holder(&self, now: Time) -> Option<&Peer> {
        self.identify(&State::default(), now)
    }

    /// Returns the holder. A connection can outlast its certificate, so this is checked for each request.
    ///
    /// The state may lack a node: a master may be behind, may have no state yet, or may have been restored.
    pub fn identify(&self, state: &State, now: Time) -> Option<&Peer> {
        let leaf = &self.leaf;
        let peer =
            leaf.peer.as_ref().filter(|_| self.is_trusted && !state.is_removed(&leaf.key))?;
        match peer.as_node().and_then(|(role, name)| Some((role, state.node(name)?))) {
            Some((role, known)) if known.key == leaf.key => (known.role == role).then_some(peer),
            Some((Role::Agent, _)) => None,
            _ => (now <= leaf.expires && leaf.generation >= state.oldest_generation())
                .then_some(peer),
        }
    }
}
