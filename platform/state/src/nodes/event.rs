//! The events about nodes, and how they change the state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::{Authority, JoinToken, Node, Removals, State, TOKENS_MAX};
use crate::Facts;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// The cluster has its first or its next CA. All join tokens are revoked, because they name the previous one.
        AuthorityInstalled { authority: Authority },
        /// The replaced CAs are no longer trusted.
        AuthoritiesRetired {},
        /// A join token was created.
        JoinTokenCreated { id: Arc<str>, token: JoinToken },
        /// A join token was revoked.
        JoinTokenRevoked { id: Arc<str> },
        /// A host became a node, with a join token or with a certificate that the state did not record.
        NodeJoined { name: Arc<str>, node: Arc<Node>, token: Option<Arc<str>> },
        /// A node has another address, other names or another role.
        NodeChanged { name: Arc<str>, node: Arc<Node> },
        /// A node has a newer certificate.
        NodeRenewed { name: Arc<str>, generation: u64, expires: Time },
        /// A node was removed, and its key is rejected.
        NodeRemoved { name: Arc<str> },
        /// The nodes with these keys were removed in the history that a restore has lost. It needs feature level 8.
        RemovalsRecovered { keys: Removals },
    }
}

impl State {
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::AuthorityInstalled { authority } => {
                if let Some(previous) = self.authority.replace(authority.clone()) {
                    self.retiring.insert(previous.generation, previous.certificate);
                }
                self.installed = at;
                let revoked = |(id, token): (&Arc<str>, &JoinToken)| {
                    (id.clone(), JoinToken { is_revoked: true, ..token.clone() })
                };
                self.tokens = self.tokens.iter().map(revoked).collect();
            }
            Event::AuthoritiesRetired {} => self.retiring.clear(),
            Event::JoinTokenCreated { id, token } => {
                if self.tokens.len() >= TOKENS_MAX {
                    let usable = self.tokens.iter().filter(|(_, it)| it.is_usable(at));
                    self.tokens = usable.map(|(id, it)| (id.clone(), it.clone())).collect();
                }
                self.tokens.insert(id.clone(), token.clone());
            }
            Event::JoinTokenRevoked { id } => {
                if let Some(token) = self.tokens.get_mut(id) {
                    token.is_revoked = true;
                }
            }
            Event::NodeJoined { name, node, .. } | Event::NodeChanged { name, node } => {
                self.nodes.insert(name.clone(), node.clone());
            }
            Event::NodeRenewed { name, generation, expires } => {
                if let Some(node) = self.nodes.get_mut(name).map(Arc::make_mut) {
                    (node.generation, node.expires) = (*generation, *expires);
                }
            }
            Event::NodeRemoved { name } => self.remove(at, name),
            Event::RemovalsRecovered { keys } => {
                let nodes = std::mem::take(&mut self.nodes).into_iter();
                self.nodes = nodes.filter(|(_, it)| !keys.contains_key(&it.key)).collect();
                self.removed.extend(keys.clone());
            }
        }
    }

    /// Retains the node's key for as long as one of its certificates can be valid.
    fn remove(&mut self, at: Time, name: &str) {
        let Some(node) = self.nodes.remove(name) else { return };
        let lifetime = self.authority.as_ref().map_or(0, |it| it.lifetime_ms);
        let retained = self.removed.iter().filter(|(_, until)| **until >= at);
        self.removed = retained.map(|(key, until)| (key.clone(), *until)).collect();
        let until = node.expires.max(at).0.saturating_add(lifetime);
        self.removed.insert(node.key.clone(), Time(until));
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::AuthorityInstalled { authority } => {
                vec![("generation", authority.generation.to_string())]
            }
            Self::AuthoritiesRetired {} => Vec::new(),
            Self::JoinTokenCreated { id, token } => vec![
                ("token", id.to_string()),
                ("role", token.role.to_string()),
                ("expires", token.expires.to_string()),
            ],
            Self::JoinTokenRevoked { id } => vec![("token", id.to_string())],
            Self::NodeJoined { name, node, token } => {
                let mut facts = vec![
                    ("node", name.to_string()),
                    ("role", node.role.to_string()),
                    ("ip", node.ip.to_string()),
                ];
                facts.extend(token.as_ref().map(|id| ("token", id.to_string())));
                facts
            }
            Self::NodeChanged { name, node } => vec![
                ("node", name.to_string()),
                ("role", node.role.to_string()),
                ("ip", node.ip.to_string()),
                ("names", node.alt_names.join(",")),
            ],
            Self::NodeRenewed { name, generation, expires } => vec![
                ("node", name.to_string()),
                ("generation", generation.to_string()),
                ("expires", expires.to_string()),
            ],
            Self::NodeRemoved { name } => vec![("node", name.to_string())],
            Self::RemovalsRecovered { keys } => vec![("count", keys.len().to_string())],
        }
    }
}
